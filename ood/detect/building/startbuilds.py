"""Finds the build steps in a start command, which ood runs at deployment instead."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from ood.detect.building import frontends, workspaces
from ood.detect.building.commands import BUNDLES, start_of_command, start_of_script, without_builds
from ood.detect.building.managers import program_arguments, run_arguments
from ood.detect.building.serving import main_process, procfile_commands
from ood.detect.building.workspaces import STARTS
from ood.detect.core.plan import BuildCommand, PackageManager, Server
from ood.detect.core.project import PACKAGE, Project

COMMANDS_MAX = 200
"""Commands to follow from one script; scripts may call each other in circles."""
_MANAGERS = frozenset({"npm", "pnpm", "yarn", "bun"})
_SELECTS = frozenset(
    {"-w", "--workspace", "workspace", "-F", "--filter", "--prefix", "-C", "--dir", "--cwd"}
)
"""Words before the name or directory of another package."""
_EVERYWHERE = frozenset({"-r", "--recursive", "--workspaces", "-ws"})
_BUILDS = re.compile(r"(?!.*(?:dev|watch|docker|test))(?:[\w.-]+:)?(?:build|compile)(?:[:_-].*)?")
_SEPARATOR = re.compile(r"&&|;")

Script = tuple[str, str]
"""The directory of a package, and the name of one of its scripts or a build tool's command."""


def start_builds(
    root: Project, project: Project, manager: PackageManager, planned: Sequence[BuildCommand]
) -> Iterator[BuildCommand]:
    """Yield the build commands inside start scripts that ``planned`` doesn't already run.

    The builds of workspace front ends that the app serves are included.

    :param root: the whole repository.
    :param project: the app's package.
    """
    done = {
        script
        for build in planned
        for script in _reached(root, (build.directory, build.arguments[-1]))
    }
    installed = {"", project.directory, *workspaces.members(root, workspaces.patterns(root))}
    installed |= {build.directory for build in planned}
    for start in (*_bypassed(root, project), *_served(root, project, planned)):
        for directory, name in _reached(root, start):
            if BUNDLES.fullmatch(name):
                build = BuildCommand(program_arguments(manager, (*name.split(),)), directory)
            elif _BUILDS.fullmatch(name):
                build = BuildCommand(run_arguments(name), directory)
            else:
                continue
            if (directory, name) not in done and build not in planned:
                done.update(_reached(root, (directory, name)))
                if directory not in installed:
                    installed.add(directory)
                    yield BuildCommand(("install",), directory)
                yield build


def _bypassed(root: Project, project: Project) -> Iterator[Script]:
    """Yield what the app's start commands run, unless npm or a shell runs them as they are."""
    line = procfile_commands(project).get(main_process(project), "")
    if start_of_command(project, line) is not None or without_builds(project, line) != line:
        yield from _called(root, project, line.rpartition("&&")[0])
    if name := next((name for name in STARTS if name in project.scripts), ""):
        server = start_of_script(project, name).serving
        if isinstance(server, Server) and server.interpreter != "npm":
            yield project.directory, name
    name = next((name for name in STARTS if name in root.scripts), "")
    if project.directory and project.directory == workspaces.started_package(root):
        yield "", name


def _served(root: Project, project: Project, planned: Sequence[BuildCommand]) -> list[Script]:
    """Return the builds of a workspace's front ends that the server sends, if nothing runs them."""
    if not project.directory or any(not build.directory for build in planned):
        return []
    members = workspaces.members(root, workspaces.patterns(root))
    return [(directory, "build") for directory in frontends.served_by(root, project, members)]


def _reached(root: Project, first: Script) -> list[Script]:
    """Return a script and those that it runs, in their order."""
    found: list[Script] = []
    waiting = [first]
    while waiting and len(found) < COMMANDS_MAX:
        script = directory, name = waiting.pop()
        package = Project(root.files, directory)
        if script not in found and (name in package.scripts or BUNDLES.fullmatch(name)):
            found.append(script)
            line = package.scripts.get(name, "")
            waiting += reversed(((directory, f"pre{name}"), *_called(root, package, line)))
    return found


def _called(root: Project, package: Project, line: str) -> Iterator[Script]:
    """Yield the scripts that a command line runs."""
    for command in _SEPARATOR.split(line)[:COMMANDS_MAX]:
        words = [word.strip("\"'()") for word in re.split(r"[\s=]+", command.strip())]
        if words[0] == "cd" and len(words) == 2:
            package = Project(root.files, package.path(words[1]))
        if tool := BUNDLES.fullmatch(command.strip(" ()")):
            yield from ((path, tool[1]) for path in _selected(root, package, (), everywhere=False))
            continue
        words = words[
            next((at for at, word in enumerate(words) if word in _MANAGERS), len(words)) :
        ]
        pairs = list(pairwise(words))
        selected = [word for before, word in pairs if before in _SELECTS]
        names = (word for before, word in pairs if not {before, word} & _SELECTS)
        name = next((word for word in names if word != "run" and not word.startswith("-")), "")
        if name:
            directories = _selected(
                root, package, selected, everywhere=bool(_EVERYWHERE & {*words})
            )
            yield from ((directory, name) for directory in directories)


def _selected(
    root: Project, package: Project, names: Sequence[str], *, everywhere: bool
) -> list[str]:
    """Return the directories of the packages in which a command runs a script."""
    members = workspaces.members(root, workspaces.patterns(root)) if names or everywhere else ()
    if everywhere:
        return [*members]
    by_name = {str(Project(root.files, path).package.get("name")): path for path in members}
    paths = [by_name.get(name) or package.path(name) for name in names] or [package.directory]
    inside = (path for path in paths if not path.startswith(("/", "..")))
    return [path for path in inside if Project(root.files, path).has(PACKAGE)]
