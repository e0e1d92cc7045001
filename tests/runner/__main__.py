"""The commands that ``scripts/test`` calls."""

from __future__ import annotations

import sys
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest import TestCase, TestSuite

import click
from twisted.internet.task import react
from twisted.trial.runner import ErrorHolder, TestLoader

from tests.runner import results, selection
from tests.runner.results import FAILED, FLAKY, PASSED, SKIPPED, Result
from tests.runner.retries import may_retry
from tests.runner.workers import Workers

RETRIES_MAX = 5
"""More failures are never chance."""
results_file = click.argument("path", type=click.Path(path_type=Path))


def _cases(suite: TestSuite) -> Iterator[TestCase]:
    for test in suite:
        yield from _cases(test) if isinstance(test, TestSuite) else (test,)


def _load(names: Sequence[str]) -> dict[str, TestCase]:
    """Return tests by name: a module that imports another's class would repeat its tests."""
    tests = {test.id(): test for test in _cases(TestLoader().loadByNames(names, recurse=True))}
    for name, test in tests.items():
        if isinstance(test, ErrorHolder):
            raise RuntimeError(f"{name} can't be loaded") from test.error[1]
    return tests


@click.group()
def main() -> None:
    pass


@main.command()
def groups() -> None:
    """Print the groups of --all, the most general first."""
    print(*reversed(selection.GROUPS))


@main.command()
@click.option("--jobs", "-j", type=click.IntRange(1), help="Number of workers.")
@click.option("--strict", is_flag=True, help="Count a skip that isn't allowed as a failure.")
@results_file
@click.argument("names", nargs=-1, required=True)
def run(path: Path, names: tuple[str, ...], jobs: int | None, strict: bool) -> None:
    """Run one group or list, or tests by their dotted names; append the results to PATH."""
    name = " ".join(names)
    if name in selection.NAMES:
        known = _load(["tests"])
        tests = [known[test] for test in selection.select(name, list(known))]
        jobs = jobs or (selection.GROUPS[name].jobs if name in selection.GROUPS else selection.JOBS)
    else:
        tests = list(_load(names).values())

    def record(result: Result, *, is_retry: bool = False) -> None:
        is_skip = result.outcome == SKIPPED
        if strict and is_skip and not selection.may_skip(result.test, result.reason):
            result = result._replace(outcome=FAILED, reason=f"must not skip: {result.reason}")
        if is_retry and result.outcome == PASSED:
            result = result._replace(outcome=FLAKY)
        if result.outcome == FAILED:
            print(f"\nFailure in {result.test}:\n{result.traceback or result.reason}", flush=True)
        results.append(path, result._replace(is_retry=is_retry))

    async def run_tests(_: object) -> None:
        with TemporaryDirectory(prefix="ood-trial-") as directory:
            failed = await Workers(jobs or 1, Path(directory, "first"), record).run_tests(tests)
            retried = list(filter(may_retry, failed))
            if retried and len(failed) <= RETRIES_MAX:
                alone = Workers(1, Path(directory, "again"), partial(record, is_retry=True))
                await alone.run_tests(retried)

    react(run_tests)


@main.command()
@click.option("--allow-flaky/--forbid-flaky", help="Whether a run with flaky tests succeeds.")
@results_file
def report(path: Path, allow_flaky: bool) -> None:
    """Sum up the results in PATH; fail if a test has failed, or if there was none."""
    found = results.read(path)
    print(*results.report(found), "", results.totals(found), sep="\n")
    fatal = {FAILED} if allow_flaky else {FAILED, FLAKY}
    sys.exit(not found or any(result.outcome in fatal for result in results.final(found)))


if __name__ == "__main__":
    main()
