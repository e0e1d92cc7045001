"""Finds a project's env files and their examples."""

from __future__ import annotations

import re

from ood.detect.core.project import Project
from ood.detect.variables.facts import ENV_FILES
from ood.text.dotenv import parse_dotenv

_EXAMPLE = re.compile(
    r"\.?(?:env(?:[._-](?:local|production))?[._-](?:example|sample|template|dist|defaults?)"
    r"|(?:example|sample|template)[._-]env)"
)
_IN_SCRIPT = re.compile(r"(?:--env-file[\s=]+|\benv-cmd\s+(?:-f|--file)\s+)[\"']?([\w./-]+)")
"""An env file that a script requires."""


def file_variables(project: Project, files: tuple[str, ...] = ENV_FILES) -> dict[str, str]:
    """Return the variables in a project's env files, including empty ones."""
    parsed = (parse_dotenv(project.text(file)) for file in files)
    return {name: value for variables in parsed for name, value in variables.items()}


def example_files(project: Project) -> tuple[str, ...]:
    return tuple(filter(_EXAMPLE.fullmatch, project.names()))


def absent_files(project: Project) -> tuple[str, ...]:
    """Return the env files that scripts require but the sources lack, from the sources' root."""
    named = (name for line in project.scripts.values() for name in _IN_SCRIPT.findall(line))
    paths = dict.fromkeys(map(project.path, named))
    inside = (path for path in paths if not path.startswith(("/", "..")))
    return tuple(path for path in inside if not project.files.has(path))
