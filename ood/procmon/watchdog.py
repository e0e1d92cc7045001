"""Watches running workers: memory, hanging event loops and planned restarts."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import datetime

from ood.common.clock import PeriodicCall, wall_time
from ood.procmon.app import NodeApp
from ood.procmon.context import MonitorContext
from ood.procmon.crashes.evidence import reported_memory
from ood.procmon.jobs.timetable import find_time_zone, is_due_between
from ood.procmon.workers.worker import Worker

CHECK_SECONDS = 5.0
"""Interval between checks: idle workers send messages at the same rate."""
MEMORY_COOLDOWN_SECONDS = 60.0
"""Minimum time between replacements because of memory, unless it keeps growing: a limit that is too
low for the app must not cause permanent restarts.
"""
MEBIBYTE = 1 << 20


def _hangs(worker: Worker, seconds: float) -> bool:
    """Whether a worker has been silent for ``seconds`` while clients are waiting for it.

    A single request may legitimately keep it busy, and so may a debugger.
    """
    queued = worker.app.context.traffic.queue_report(worker.app.name).queued
    return not worker.settings.inspectors and any(
        endpoint.silent_seconds() > seconds
        and endpoint.backend.busy + endpoint.backend.waiting + queued > 1
        for endpoint in worker.joined()
    )


class Watchdog:
    """Replaces workers that hang or use too much memory, and triggers scheduled restarts.

    :param wall: returns the time of day.
    """

    def __init__(
        self,
        context: MonitorContext,
        apps: Callable[[], Iterable[NodeApp]],
        wall: Callable[[], datetime] = wall_time,
    ) -> None:
        self._context = context
        self._clock = clock = context.clock
        self._apps = apps
        self._wall = wall
        self._timer = PeriodicCall(clock, CHECK_SECONDS, self._check)
        self._last_check = self._awake = clock.seconds()
        self._last_wall_time = wall()
        self._replaced: dict[tuple[str, int], float] = {}

    def start(self) -> None:
        self._last_check = self._awake = self._clock.seconds()
        self._last_wall_time = self._wall()
        self._timer.start()

    def stop(self) -> None:
        self._timer.stop()

    def _check(self) -> None:
        now, wall = self._clock.seconds(), self._wall()
        if now - self._last_check > 2 * CHECK_SECONDS:
            self._awake = now  # ood itself was suspended, and received nothing meanwhile
        for app in list(self._apps()):
            if app.wanted:
                self._check_app(app, now)
                self._restart_if_due(app, wall)
        self._last_check, self._last_wall_time = now, wall
        self._context.oom.poll()

    def _check_app(self, app: NodeApp, now: float) -> None:
        app.data_files.refresh()
        if app.data_files.is_inspection_due(app.settings):
            inspection = app.data_files.inspect(app.settings)
            self._context.background.run(f"inspecting the files of {app.name}", inspection)
        app.check_data_files()
        for slot in list(app.slots.values()):
            worker = slot.worker
            if worker is None or not slot.is_online:
                continue
            worker.evidence.sample_memory(self._memory(worker))
            timeout = app.settings.hang_timeout / 1000
            if timeout and now - self._awake > timeout and _hangs(worker, timeout):
                worker.hangs(f"hangs: no response for {timeout:g} s")
            else:
                self._check_memory(app, worker, now)

    def _memory(self, worker: Worker) -> float:
        """Return a worker's memory use; its own reports are cheaper than asking the system."""
        return (
            reported_memory(worker.joined())
            or self._context.resources.usage(worker.pid).memory_bytes
        )

    def _check_memory(self, app: NodeApp, worker: Worker, now: float) -> None:
        limit = app.settings.max_memory_restart
        if limit is None:
            return
        memory = self._context.resources.usage(worker.pid).memory_bytes
        key = app.name, worker.instance
        recently = now - self._replaced.get(key, -MEMORY_COOLDOWN_SECONDS) < MEMORY_COOLDOWN_SECONDS
        if memory <= limit or (recently and not worker.evidence.growth.is_growing):
            return
        self._replaced = {
            slot: at for slot, at in self._replaced.items() if now - at < MEMORY_COOLDOWN_SECONDS
        }
        self._replaced[key] = now
        sizes = f"{memory // MEBIBYTE} MB, more than {limit / MEBIBYTE:g} MB"
        app.replace(worker, f"worker {worker.instance} uses {sizes}; replacing it")

    def _restart_if_due(self, app: NodeApp, wall: datetime) -> None:
        settings = app.settings
        if settings.cron_restart is None:
            return
        expression, zone = settings.cron_restart, find_time_zone(settings.timezone)
        if not is_due_between(
            expression, self._last_wall_time.astimezone(zone), wall.astimezone(zone)
        ):
            return
        app.log(f"cronRestart {expression}: restarting the workers")
        self._context.background.run(f"cronRestart of {app.name}", self._restart(app))

    @staticmethod
    async def _restart(app: NodeApp) -> None:
        await app.rolling_restart(cause="cronRestart").addErrback(
            lambda failure: app.log(f"cronRestart: {failure.getErrorMessage()}")
        )
