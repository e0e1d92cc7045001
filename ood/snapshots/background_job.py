"""Work on a snapshot that continues in the background."""

from __future__ import annotations

from collections.abc import Coroutine
from typing import Any

from twisted.internet.defer import Deferred

from ood.common.background import run_shielded
from ood.model.data.snapshots import DataGap
from ood.snapshots.interruption import Interruption
from ood.snapshots.saved_app import SavedAppDirectory


class SnapshotJob:
    """A file copy or database dump for a snapshot, running in the background.

    :ivar saved: the snapshot directory that the job writes.
    :ivar placeholder: the missing-data warning that the snapshot carries until the job succeeds.
    :ivar is_ready: whether the command that started the job can proceed without waiting for it.
    """

    def __init__(self, saved: SavedAppDirectory, placeholder: DataGap | None = None) -> None:
        self.placeholder = placeholder
        self.saved = saved
        self.interrupt = Interruption()
        self.is_ready = False
        self._has_ended = False
        self._error: Exception | None = None
        self._waiting: list[Deferred[None]] = []

    async def run(self, work: Coroutine[Any, Any, None]) -> None:
        """Do the work, which only ``interrupt`` cuts short: a thread can't be cancelled."""
        try:
            await run_shielded(work)
        except Exception as error:
            self._error = error
            raise
        finally:
            self.end()

    def set_ready(self) -> None:
        self.is_ready = True
        self._wake()

    def end(self) -> None:
        self._has_ended = True
        self._wake()

    async def ready(self) -> None:
        """Wait until it is ready, or has ended; raise its error if it has failed before."""
        while not (self.is_ready or self._has_ended):
            await self._change()
        if self._error is not None and not self.is_ready:
            raise self._error

    async def ended(self) -> None:
        while not self._has_ended:
            await self._change()

    async def stop(self) -> None:
        self.interrupt.set()
        await run_shielded(self.ended())

    def _change(self) -> Deferred[None]:
        self._waiting.append(Deferred())
        return self._waiting[-1]

    def _wake(self) -> None:
        waiting, self._waiting = self._waiting, []
        for waiter in waiting:
            waiter.callback(None)
