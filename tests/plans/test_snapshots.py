"""A class for each subject, such as ``GeneralTests``, with a test for each case."""

from __future__ import annotations

import re
from collections.abc import Callable
from difflib import unified_diff
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.plans.cases import ROOT, cases_in, with_results


def _test(path: Path, case: str) -> Callable[[SynchronousTestCase], None]:
    def test(self: SynchronousTestCase) -> None:
        expected, actual = (text.rstrip().splitlines() for text in (case, with_results(case)))
        if diff := "\n".join(unified_diff(expected, actual, "expected", "actual", lineterm="")):
            self.fail(f"\n{diff}\nIf that is right: python -m tests.plans {path}")

    return test


def _add_class(subject: Path) -> None:
    members: dict[str, object] = {"__module__": __name__}
    for path in sorted(subject.glob("*.txt")):
        for case in cases_in(path)[1:]:
            words = re.findall(r"[a-z0-9]+", f"test {path.stem} {case.splitlines()[0]}".lower())
            name = "_".join(words)
            assert name not in members, f"{path} has two cases named {name}"
            members[name] = _test(path, case)
    name = f"{subject.name.title()}Tests"
    globals()[name] = type(name, (SynchronousTestCase,), members)


for _subject in sorted({path.parent for path in ROOT.glob("*/*.txt")}):
    _add_class(_subject)
