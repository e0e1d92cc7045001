"""Each test's outcome and duration, in a file with one JSON object a line."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

PASSED, FAILED, SKIPPED = "passed", "failed", "skipped"
FLAKY = "flaky"
"""Outcome of a retry that passed."""
SLOWEST_MODULES = 15
"""Few enough that the failures below them stay on the screen."""


class Result(NamedTuple):
    """One run of a test.

    :ivar reason: why the test was skipped.
    :ivar traceback: how it failed.
    """

    test: str
    outcome: str
    seconds: float
    reason: str = ""
    is_retry: bool = False
    traceback: str = ""


def append(path: Path, result: Result) -> None:
    with path.open("a") as file:
        print(json.dumps(result._asdict()), file=file)


def read(path: Path) -> list[Result]:
    return [Result(**json.loads(line)) for line in path.read_text().splitlines()]


def final(results: Iterable[Result]) -> list[Result]:
    """Return the results that count: a failure stands unless its retry was flaky."""
    counted: list[Result] = []
    for result in results:
        if result.outcome == FLAKY:
            counted = [old for old in counted if (old.test, old.outcome) != (result.test, FAILED)]
        if result.outcome == FLAKY or not result.is_retry:
            counted.append(result)
    return counted


def report(results: Sequence[Result]) -> list[str]:
    """Return the slowest modules, and each test that didn't simply pass."""
    seconds: Counter[str] = Counter()
    for result in results:
        seconds[result.test.rsplit(".", 2)[0]] += result.seconds
    lines = ["Slowest modules, in seconds of a worker:"]
    lines += [f"{took:9.1f}  {module}" for module, took in seconds.most_common(SLOWEST_MODULES)]
    counted = final(results)
    skips = Counter(result.reason for result in counted if result.outcome == SKIPPED)
    lines += ["", *(f"  skipped  {reason} ({count})" for reason, count in skips.items())]
    for result in counted:
        if result.outcome == FAILED:
            lines.append(f"  FAILED   {result.test} {result.reason}".rstrip())
        elif result.outcome == FLAKY:
            lines.append(f"  FLAKY    {result.test} passed only the second time")
    return lines


def totals(results: Iterable[Result]) -> str:
    counts = Counter(result.outcome for result in final(results))
    shown = (PASSED, FAILED, SKIPPED, *([FLAKY] if counts[FLAKY] else []))
    return ", ".join(f"{counts[outcome]} {outcome}" for outcome in shown)
