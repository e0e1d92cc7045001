"""The commands that ``scripts/test`` calls."""

from __future__ import annotations

import gc
import json
import os
import signal
import sys
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from unittest import TestCase, TestSuite

import click
import psutil
from twisted.internet.task import react
from twisted.trial.runner import ErrorHolder, TestLoader

from tests.runner import results, selection
from tests.runner.results import FAILED, FLAKY, NOT_RUN, PASSED, SKIPPED, Result
from tests.runner.retries import may_retry
from tests.runner.scheduling import Lane
from tests.runner.workers import run_lanes
from tests.support.cgroup import remove_abandoned_groups
from tests.support.forks import FORK_ANALYSES

RETRIES_MAX = 5
"""More failures are never chance."""
CLEANUP_SECONDS = 5
"""Time for processes to end, thrice within the 20 s that ``scripts/test`` allows."""
results_file = click.argument("path", type=click.Path(path_type=Path))


def _cases(suite: TestSuite) -> Iterator[TestCase]:
    for test in suite:
        yield from _cases(test) if isinstance(test, TestSuite) else (test,)


def _load(names: Sequence[str]) -> dict[str, TestCase]:
    """Return tests by name: a module that imports another's class would repeat its tests."""
    gc.disable()  # imports leave no garbage
    tests = {test.id(): test for test in _cases(TestLoader().loadByNames(names, recurse=True))}
    gc.freeze()
    gc.enable()
    for name, test in tests.items():
        if isinstance(test, ErrorHolder):
            raise RuntimeError(f"{name} can't be loaded") from test.error[1]
    return tests


def _lane(name: str, tests: Sequence[TestCase], jobs: int | None) -> Lane:
    if name not in selection.NAMES:
        return Lane(tests, jobs or 1)
    group = selection.GROUPS.get(name, selection.Group(""))
    # Other tests leave shared services running, which unit tests would count as their children.
    pool = "unit" if name in {"unit", selection.QUICK} else "tests"
    return Lane(tests, jobs or group.jobs, group.weight or selection.BUSY // group.jobs, pool)


def _plan_file(path: Path) -> Path:
    """Return the file that names each group's tests, so that a report needn't load them."""
    return path.with_suffix(".plan")


@click.group()
def main() -> None:
    pass


@main.command()
def groups() -> None:
    """Print the groups of --all, in the order in which they start."""
    print(*selection.GROUPS)


@main.command()
@click.option("--jobs", "-j", type=click.IntRange(1), help="Number of workers.")
@click.option("--strict", is_flag=True, help="Count a skip that isn't allowed as a failure.")
@results_file
@click.argument("names", nargs=-1, required=True)
def run(path: Path, names: tuple[str, ...], jobs: int | None, strict: bool) -> None:
    """Run groups and lists, or tests by their dotted names; append the results to PATH.

    Tests that have passed according to PATH are left out.
    """
    if set(names) <= set(selection.NAMES):
        known = _load(["tests"])
        plan = chosen = {name: selection.select(name, tuple(known)) for name in names}
        if set(names) <= set(selection.GROUPS):
            plan = {name: selection.select(name, tuple(known)) for name in selection.GROUPS}
    else:
        known = _load(names)
        plan = chosen = {"named": list(known)}
    _plan_file(path).write_text(json.dumps(plan))
    passed = {result.test for result in results.read(path) if result.outcome == PASSED}
    lanes = [
        _lane(name, [known[test] for test in tests if test not in passed], jobs)
        for name, tests in chosen.items()
    ]
    os.environ[FORK_ANALYSES] = "1"
    try:
        react(_run, (lanes, known, path, strict))
    finally:
        _end_descendants()
        remove_abandoned_groups()


def _end_descendants() -> None:
    """End what an interrupted run leaves. After Ctrl-C, the workers are already cleaning up."""
    left = psutil.Process().children(recursive=True)
    for number in (signal.SIGTERM, signal.SIGKILL):
        _, left = psutil.wait_procs(left, CLEANUP_SECONDS)
        for process in left:
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)
    psutil.wait_procs(left, CLEANUP_SECONDS)


async def _run(
    reactor, lanes: Sequence[Lane], known: Mapping[str, TestCase], path: Path, strict: bool
) -> None:
    failed: list[TestCase] = []
    is_interrupted = False

    def interrupt(*_: object) -> None:
        nonlocal is_interrupted
        if not is_interrupted:
            is_interrupted = True
            reactor.callFromThread(reactor.stop)

    def record(result: Result) -> None:
        if is_interrupted:  # the signal may have ended the test's processes too
            return
        if result.outcome == FAILED:
            failed.append(known[result.test])
        is_skip = result.outcome == SKIPPED
        if strict and is_skip and not selection.may_skip(result.test, result.reason):
            result = result._replace(outcome=FAILED, reason=f"must not skip: {result.reason}")
        if result.outcome == FAILED:
            print(f"\nFailure in {result.test}:\n{result.traceback or result.reason}", flush=True)
        results.append(path, result)

    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            reactor.callLater(0, signal.signal, number, interrupt)  # after the reactor's own
    await run_lanes(lanes, record)
    if len(failed) <= RETRIES_MAX and not is_interrupted:
        await run_lanes([Lane(filter(may_retry, failed), 1)], record)


@main.command()
@click.option("--allow-flaky/--forbid-flaky", help="Whether a run with flaky tests succeeds.")
@results_file
@click.argument("names", nargs=-1)
def report(path: Path, names: tuple[str, ...], allow_flaky: bool) -> None:
    """Sum up the results in PATH, and list each test's outcome in a text file beside it.

    Fail if a test has failed or hasn't run. If NAMES include groups, only these count.
    """
    if not _plan_file(path).exists():
        sys.exit("No test has run on this source code.")
    found = results.final(results.read(path))
    groups = {
        name: [found.get(test, Result(test, NOT_RUN, 0)) for test in tests]
        for name, tests in json.loads(_plan_file(path).read_text()).items()
    }
    with path.with_suffix(".txt").open("w") as listing:
        for name, members in groups.items():
            for result in members:
                print(result.outcome, name, result.test, result.reason, sep="\t", file=listing)
    if len(groups) > 1:
        print(*results.table(groups), f"Each test is listed in {listing.name}", "", sep="\n")
    chosen = [name for name in groups if name in names] or groups
    counted = [result for name in chosen for result in groups[name]]
    print(*results.report(counted), "", results.totals(counted), sep="\n")
    fatal = {FAILED, NOT_RUN} if allow_flaky else {FAILED, NOT_RUN, FLAKY}
    sys.exit(not counted or any(result.outcome in fatal for result in counted))


if __name__ == "__main__":
    main()
