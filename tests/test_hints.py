"""Suggested commands are safe to paste into a shell, whatever names a repository uses."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import ood
from ood.cli.sections import SECTIONS
from ood.errors import Choice, QuestionError

SOURCES = Path(ood.__file__).parent
NAMES = "|".join(name for section in SECTIONS.values() for name in section)
COMMAND = re.compile(rf"\b(?:ood (?:-|(?:{NAMES})\b)|sudo |ch(?:own|mod) |rm -|ssh |npm run )")
END = re.compile(r"[;)]|: |, |\. ")
"""Punctuation that ends a command within a sentence."""
QUOTED = frozenset({"command", "quoted"})
"""Variables with these names hold text that is already quoted."""
CONFIGURATION = {SOURCES / "cli/systemd.py", SOURCES / "cluster/address/configuration.py"}
"""Modules that write other programs' config files, which have their own quoting rules."""


def unquoted(text: ast.JoinedStr) -> Iterator[ast.expr]:
    """Return the parts of suggested commands that no function has quoted."""
    in_command = False
    for part in text.values:
        if isinstance(part, ast.Constant):
            words = COMMAND.split(part.value)
            in_command = (in_command or len(words) > 1) and not END.search(words[-1])
        elif isinstance(part, ast.FormattedValue) and in_command and not _is_safe(part):
            yield part.value


def _is_safe(part: ast.FormattedValue) -> bool:
    value = part.value
    if isinstance(value, ast.Call):
        return ast.unparse(value.func) in {"quote", "shlex.quote", "shlex.join", "len"}
    is_number = part.format_spec is not None and ast.unparse(part.format_spec) == "f'd'"
    return is_number or (isinstance(value, ast.Name) and (value.id.isupper() or value.id in QUOTED))


class HintTests(SynchronousTestCase):
    def test_every_part_of_a_command_is_quoted(self) -> None:
        """Every part of a command goes through shlex.quote."""
        found = []
        for path in {*SOURCES.rglob("*.py")} - CONFIGURATION:
            text = path.read_text()
            nodes = ast.walk(ast.parse(text)) if COMMAND.search(text) else ()
            for node in nodes:
                if isinstance(node, ast.JoinedStr):
                    where = f"{path.relative_to(SOURCES)}:{node.lineno}"
                    found += [f"{where}: {ast.unparse(part)}" for part in unquoted(node)]
        self.assertEqual(found, [])

    def test_web_interface_knows_every_command(self) -> None:
        script = (SOURCES / "api/admin/js/role-text.js").read_text()
        (listed,) = re.findall(r"COMMAND_NAMES = `([^`]*)`", script)
        self.assertEqual(listed.split(), sorted(NAMES.split("|")))

    def test_directory_name_is_quoted_in_the_hint(self) -> None:
        error = QuestionError("which one?", "directory", (Choice("apps/$(id)", ""),))
        self.assertEqual(error.hint, "answer with --directory 'apps/$(id)'")
