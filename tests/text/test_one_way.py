"""Static checks that all user-written text goes through the shared decoding code.

Direct JSON decoding is caught by ruff (``ood/ruff.toml``).
"""

from __future__ import annotations

import ast
import re
from functools import cache
from pathlib import Path
from unittest import TestCase

SOURCE = Path(__file__).parents[2] / "ood"

READERS = re.compile(rb"stdin\.|read_text|write_text|open\(|subprocess")
"""Only source files that match this pattern can decode text, so the rest are skipped."""


@cache
def calls() -> tuple[tuple[str, int, str, ast.Call], ...]:
    """Return module, line, callee and AST node for the calls in files that may decode text."""
    sources = ((path, path.read_bytes()) for path in sorted(SOURCE.rglob("*.py")))
    return tuple(
        (str(path.relative_to(SOURCE)), node.lineno, ast.unparse(node.func), node)
        for path, source in sources
        if READERS.search(source)
        for node in ast.walk(ast.parse(source))
        if isinstance(node, ast.Call)
    )


class OneWayTests(TestCase):
    def test_only_the_input_module_reads_stdin(self) -> None:
        """Piped input needn't use the terminal's encoding."""
        readers = (".stdin.read", ".stdin.readline", ".stdin.buffer.read", ".stdin.buffer.readline")
        found = {module for module, _, called, _ in calls() if called.endswith(readers)}
        self.assertEqual(found, {"cli/console/input.py", "cli/console/prompts.py"})

    def test_no_text_io_depends_on_the_locale(self) -> None:
        """No text I/O depends on the locale's encoding."""
        found = [
            f"{module}:{line}"
            for module, line, called, call in calls()
            if _encodes(called, call) and not any(one.arg == "encoding" for one in call.keywords)
        ]
        self.assertEqual(found, [], "name the encoding")


def _encodes(called: str, call: ast.Call) -> bool:
    """Return whether a call defaults to the locale's encoding."""
    words = [one.value for one in call.args if isinstance(one, ast.Constant)]
    if called.endswith(".read_text"):
        return not call.args
    if called.endswith(".write_text") and called != "formatter.write_text":  # click's
        return len(call.args) < 2
    if called in ("open", "os.fdopen"):
        return not any("b" in str(mode) for mode in words[-1:])
    return any(one.arg in ("text", "universal_newlines") for one in call.keywords) and (
        "subprocess" in called
    )
