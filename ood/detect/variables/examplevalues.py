"""Decides which values of a ``.env`` example or a README ood may adopt."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from itertools import islice

from ood.detect.core.project import Project
from ood.detect.databases.sitecode import NOT_RUN
from ood.detect.orms.tools import Sources
from ood.detect.variables.names import (
    examples_in,
    is_plain_value,
    typeorm_values,
    unquoted,
    usual_values,
)
from ood.detect.variables.switches import QUANTITY, Switches

COMPONENTS_MAX = 200
"""Pages and components to read besides the server's code; they may test a variable, too."""
_COMPONENT = r"\.(?:[jt]sx|vue|svelte|astro)\Z"
_PRODUCTION = frozenset({"production", "prod"})
"""These describe the server, whatever the code does with them."""
_RUNS_PROGRAM = re.compile(
    r"\S+ +(?:p?np[mx]|yarn|node|nodemon|bunx?|deno|tsx|ts-node|pm2|docker|make|sh|bash)\b"
)
_TEXT = re.compile(r"""\S*|(["']).*\1|[A-Z][a-z].*|\S+(?:, \S+)+""")
"""A word, a quotation, a title or a list. In other values, a shell would run the second word."""
_ASSIGNMENT = re.compile(r"[ \t]*(export\s+)?\w+\s*=[ \t]*(.*)")


class ExampleValues:
    """Reads and traces the sources at once, so create it in a thread.

    :param code: the site's sources by path.
    :param of_databases: variables to leave out.
    :param lifetimes: variables that are known to be a token's lifetime.
    :ivar offered: the values for variables that have no default in the code.
    :ivar adopted: those that are data, and not from a command line.
    """

    def __init__(
        self,
        project: Project,
        code: Mapping[str, str],
        of_databases: Collection[str],
        lifetimes: Collection[str],
    ) -> None:
        texts, files = [*code.values()], examples_in(project)
        examples = "\n".join(files) if files else project.readme
        of_typeorm = typeorm_values(project)
        found = usual_values(project, texts, examples) | of_typeorm
        self.offered = {name: value for name, value in found.items() if name not in of_databases}
        self._known_data = {*lifetimes, *of_typeorm}
        self._commands: set[str] = set()
        components = islice(Sources(project).named(_COMPONENT), COMPONENTS_MAX if found else 0)
        sources = {**code, **{path: project.text(path) for path in components}}
        self._switches = Switches({p: text for p, text in sources.items() if not NOT_RUN.match(p)})
        listed = self._without_commands(examples, is_readme=not files)
        self.adopted = {
            name: value
            for name, value in (usual_values(project, texts, listed) | of_typeorm).items()
            if name in self.offered and not self.is_unsafe(name, value)
        }

    def _without_commands(self, examples: str, *, is_readme: bool) -> str:
        lines = []
        for match in filter(None, map(_ASSIGNMENT.match, examples.splitlines())):
            written, value = match[2].partition(" #")[0].strip(), unquoted(match[2])
            is_text = not is_readme or _TEXT.fullmatch(written) or QUANTITY.fullmatch(value)
            if not is_text or _RUNS_PROGRAM.match(value):
                self._commands.add(value)
            elif not (is_readme and match[1]):
                lines.append(match[0])
        return "\n".join(lines)

    def is_unsafe(self, name: str, value: str) -> bool:
        """Whether a value that may be from the examples is a switch, or contains a command."""
        if name not in self.offered or not is_plain_value(name, value) or value in _PRODUCTION:
            return False
        if value in self._commands or _RUNS_PROGRAM.match(value):
            return True
        return name not in self._known_data and self._switches.is_switch(name, value)
