"""Notices new restrictions in the files of apps that run in their own directories."""

from __future__ import annotations

import posixpath
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from twisted.internet.defer import DeferredSemaphore
from twisted.internet.interfaces import IDelayedCall, IReactorFDSet, IReactorTime
from twisted.internet.task import deferLater

from ood.common.background import BackgroundService
from ood.control.dependencies import Dependencies
from ood.control.deploying.directory_reader import DirectoryReader
from ood.errors import OodError
from ood.model.apps.types import STATIC
from ood.model.document import App, Document
from ood.model.http.private_files import may_restrict_paths
from ood.model.project_config import OWN_FILE, PACKAGE_FILE
from ood.procmon.watchedtree import WatchedTree
from ood.system.inotify import SharedInotify

SETTLE_SECONDS = 0.02
"""Delay before a read, so that it covers the other files of the same upload."""
PAUSE_SECONDS = 60.0
"""Pause between rounds of all directories. These find what inotify can't, as on NFS."""
WORK_SHARE = 0.01
"""Share of the time that a round, or the changes of a site's ordinary files, may take."""
READS_MAX = 2
"""Sites that are read at once, each by a process: a large one must not delay all others."""

_SETTINGS_FILES = (OWN_FILE, PACKAGE_FILE)
_UNSERVED = frozenset({".git", "node_modules"})


class _WatchedApp:
    """Schedules a read whenever an app's files change, one at a time.

    :param read: starts a read, which ends with :meth:`finished`.
    """

    def __init__(
        self, inotify: SharedInotify, clock: IReactorTime, app: App, read: Callable[[], None]
    ) -> None:
        self.roots, self._clock, self._read = _roots(app), clock, read
        self._timer: IDelayedCall | None = None
        self._is_reading = False
        self._rest_until = 0.0
        self._is_changed = self._is_urgent = False
        self._tree = WatchedTree(
            inotify.subscribe,
            clock,
            app.cwd,
            roots=self.roots[1:],
            is_ignored=lambda path, _: posixpath.basename(path) in _UNSERVED,
            changed=self._changed,
            on_problem=lambda _: None,  # the rounds cover it
        )
        self._tree.start()
        self._changed(OWN_FILE)  # it may have changed before it was watched

    def stop(self) -> None:
        self._tree.stop()
        self._is_changed = False
        self._schedule()

    def finished(self, seconds: float) -> None:
        self._is_reading = False
        self._rest_until = self._clock.seconds() + seconds / WORK_SHARE
        self._schedule()

    def _changed(self, path: str) -> None:
        is_urgent = self._is_urgent or path in _SETTINGS_FILES or may_restrict_paths(path)
        if (self._is_changed, self._is_urgent) != (True, is_urgent):
            self._is_changed, self._is_urgent = True, is_urgent
            self._schedule()

    def _schedule(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._is_changed and not self._is_reading:
            rest = 0 if self._is_urgent else self._rest_until - self._clock.seconds()
            self._timer = self._clock.callLater(max(rest, SETTLE_SECONDS), self._begin)

    def _begin(self) -> None:
        self._timer, self._is_reading = None, True
        self._is_changed = self._is_urgent = False
        self._read()


def _roots(app: App) -> tuple[str, ...]:
    """Return an app's directory, followed by the paths to watch in it."""
    watched = ("", app.root) if app.type == STATIC else _SETTINGS_FILES
    return (app.cwd, *dict.fromkeys(watched))


class DirectoryWatch(BackgroundService):
    """Has the directories of running apps read when they change, and also in turn."""

    def __init__(self, deps: Dependencies, reader: DirectoryReader, reactor: IReactorFDSet) -> None:
        super().__init__()
        self._store, self._clock, self._reader = deps.store, deps.clock, reader
        self._inotify = SharedInotify(reactor)
        self._watched: dict[str, _WatchedApp] = {}
        self._reads = DeferredSemaphore(READS_MAX)

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._inotify.close, partial(self._converge, Document()))
        self.on_stop(self._store.subscribe(self._converge))
        self._converge(self._store.document)
        self._background.run("reading served directories", self._read_in_turn())

    def _converge(self, document: Document) -> None:
        apps = document.apps.items()
        wanted = {name: app for name, app in apps if app.running and self._reader.is_here(app)}
        for name, watched in [*self._watched.items()]:
            if name not in wanted or watched.roots != _roots(wanted[name]):
                self._watched.pop(name).stop()
        for name in wanted.keys() - self._watched.keys():
            read = partial(self._begin_read, name)
            self._watched[name] = _WatchedApp(self._inotify, self._clock, wanted[name], read)

    def _begin_read(self, name: str) -> None:
        self._background.run(f"reading the directory of {name}", self._read_changes(name))

    async def _read_changes(self, name: str) -> None:
        watched, seconds = self._watched[name], 0.0
        try:
            seconds = await self._read(name)
        finally:
            watched.finished(seconds)

    async def _read_in_turn(self) -> None:
        while True:
            await deferLater(self._clock, PAUSE_SECONDS)
            for name in [*self._watched]:
                if name in self._watched and (seconds := await self._read(name)):
                    await deferLater(self._clock, seconds / WORK_SHARE)

    async def _read(self, name: str) -> float:
        """Apply an app's new restrictions; return how long its files took to read."""
        with suppress(OodError):  # it was deleted, or its status shows a missing directory
            await self._reader.add_rules(name)
            if self._store.document.app(name).type == STATIC:
                async with self._reads:
                    began = self._clock.seconds()
                    await self._reader.add_withheld(name)
                    return self._clock.seconds() - began
        return 0.0
