"""Checks all apps every few seconds and reports new intrusion alerts."""

from __future__ import annotations

import math
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path

from twisted.internet.defer import DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.common.background import (
    BackgroundService,
    InThread,
    collect_in_slices,
    deferred,
    run_shielded,
)
from ood.common.clock import wall_time
from ood.events.bus import EventBus
from ood.intrusions.alerts import IntrusionAlert
from ood.intrusions.files import FileWatcher
from ood.intrusions.processes import BusyProcesses, user_of
from ood.intrusions.targets import WatchTarget
from ood.intrusions.watch import IntrusionDetector
from ood.model.document import App, Document
from ood.model.security.findings import SecurityFinding
from ood.persistent_files.release_tree import format_paths
from ood.system.processes import Process

LOOK_SECONDS = 10.0
"""Interval between looks. In between, the kernel queues its events and nothing wakes ood."""
NOTIFIED_MAX = 3
"""Events for one app and look; an unpacked archive may have hundreds of programs."""


class IntrusionMonitor(BackgroundService):
    """The service that periodically checks all apps for intrusions, and reports alerts.

    :param directory: keeps each app's intrusion alerts.
    :param describe: returns what to watch of an app; None if its user is missing. It may block.
    :param workers: returns the ids of an app's workers.
    :param remark: writes to an app's log.
    """

    log = Logger()

    def __init__(
        self,
        directory: Path,
        clock: IReactorTime,
        in_thread: InThread,
        events: EventBus,
        *,
        describe: Callable[[str, App], WatchTarget | None],
        workers: Callable[[str], Collection[int]],
        remark: Callable[[str, str], None],
    ) -> None:
        super().__init__()
        self._directory = directory
        self._clock = clock
        self._in_thread = in_thread
        self._events = events
        self._describe = describe
        self._workers = workers
        self._remark = remark
        self._apps: Mapping[str, App] = {}
        self._described: dict[str, App] = {}
        self._watches: dict[str, IntrusionDetector] = {}
        self._removed: list[IntrusionDetector] = []
        self._files = FileWatcher()
        self._processes = BusyProcesses()
        self._lock = DeferredLock()

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._background.run("checking for intrusions", self._keep_looking())

    @deferred
    async def stopService(self) -> None:
        await super().stopService()
        async with self._lock:
            for watch in (*self._watches.values(), *self._removed):
                watch.follow(None, self._files)
            self._described.clear()
            self._files.close()

    def converge(self, document: Document) -> None:
        self._apps = {name: app for name, app in document.apps.items() if app.is_program}
        for name in self._watches.keys() - self._apps.keys():
            self._removed.append(self._watches.pop(name))
            self._removed[-1].forget()
            self._described.pop(name, None)
        for name in self._apps.keys() - self._watches.keys():
            self._watches[name] = IntrusionDetector(self._directory / f"{name}.json", _now_ns())

    def findings(self, name: str) -> Iterable[SecurityFinding]:
        watch = self._watches.get(name)
        return () if watch is None else watch.record.findings(name)

    async def dismiss(self, name: str, *, expected: bool) -> list[SecurityFinding]:
        """Remove an app's intrusion alerts, and return them.

        :param expected: whether their programs are the app's own, and never count again.
        """
        async with self._lock:
            watch = self._watches.get(name)
            alerts = () if watch is None else watch.dismiss(expected=expected)
        if alerts:
            self._remark(name, f"intrusion alerts dismissed: {len(alerts)}")
        return [alert.finding(name) for alert in alerts]

    @asynccontextmanager
    async def during_build(self, name: str, note: Callable[[str], None]) -> AsyncIterator[None]:
        """Treat executables that appear during the block as a build's downloads, not intrusions.

        :param note: is told of them, and of other executables that the next release will find.
        """
        watch = self._watches.get(name)
        if watch is None:
            yield
            return
        began, known = _now_ns(), set(watch.record.known)
        watch.build = (began, math.inf)
        try:
            yield
        finally:
            watch.build = (began, _now_ns())
        await self.look(at_processes=False)
        if kept := list(watch.kept_executables(known)):
            note(f"executables among the app's persistent files: {format_paths(kept)}")

    async def _keep_looking(self) -> None:
        while True:
            await deferLater(self._clock, LOOK_SECONDS)
            if self._watches or self._removed:
                await self.look()

    async def look(self, *, at_processes: bool = True) -> None:
        """Check all apps for intrusions now."""
        async with self._lock:
            try:
                await run_shielded(self._look(at_processes=at_processes))
            except OSError as error:  # such as too many open files; the next look may succeed
                self.log.warn("can't check for intrusions: {error}", error=error)

    async def _look(self, *, at_processes: bool) -> None:
        watches, now = dict(self._watches), self._clock.seconds()
        removed, self._removed = self._removed, []
        changed = {
            name: app for name, app in self._apps.items() if self._described.get(name) is not app
        }
        busy = await self._in_thread(self._busy_by_user, now) if at_processes else {}
        users = {name: watch.target.account.uid for name, watch in watches.items() if watch.target}
        of_busy = ((name, self._workers(name)) for name, uid in users.items() if uid in busy)
        workers = dict(await collect_in_slices(self._clock, of_busy))  # many apps may share a user
        found: dict[str, list[IntrusionAlert]] = {name: [] for name in watches}

        def examine() -> None:
            for watch in removed:
                watch.follow(None, self._files)
            for name, app in changed.items():
                watches[name].follow(self._describe(name, app), self._files)
            self._files.look([place for watch in watches.values() for place in watch.places], now)
            for name, watch in watches.items():
                its_busy = busy.get(users.get(name), ())
                with self.log.failuresHandled("the intrusion check of {name} failed", name=name):
                    found[name] = watch.look(its_busy, self._processes.table, workers.get(name, ()))

        await self._in_thread(examine)
        for name, alerts in found.items():
            if watches[name] is not self._watches.get(name):
                watches[name].forget()  # it was deleted meanwhile
                continue
            if name in changed and watches[name].target is not None:
                self._described[name] = changed[name]
            self._report(name, alerts)

    def _busy_by_user(self, now: float) -> dict[int, list[Process]]:
        found: dict[int, list[Process]] = {}
        for process in self._processes.look(now):
            if (uid := user_of(process)) is not None:
                found.setdefault(uid, []).append(process)
        return found

    def _report(self, name: str, alerts: Sequence[IntrusionAlert]) -> None:
        for alert in alerts:
            self._remark(name, f"intrusion alert: {alert.cause}")
        for finding in (alert.finding(name) for alert in alerts[-NOTIFIED_MAX:]):
            text = f"{name}: {finding.text}"
            self._events.publish(
                "security", text, name, finding=finding.kind, subject=finding.subject
            )


def _now_ns() -> int:
    return int(wall_time().timestamp() * 1e9)
