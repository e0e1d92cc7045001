"""Detects how to run an app in its own directory, from its manifest and file names."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Any

from ood.detect.building.nodecall import parse_node_call
from ood.detect.core.plan import Server
from ood.detect.core.project import ENDINGS, PACKAGE, BrokenPackageError, Files, Project
from ood.errors import NotFoundError, Remedy

USUAL_NAMES = ("server", "app", "index")
"""Usual names of the start file, in order of preference."""

_SHELL = re.compile(r"[&|;<>()$`*?\"'\\~#{}\n]")
_ASSIGNMENT = re.compile(r"([A-Za-z_][A-Za-z0-9_]*)=(.*)")


@dataclass(frozen=True)
class DetectedStart:
    """The start command detected for an app that runs in its own directory.

    :ivar why: where the start command was found.
    :ivar uninstalled: whether dependencies are missing.
    """

    server: Server
    why: str
    uninstalled: bool = False

    def values(self) -> dict[str, Any]:
        """Return the app's configuration, omitting empty values."""
        return self.server.settings()

    def command(self) -> str:
        """Return the command as a person would type it."""
        return self.server.command()


def detect_start(files: Files) -> DetectedStart:
    """Detect an app's start command from its package.json or the usual file names.

    :raises NotFoundError: nothing was found, or it can't run.
    """
    project = Project(files)
    try:
        missing = bool(project.package.get("dependencies"))
    except BrokenPackageError as error:
        raise NotFoundError(str(error), "correct it, or specify the file (--script FILE)") from None
    found = _from_start(project) or _from_main(project) or _from_names(project)
    if found is None:
        names = ", ".join(f"{name}.js" for name in USUAL_NAMES)
        raise NotFoundError(
            f"found nothing to run: no start script or main in {PACKAGE}, and no {names}",
            "specify the file (--script FILE), or the directory (--cwd DIR)",
        )
    server, why = found
    return DetectedStart(server, why, missing and not project.has_directory("node_modules"))


def _from_start(project: Project) -> tuple[Server, str] | None:
    start = project.scripts.get("start", "")
    if not start.strip():
        return None
    why = f"scripts.start in {PACKAGE}"
    through_npm = (Server("start", "npm"), why)
    if {"prestart", "poststart"} & project.scripts.keys() or _SHELL.search(start):
        return through_npm
    words, env = start.split(), {}
    while words and (match := _ASSIGNMENT.fullmatch(words[0])):
        env[match[1]] = match[2]
        words = words[1:]
    call = parse_node_call(words[1:]) if words[:1] == ["node"] else None
    if call is None:
        return through_npm
    options, file, args = call
    script = _file(project, file)
    if script is None and project.has_directory(file):
        return through_npm
    if script is None:
        hint = Remedy(
            "as a source (without --cwd), ood installs and builds the app", "ood init APP DIRECTORY"
        )
        raise NotFoundError(f"{why} runs {file}, which does not exist", hint)
    return Server(script, args=args, node_args=options, env=env), why


def _from_main(project: Project) -> tuple[Server, str] | None:
    main = project.package.get("main")
    if not isinstance(main, str) or not main:
        return None
    script = _file(project, main) or _file(project, f"{main.rstrip('/')}/index")
    return (Server(script), f"main in {PACKAGE}") if script else None


def _from_names(project: Project) -> tuple[Server, str] | None:
    found = next(filter(None, (_file(project, name) for name in USUAL_NAMES)), None)
    return (Server(found), f"the file {found}") if found else None


def _file(project: Project, name: str) -> str | None:
    """Return the file that Node runs for ``name``; None if there is none."""
    name = name.removeprefix("./")
    return next((name + end for end in ("", *ENDINGS) if name and project.has(name + end)), None)
