"""Finds what the user has to set up by hand: configuration files, and a Procfile's programs."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping

from ood.detect.building.commands import start_of_command
from ood.detect.building.serving import RELEASE, main_process, processes
from ood.detect.core.plan import Server
from ood.detect.core.project import PACKAGE, Files, Project
from ood.detect.orms.tools import Sources
from ood.detect.source.imports import loaded_files

_EXAMPLE = re.compile(r"[._-](?:example|sample|default|template|dist|tmpl)(?=\.|$)", re.IGNORECASE)
_SETTINGS = re.compile(r".*(?:config|settings|conf)\b.*\.(?:ya?ml|json5?|toml|ini|js|cjs|ts)")

_CHECKS_EXISTENCE = re.compile(r"\b(?:exists|access|stat)(?:Sync)?\s*\(|\bpathExists")
"""Code that checks whether a file exists before reading it."""
_REQUIRES_FILE = re.compile(
    r"(?:not find|missing) (?:the )?config(?:uration)? file|config(?:uration)? file (?:is )?"
    r"(?:not found|missing|does not exist)",
    re.IGNORECASE,
)
"""Code that requires the file even though it checks first."""


def missing_settings(project: Project) -> Iterator[tuple[str, str]]:
    """Yield example configuration files, each with the name that the app reads."""
    for directory in ("", "config"):
        for name in project.names(directory):
            path = f"{directory}/{name}".lstrip("/")
            real = _EXAMPLE.sub("", path)
            if real != path and _SETTINGS.fullmatch(real) and not project.has(real):
                yield path, real


def required_settings(project: Project, script: str) -> Iterator[tuple[str, str]]:
    """Yield the :func:`missing_settings` that a program needs in order to start."""
    missing: set[str] = set()
    texts = [one.text for one in loaded_files(project, [script], missing)]
    for example, real in missing_settings(project):
        named = re.compile(rf"""["'`/]{re.escape(posixpath.basename(real))}["'`]""")
        reading = [text for text in texts if named.search(text)]
        imported = not missing.isdisjoint({real, posixpath.splitext(real)[0]})
        is_optional = any(map(_CHECKS_EXISTENCE.search, reading)) and not any(
            map(_REQUIRES_FILE.search, texts)
        )
        if imported or (reading and not is_optional):
            yield example, real


def uncopied_modules(project: Project) -> Iterator[tuple[str, str]]:
    """Yield the examples of TypeScript files that a build needs, each with the file's name."""
    sources = Sources(project)
    for path in sources.named(_EXAMPLE):
        real = _EXAMPLE.sub("", path)
        if real.endswith(".ts") and not project.has(real) and sources.is_imported(real):
            yield path, real


def package_elsewhere(files: Files) -> str:
    """Return the package.json of an app whose files are above it; empty if there is none.

    Some apps copy it into place with a set-up command.
    """
    root = Project(files)
    if root.package:
        return ""
    for path in root.matching(f"*/{PACKAGE}"):
        package = Project(files, path.partition("/")[0])
        main = package.package.get("main")
        if isinstance(main, str) and root.has(main) and not package.has(main):
            return path
    return ""


def other_programs(
    project: Project, app: str, source: str, urls: Mapping[str, str], own: str | None
) -> Iterator[str]:
    """Yield the commands that add a Procfile's other programs as apps, with the site's databases.

    :param urls: by engine, the site's variable with its database's URL; empty if it has none.
    :param own: the app's script; an app that is one of those programs gets no advice.
    """
    others = {
        name: command
        for name, command in processes(project).items()
        if name not in {RELEASE, main_process(project)}
    }
    scripts = {name: _script_of(project, command) for name, command in others.items()}
    for name, command in () if own in scripts.values() else others.items():
        other = f"{app}-{name}"
        init = shlex.join(("ood", "init", other, source, "--worker", "--script", scripts[name]))
        commands = (f"{init} --database none", *_sharing(app, other, urls)) if urls else (init,)
        how = "to add it once the site has its database, which it shares" if urls else "to add it"
        yield f"the Procfile's {name} ({command}) is a separate app; {how}: {' && '.join(commands)}"


def _script_of(project: Project, command: str) -> str:
    start = start_of_command(project, command)
    server = start.serving if start is not None else None
    return server.script if isinstance(server, Server) else "FILE"


def _sharing(app: str, other: str, urls: Mapping[str, str]) -> Iterator[str]:
    """Yield the commands that give ``other`` the databases of ``app``, and show no password."""
    for engine, known in urls.items():
        variable = known or f"SHARED_{engine.upper()}_URL"
        if not known:
            yield shlex.join(
                ("ood", "config", "-a", app, "-s", f"env.{variable}", f"{{{engine}.url}}")
            )
        url = shlex.join(("ood", "run", app, "--", "printenv", variable))
        yield f"{url} | {shlex.join(('ood', 'database', 'add', other, '--url', '-'))}"


def settings_to_copy(project: Project, app: str) -> Iterator[str]:
    """Yield instructions for example settings that may be needed before the first start."""
    for example, real in missing_settings(project):
        yield (
            f"it may need {real}: copy {example} to that name in the app's directory (see "
            f"ood status {shlex.quote(app)}), and edit it"
        )
