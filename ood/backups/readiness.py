"""Checks whether restored apps respond."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.errors import NotFoundError
from ood.model.apps.types import JOB, PROXY
from ood.model.status import AppStatus

START_SECONDS = 60.0
"""Time for apps to answer after their first attempt to start; a database may still be starting."""
STEADY_SECONDS = 1.0
"""Time for which workers must stay up: many listen first, and then fail to reach a database."""
SERVING = frozenset({"online", "asleep"})
GIVEN_UP = "errored"


async def find_unresponsive_apps(
    clock: IReactorTime, status_of: Callable[[str], AppStatus], apps: Sequence[str]
) -> dict[str, str]:
    """Wait for restored apps to come up; return the reason for each one that doesn't.

    Stopped apps, jobs and proxy apps are ignored. The wait ends after :data:`START_SECONDS`.
    """
    deadline = clock.seconds() + START_SECONDS
    before: dict[str, set[int | None]] = {}
    while True:
        started = _started(status_of, apps)
        workers = {status.name: {worker.pid for worker in status.workers} for status in started}
        down = [
            status
            for status in started
            if status.state not in SERVING or workers[status.name] != before.get(status.name, set())
        ]
        if all(status.state == GIVEN_UP for status in down) or clock.seconds() > deadline:
            return {status.name: _reason(status) for status in down}
        before = workers
        await deferLater(clock, STEADY_SECONDS)


def _started(status_of: Callable[[str], AppStatus], apps: Sequence[str]) -> list[AppStatus]:
    found = []
    for name in apps:
        with suppress(NotFoundError):
            found.append(status_of(name))
    return [status for status in found if status.running and status.type not in {JOB, PROXY}]


def _reason(status: AppStatus) -> str:
    reasons = [*(worker.reason for worker in status.workers if worker.reason), *status.trouble]
    state = "keeps restarting" if status.state in SERVING else f"is {status.state}"
    return f"it {state}: {reasons[0]}" if reasons else f"it {state}"
