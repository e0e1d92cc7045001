"""Asks the user how to start an app that has no start command."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator, Sequence

from ood.detect.building.commands import start_of_script
from ood.detect.building.facts import SCRIPT
from ood.detect.building.serving import USUAL_DIRECTORIES, exists
from ood.detect.building.workspaces import STARTS
from ood.detect.core.plan import Question, Server
from ood.detect.core.project import ENDINGS, Files, Project
from ood.errors import Choice

CHOICES_MAX = 9
"""Maximum number of choices in a question."""
_TOOLS = re.compile(
    r"^\.|\.config\.|^(?:gulp|grunt|jake)file|[.-](?:test|spec|min)\.", re.IGNORECASE
)
"""Files of development tools, and tests."""
_NO_START = re.compile(
    r"(?:pre|post|un)?(?:test|lint|format|fmt|check|type|install|prepare|build|compile|clean|bundle"
    r"|release|version|publish|pack|deploy|docs?|docker|coverage|audit|husky|e2e|bench)"
)
"""Names of development scripts."""
DEPTH_MAX = 3
"""How deep in its output a compiler may have put a file."""


def start_question(files: Files, directory: str) -> Question:
    """Return the question that asks the user which script or file starts the app."""
    project = Project(files, directory)
    scripts = project.scripts
    missing = _misnamed(project)
    found = missing[2] if missing is not None else ()
    programs = dict.fromkeys((*found, *_programs(project)))
    choices = (
        *(Choice(name, f"the script {name}: {scripts[name]}") for name in _offered(project)),
        *(Choice(path, f"the file {path}") for path in programs),
    )[:CHOICES_MAX]
    why = "The source code doesn't say how to start the app"
    if missing is not None:
        why = f"The script {missing[0]} runs {missing[1]}, which doesn't exist"
    elif not choices:
        why += ", and there is no index.html"
    return Question(SCRIPT, f"{why}. What should be run?", choices)


def _programs(project: Project) -> Iterator[str]:
    """Yield the files that could start the project, for the user to choose from."""
    for directory in USUAL_DIRECTORIES:
        for name in project.names(directory):
            if name.endswith(ENDINGS) and not _TOOLS.search(name):
                yield posixpath.join(directory, name)


def _offered(project: Project) -> Iterator[str]:
    """Yield the scripts of package.json that could start the project."""
    for name in project.scripts:
        start = None if _NO_START.match(name) else start_of_script(project, name)
        if start is not None and (not start.plain or exists(project, start.serving)):
            yield name


def _misnamed(project: Project) -> tuple[str, str, Sequence[str]] | None:
    """Return a script that runs a missing file, that file, and other files with its name.

    Compilers mirror the source layout, so a second source directory shifts the output path.
    """
    for name in (*STARTS, *project.scripts):
        found = start_of_script(project, name)
        if isinstance(found.serving, Server) and found.plain and not exists(project, found.serving):
            script = found.serving.script
            above, _, file = script.rpartition("/")
            paths = _with_name(project, above.partition("/")[0], file) if above else ()
            return name, script, tuple(paths)
    return None


def _with_name(
    project: Project, directory: str, file: str, depth: int = DEPTH_MAX
) -> Iterator[str]:
    """Yield the files with a given name below a directory."""
    for name in project.names(directory):
        path = f"{directory}/{name}"
        if name == file and project.has(path):
            yield path
        elif depth and name != "node_modules" and project.has_directory(path):
            yield from _with_name(project, path, file, depth - 1)
