"""The command line's options and keys don't reach the web interface, which has neither."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

import ood
from tests.support.source_texts import scopes
from tests.test_hints import NAMES, sentences

SOURCES = Path(ood.__file__).parent
SCRIPT = (SOURCES / "api/admin/js/role-text.js").read_text()
ASIDE, SHELL_ONLY = (
    re.compile(re.findall(rf"const {name} = /(.*)/g?;", SCRIPT)[0])
    for name in ("ASIDE", "SHELL_ONLY")
)
OPTION = re.compile(r"(?<![\w-])(?<!…: )--[a-z]{2}|Ctrl-")
COMMAND = re.compile(
    rf"\b(?:ood (?:{NAMES})|pg_dump|pg_restore|mysqldump|mongodump|redis-cli"
    r"|etcd|useradd|groupadd) .*"
)
"""A whole command can be pasted, unlike an option alone."""


def on_page(text: str, *, is_advice: bool) -> str:
    text = ASIDE.sub("", text)
    return SHELL_ONLY.sub("", text, count=1) if is_advice else text


def messages(call: ast.Call) -> Iterator[tuple[ast.expr, bool]]:
    """Yield the arguments that users read, each with whether it is advice and not a cause."""
    name = ast.unparse(call.func)
    if name.endswith(("with_details", ".note", "notes.append", "_risks.append")):
        yield from ((argument, False) for argument in call.args)
    elif name == "Fault":
        yield from zip(call.args[1:], (False, True), strict=False)
    else:
        has_cause = not name.endswith(("Remedy", "remedies", "remedy"))
        for sentence in sentences(call):
            yield sentence, not (has_cause and sentence in call.args[:1])


class OptionWordTests(SynchronousTestCase):
    def test_no_message_of_the_service_shows_an_option_on_the_page(self) -> None:
        self.maxDiff = None
        found = [
            f"{path.relative_to(SOURCES)}:{call.lineno}: {text}"
            for path in sorted({*SOURCES.rglob("*.py")} - {*(SOURCES / "cli").rglob("*.py")})
            if OPTION.search(path.read_text())
            for scope in scopes(path)
            for call in scope.nodes
            if isinstance(call, ast.Call)
            for message, is_advice in messages(call)
            for text in scope.texts(message)
            if OPTION.search(COMMAND.sub("", on_page(text, is_advice=is_advice)))
        ]
        self.assertEqual(found, [])

    def test_advice_keeps_what_the_page_can_follow(self) -> None:
        for text, shown in {
            "choose another one (--at); to list them": "choose another one; to list them",
            "keep its data (leave out --purge)": "keep its data",
            "to do it anyway, add --overwrite; that data may be lost": "",
            "a value; to remove it, use --unset allow": "a value",
            "create one with: mongodump --db NAME": "create one with: mongodump --db NAME",
        }.items():
            self.assertEqual(on_page(text, is_advice=True), shown)
