"""Checks ``drizzle-kit push``, which exits with 0 after an error or an unanswered question."""

from __future__ import annotations

import re
from collections.abc import Iterable

from ood.deploy.releases.steps import Steps
from ood.detect.core.project import Project
from ood.detect.core.scripts import expanded
from ood.detect.orms.tools import Sources

_ENDS_WITH_PUSH = re.compile(r"\bdrizzle-kit push(?: [^&;|>]*)?\Z")
_DONE = re.compile(r"Changes applied|No changes detected")
_STRICT = re.compile(r"""(\bstrict["']?\s*:\s*)true\b""")
_SCHEMA = r"drizzle-orm/\w+-core"


async def skip_confirmation(steps: Steps, project: Project) -> None:
    """Turn off the question before every push; it still refuses to drop data without an answer."""
    for name in project.names(""):
        if name.startswith("drizzle.config.") and _STRICT.search(text := project.text(name)):
            await steps.replace(project.path(name), _STRICT.sub(r"\1false", text))


def pushes(project: Project, commands: Iterable[str]) -> bool:
    return any("drizzle-kit push" in expanded(project, command) for command in commands)


def has_given_up(project: Project, command: str, output: Iterable[str]) -> bool:
    """Whether a command is a push whose output doesn't confirm that the tables match."""
    is_push = _ENDS_WITH_PUSH.search(expanded(project, command)) is not None
    return is_push and not any(map(_DONE.search, output))


def schema_of(project: Project) -> list[str]:
    sources = Sources(project)
    return [sources.code[path] for path in sources.containing(_SCHEMA)]
