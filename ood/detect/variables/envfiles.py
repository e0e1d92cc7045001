"""Finds a project's env files and their examples."""

from __future__ import annotations

import re
from collections.abc import Iterator

from ood.detect.core.project import Project
from ood.detect.source.index import SourceIndex
from ood.detect.variables.facts import ENV_FILES
from ood.text.dotenv import assignments, parse_dotenv

_EXAMPLE = re.compile(
    r"\.?(?:env(?:[._-](?:local|production))?[._-](?:example|sample|template|dist|defaults?)"
    r"|(?:example|sample|template)[._-]env)"
)
_IN_SCRIPT = re.compile(r"(?:--env-file[\s=]+|\benv-cmd\s+(?:-f|--file)\s+)[\"']?([\w./-]+)")
"""An env file that a script requires."""
_NAMED = re.compile(r"(?:[\w-][\w./-]{0,100})?\.env(?:\.(?!dev|test|example|sample)[\w.]{1,30})?\Z")
"""The path of an env file for production, without what leads to the project."""


def env_file_values(index: SourceIndex) -> dict[str, str]:
    """Return the values in the usual env files and those that the app loads; no empty ones."""
    project = index.project
    return {
        found.name: found.value
        for file in (*dict.fromkeys(_loaded_files(index)), *ENV_FILES)
        for found in assignments(project.text(file))
        if found.value
    }


def _loaded_files(index: SourceIndex) -> Iterator[str]:
    yield from _IN_SCRIPT.findall(index.project.scripts.get("start", ""))
    for string in index.strings(r"""\.env(?:\.[a-z.]+)?["'`]"""):
        if named := _NAMED.search(string.template()):
            yield from (directory + named[0] for directory in ("", "config/", "src/"))


def dotenv_overrides(index: SourceIndex) -> bool:
    """Whether the app lets its ``.env`` replace the variables that it is started with."""
    calls = (call for file in index.files("dotenv") for call in file.calls("config"))
    options = (argument.get("override") for call in calls for argument in call.arguments)
    return any(option and option.type == "true" for option in options)


def file_variables(project: Project, files: tuple[str, ...] = ENV_FILES) -> dict[str, str]:
    """Return the variables in a project's env files, including empty ones."""
    parsed = (parse_dotenv(project.text(file)) for file in files)
    return {name: value for variables in parsed for name, value in variables.items()}


def example_files(project: Project) -> tuple[str, ...]:
    """Return the names of a project's example env files, such as ``.env.example``."""
    return tuple(filter(_EXAMPLE.fullmatch, project.names()))


def missing_env_files(project: Project) -> tuple[str, ...]:
    """Return the env files that scripts require but the sources lack, from the sources' root."""
    named = (name for line in project.scripts.values() for name in _IN_SCRIPT.findall(line))
    paths = dict.fromkeys(map(project.path, named))
    inside = (path for path in paths if not path.startswith(("/", "..")))
    return tuple(path for path in inside if not project.files.has(path))
