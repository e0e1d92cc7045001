"""Runs tests as ``trial -j`` does, which has no public way to time or schedule them."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable, Sequence
from itertools import groupby
from pathlib import Path
from unittest import TestCase

from twisted.python.failure import Failure
from twisted.trial._dist.disttrial import DistTrialRunner
from twisted.trial.reporter import TextReporter
from twisted.trial.runner import TestSuite

from tests.runner.results import FAILED, PASSED, SKIPPED, Result


def batches(tests: Iterable[TestCase]) -> list[list[TestCase]]:
    """Return one batch for each class that sets ``shares_fixtures``, and for each other test."""

    def key(test: TestCase) -> object:
        return type(test) if getattr(test, "shares_fixtures", False) else test.id()

    return [list(batch) for _, batch in groupby(tests, key)]


def _result(reporter: TextReporter, test: TestCase, seconds: float = 0) -> Result:
    failures = (*reporter.errors, *reporter.failures)
    faults = [
        reporter._formatFailureTraceback(fault) for faulty, fault in failures if faulty is test
    ]
    faults += ["unexpected success" for faulty, _ in reporter.unexpectedSuccesses if faulty is test]
    if faults:
        return Result(test.id(), FAILED, seconds, traceback="\n".join(faults))
    reasons = [str(reason) for skipped, reason in reporter.skips if skipped is test]
    if reasons:
        return Result(test.id(), SKIPPED, seconds, reasons[0])
    return Result(test.id(), PASSED, seconds)


class Workers(DistTrialRunner):
    """:param record: called as each test ends."""

    def __init__(self, jobs: int, directory: Path, record: Callable[[Result], None]) -> None:
        super().__init__(TextReporter, jobs, [], workingDirectory=str(directory))
        self._record = record

    async def run_tests(self, tests: Sequence[TestCase]) -> list[TestCase]:
        """Run ``tests`` in their order; return those that failed."""
        self._batches, self._left = iter(batches(tests)), len(tests)
        reporter = (await self.runAsync(TestSuite(tests))).original
        assert not self._left, f"{self._left} tests have no result"
        return [test for test in tests if _result(reporter, test).outcome == FAILED]

    async def _driveWorker(self, result, testCases, worker) -> None:
        for batch in self._batches:
            for test in batch:
                began = time.monotonic()
                try:
                    await worker.run(test, result)
                except Exception:
                    result.original.addError(test, Failure())
                self._record(_result(result.original, test, round(time.monotonic() - began, 3)))
                self._left -= 1
