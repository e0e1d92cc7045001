"""Watches the background workers that a command has started."""

from __future__ import annotations

from shlex import quote

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.speed import scaled_wait_seconds
from ood.errors import Remedy
from ood.interfaces import IApp
from ood.model.apps.types import WORKER
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.remedies import see_why
from ood.model.status import TaskStatus
from ood.procmon.rolling.proven_settings import FIRST_PROBATION_SECONDS

WATCHED_SECONDS_MAX = 15.0
"""Longest wait, because the user waits too. The previous process may be finishing a long job."""
POLL_SECONDS = 0.1
EXITS_MIN = 2
"""Exits that show a fault: the first may be due to a lock that its predecessor has left."""


async def background_worker_warnings(clock: IReactorTime, name: str, app: IApp) -> list[Finding]:
    """Watch an app's background workers briefly; return a warning for each that doesn't stay up."""
    deadline = clock.seconds() + WATCHED_SECONDS_MAX
    while True:
        started = (task for task in app.status().tasks if task.kind == WORKER and task.running)
        down = [task for task in started if not _stays_up(task)]
        if all(map(_keeps_exiting, down)) or clock.seconds() >= deadline:
            return [_describe(name, app, task) for task in down]
        await deferLater(clock, POLL_SECONDS)


def _stays_up(task: TaskStatus) -> bool:
    least_ms = 1000 * scaled_wait_seconds(FIRST_PROBATION_SECONDS)
    return any(one.state == "online" and (one.uptime_ms or 0) >= least_ms for one in task.workers)


def _keeps_exiting(task: TaskStatus) -> bool:
    return task.state == "errored" or any(
        one.pid is None and one.restarts >= EXITS_MIN for one in task.workers
    )


def _describe(name: str, app: IApp, task: TaskStatus) -> Finding:
    subject, label = f"its background worker {task.name}", f"{WORKER}.{task.name}"
    death = next((death for death in app.deaths().deaths if death.task == label), None)
    if death is None or not any(worker.restarts for worker in task.workers):
        remedy = Remedy("to check", f"ood worker {quote(name)}")
        return app_fault(
            f"{subject} hasn't started yet", remedy, code="task_starting", subject=task.name
        )
    pointer = see_why(name)
    return app_fault(
        f"warning: {subject} can't start: {death.summary}",
        *death.remedies,
        pointer,
        code="task_fails",
        subject=task.name,
    )
