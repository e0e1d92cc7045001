"""Queues the work on previews: one step at a time for each app."""

from __future__ import annotations

from typing import Protocol

from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater

from ood.common.background import BackgroundService
from ood.interfaces import IStore
from ood.model.deployment.previews import BranchEvent
from ood.model.document import App, Document

QUEUED_MAX = 100
"""Branches of one app that may wait: as many as can have a preview."""
SWEEP_SECONDS = 600.0
"""Interval between checks of the previews' age and size."""


class PreviewHandler(Protocol):
    """Carries out queued work on branch previews: pushes, deletions and periodic checks."""

    async def handle(self, name: str, event: BranchEvent, *, here: bool) -> None:
        """Deploy or remove a branch's preview; with ``here``, on no other machine."""

    async def sweep(self, name: str) -> None:
        """Apply an app's limits and password to its previews."""


class PreviewQueue(BackgroundService):
    """Queues branch events and periodic checks of previews, one at a time for each app."""

    def __init__(self, store: IStore, clock: IReactorTime, work: PreviewHandler) -> None:
        super().__init__()
        self._store, self._clock, self._work = store, clock, work
        self._waiting: dict[str, dict[str, tuple[BranchEvent, bool]]] = {}  # by app and branch
        self._unswept: set[str] = set()
        self._owners: dict[str, App | None] = {}

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._store.subscribe(self._sweep_changed))
        self._background.run("checking previews", self._sweep_regularly())

    def add(self, name: str, event: BranchEvent, *, here: bool = False) -> bool:
        """Queue an event in place of its branch's previous one; False if there is no room."""
        if not self.running:
            return False
        waiting = self._queue_of(name)
        if event.branch not in waiting and len(waiting) >= QUEUED_MAX:
            return False
        waiting[event.branch] = event, here
        return True

    def _queue_of(self, name: str) -> dict[str, tuple[BranchEvent, bool]]:
        if name not in self._waiting:
            self._waiting[name] = {}
            self._background.run(f"updating the previews of {name}", self._drain(name))
        return self._waiting[name]

    async def _drain(self, name: str) -> None:
        waiting = self._waiting[name]
        try:
            await deferLater(self._clock, 0)  # the caller fills the queue first
            while self.running and (waiting or name in self._unswept):
                if name in self._unswept:
                    self._unswept.remove(name)
                    await self._work.sweep(name)
                if waiting:
                    event, here = waiting.pop(next(iter(waiting)))
                    await self._work.handle(name, event, here=here)
        finally:
            del self._waiting[name]

    def _sweep_changed(self, document: Document) -> None:
        apps, before = document.apps, self._owners
        self._owners = {
            app.preview_of: apps.get(app.preview_of) for app in apps.values() if app.preview_of
        }
        for name, app in self._owners.items():
            if name not in before or app != before[name]:
                self._unswept.add(name)
                self._queue_of(name)

    async def _sweep_regularly(self) -> None:
        while True:
            self._owners = {}
            self._sweep_changed(self._store.document)
            await deferLater(self._clock, SWEEP_SECONDS)
