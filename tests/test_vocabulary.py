"""Code, messages, help and the manual use the glossary's terms."""

from __future__ import annotations

import ast
import re
from collections.abc import Iterator
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.pages import ROOT, prose

RETIRED = re.compile(
    r"""(?xi)(?<![-\w./"'])(
        holes? | break-ins? | confined | sealed | hosters? | e-mails? | processors? | ood's\ home
        | floating\ address(es)? | renew-secrets | ood\ copies
        | (a|an|the|this|each|all|other|another)\ (sites?|machines?|edges?|guards?)
    )(?![-\w/]|\ setting)"""
)
KEPT = re.compile(
    r"""(?x) [Tt]his\ site                                # on error pages, for visitors
        | ^the\ (sites|machines|processors)('\ \w+)?$    # stored in the IDs of problems
        | ^ood:\ names\ of\ this\ machine$               # the local CA's name
        | ^other\ machines\ can\ connect                 # released clients recognize it
    """
)
USER_PAGES = (ROOT / "README.md", *ROOT.glob("docs/guides/*.md"), *ROOT.glob("docs/reference/*.md"))
_NAMES = re.compile(r"`[^`]*`|(?m:^Aliases: .*)")
"""Released names keep their spelling."""
RETIRED_IN_CODE = {
    "confiner",
    "confinement",
    "guard",
    "guards",
    "hole",
    "holes",
    "majority",
    "rights",
}
RELEASED_IN_CODE = {"confinement", "get_confinement"}


def messages(module: Path) -> Iterator[str]:
    """Yield the string literals of several words that aren't docstrings."""
    nodes = list(ast.walk(ast.parse(module.read_text())))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant) and node not in docstrings and " " in str(node.value):
            yield str(node.value)


class VocabularyTests(SynchronousTestCase):
    maxDiff = None

    def test_messages_use_no_retired_term(self) -> None:
        found = [
            f"{module.relative_to(ROOT)}: {text}"
            for module in ROOT.glob("ood/**/*.py")
            if "raft" not in module.parts and RETIRED.search(module.read_text().replace('"', " "))
            for text in messages(module)
            if RETIRED.search(text) and not KEPT.search(text)
        ]
        self.assertEqual(found, [])

    def test_modules_classes_and_functions_use_no_retired_term(self) -> None:
        found = [
            f"{module.relative_to(ROOT)}: {name}"
            for module in ROOT.glob("ood/**/*.py")
            if "raft" not in module.parts
            for name in (module.stem, *re.findall(r"(?:class|def) (\w+)[(:]", module.read_text()))
            if RETIRED_IN_CODE.intersection(map(str.lower, re.findall("[A-Z]?[a-z]+", name)))
            and name not in RELEASED_IN_CODE
        ]
        self.assertEqual(found, [])

    def test_docstrings_begin_with_a_summary(self) -> None:
        field = re.compile(r'""":(param|[ic]var|raises|returns?)\b')
        found = [module for module in ROOT.glob("ood/**/*.py") if field.search(module.read_text())]
        self.assertEqual(found, [])

    def test_manual_and_help_use_no_retired_term(self) -> None:
        found = [
            f"{page.relative_to(ROOT)}: {term[0]}"
            for page in USER_PAGES
            for term in RETIRED.finditer(_NAMES.sub("", prose(page)))
        ]
        self.assertEqual(found, [])
