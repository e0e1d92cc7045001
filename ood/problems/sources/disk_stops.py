"""Stops the apps that fill a disk, reports them, and starts them again when there is room."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from shlex import quote

import msgspec
from msgspec.structs import replace
from twisted.logger import Logger

from ood import actions
from ood.common.background import Background
from ood.common.clock import wall_time
from ood.common.recordfile import RecordFile
from ood.common.reporting import log_on_error
from ood.common.speed import monitoring_speed
from ood.control.apps.lifecycle import AppLifecycle
from ood.errors import Remedy
from ood.interfaces import IStore
from ood.model.document import Document
from ood.model.monitoring.conditions import DOWN
from ood.model.monitoring.problems import GROWN, Trouble
from ood.problems.sources.core.filling import ROOM_RESERVES, Room, may_restart
from ood.problems.sources.core.words import join_names
from ood.text.sizes import format_size

KIND = "disk_filler"
DATABASE = "its database"
"""Stands for a path that has grown."""
STOPS_FILE = "disk-stops.json"
REMEMBERED_SECONDS = 86_400.0
"""Time for which a stop makes the next one last longer."""


class _Stop(msgspec.Struct, frozen=True):
    """The last time that ood stopped an app.

    :ivar at: a Unix time.
    :ivar count: the number of recent stops, including this one.
    :ivar lasts: whether it is still up to ood to start the app.
    """

    disk: str
    grown: tuple[str, ...]
    at: float
    count: int
    lasts: bool = True


class _Record(msgspec.Struct, frozen=True):
    apps: dict[str, _Stop] = {}


class DiskStops:
    """The apps that ood has stopped. Whoever starts or stops one takes that decision over.

    :param notice: writes to an app's log.
    """

    log = Logger()

    def __init__(
        self, file: Path, store: IStore, lifecycle: AppLifecycle, notice: Callable[[str, str], None]
    ) -> None:
        self._store, self._lifecycle, self._notice = store, lifecycle, notice
        self._file = RecordFile(file, _Record)
        self._changing: set[str] = set()
        lifecycle.on_stop = self._release
        store.subscribe(self._follow)

    def report(self, app: str, text: str) -> None:
        self.log.warn("{app}: {text}", app=app, text=text)
        self._notice(app, text)

    async def stop(self, app: str, disk: str, grown: Sequence[str]) -> None:
        """Have an app's workers end, without waiting for them."""
        settings, last = self._store.document.apps.get(app), self._file.record.apps.get(app)
        if settings is None or not settings.running or app in self._changing:
            return
        self._put(app, _Stop(disk, tuple(grown), _now(), last.count + 1 if last else 1))
        self.report(app, f"stopping the app, because it is filling the disk {disk}")
        self._changing.add(app)
        try:
            await self._lifecycle.begin_stop(app)
        finally:
            self._changing.discard(app)

    def review(self, rooms: Mapping[str, tuple[Room, ...]], background: Background) -> None:
        """Start the apps whose disks have room again, and save what couldn't be saved."""
        self._follow(self._store.document)
        for app, stop in self._lasting():
            seconds = abs(_now() - stop.at) * monitoring_speed()  # the clock may have been set back
            is_due = may_restart(rooms.get(stop.disk, ()), stop.count, seconds)
            if is_due and app not in self._changing:
                self._changing.add(app)
                background.run(f"starting {app}", self._start(app, stop))

    async def _start(self, app: str, stop: _Stop) -> None:
        self._put(app, replace(stop, at=_now()))  # a failure is retried after the same time
        self.report(app, f"starting the app again, because the disk {stop.disk} has room")
        try:
            with log_on_error(f"can't start {app}"):
                await self._lifecycle.start_single(app, lambda: app in dict(self._lasting()))
        finally:
            self._changing.discard(app)
            self._follow(self._store.document)

    def troubles(self, rooms: Mapping[str, tuple[Room, ...]]) -> Iterator[Trouble]:
        for app, stop in self._lasting():
            cause = (
                f"ood has stopped {app}, because it was filling the disk {stop.disk}, which other "
                f"apps need. It starts again {_condition(rooms.get(stop.disk, ()))}."
            )
            where = next((path for path in stop.grown if path != DATABASE), stop.disk)
            text = "enlarge the disk, or delete data that the app doesn't need; to list files"
            yield Trouble(
                kind=KIND,
                subject=app,
                apps=(app,),
                condition=DOWN,
                cause=cause + (f"{GROWN}{join_names(stop.grown)}." if stop.grown else ""),
                remedies=(
                    Remedy(text, f"sudo du -xah {quote(where)} | sort -h | tail -n 20"),
                    Remedy("start it now", actions.start(app)),
                ),
            )

    def _lasting(self) -> list[tuple[str, _Stop]]:
        return [(app, stop) for app, stop in self._file.record.apps.items() if stop.lasts]

    def _put(self, app: str, stop: _Stop) -> None:
        self._file.change(apps={**self._file.record.apps, app: stop})

    def _release(self, app: str) -> None:
        if stop := self._file.record.apps.get(app):
            self._put(app, replace(stop, lasts=False))

    def _follow(self, document: Document) -> None:
        """Follow starts, renames and deletions."""
        kept = {}
        for name, stop in self._file.record.apps.items():
            app = document.former_names().get(name, name)
            if app in document.apps and (stop.lasts or _now() - stop.at < REMEMBERED_SECONDS):
                is_started = document.apps[app].running and app not in self._changing
                kept[app] = replace(stop, lasts=False) if is_started else stop
        self._file.change(apps=kept)


def _now() -> float:
    return wall_time().timestamp()


def _condition(rooms: tuple[Room, ...]) -> str:
    shown: tuple[Callable[[float], str], ...] = format_size, "{:,.0f} inodes".format
    needed = [
        show(room.reserve * ROOM_RESERVES)
        for show, room in zip(shown, rooms, strict=False)
        if room.free < room.reserve * ROOM_RESERVES
    ]
    return f"when {join_names(needed)} are free" if needed else "after a delay"
