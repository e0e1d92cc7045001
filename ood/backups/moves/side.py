"""Common steps of a move on both machines."""

from __future__ import annotations

import shutil
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from contextlib import nullcontext
from dataclasses import dataclass
from pathlib import Path

import msgspec
from twisted.internet.defer import Deferred, DeferredLock
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.backups.context import AppLock, StepReporter
from ood.common.background import InThread, run_shielded
from ood.common.recordfile import RecordFile
from ood.errors import ConflictError, Fault, InvalidError, OodError, UnavailableError
from ood.interfaces import IStore
from ood.interfaces.data import IAppArchives, IAppSnapshots
from ood.model.data.moves import ABANDON, MoveState, MoveStep


class MoveRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The state of an app's move between servers, stored for recovery after a crash.

    :ivar state: the last step that matters for recovery: ``receive``, ``expect`` or ``leave``.
    :ivar occasion: the name by which loading the app here can be undone; empty before the load.
    :ivar kept: whether a deleted app with this name has left data, which must be kept.
    :ivar upstreams: where requests are forwarded after the move.
    """

    state: str = ""
    occasion: str = ""
    kept: bool = False
    upstreams: tuple[str, ...] = ()


@dataclass(frozen=True)
class MoveContext:
    """The dependencies of either side of an app's move between servers.

    :ivar directory: directory for records, and for data in transit.
    :ivar snapshot_directory: directory with snapshots of apps on this machine.
    :ivar store: holds ood's configuration.
    :ivar data: saves and loads apps' files and databases.
    :ivar ports: returns the ports for HTTP and HTTPS.
    :ivar start: starts an app, and waits until it is online.
    :ivar locked: returns a context manager that excludes deployments of an app.
    """

    clock: IReactorTime
    directory: Path
    snapshot_directory: Path
    store: IStore
    data: IAppArchives
    snapshots: IAppSnapshots
    ports: Callable[[], tuple[int, int]]
    start: Callable[[str], Awaitable[object]]
    in_thread: InThread
    locked: AppLock = nullcontext

    def record(self, name: str) -> RecordFile[MoveRecord]:
        return RecordFile(self.directory / f"{name}.json", MoveRecord)


class MoveSide(ABC):
    """Base class for the source and the destination of an app's move between servers.

    The move is undone unless it is completed.

    :ivar directory: data in transit, removed at the end.
    """

    log = Logger()

    def __init__(self, name: str, context: MoveContext, progress: StepReporter) -> None:
        self.name = name
        self.context = context
        self.progress = progress
        self.file = context.record(name)
        self.directory = context.directory / name
        self.ended: Deferred[MoveState] = Deferred()
        self._completed = self._over = False
        self._undone: Deferred[None] = Deferred()
        self._undo_error = ""
        self._lock = DeferredLock()

    @property
    @abstractmethod
    def steps(self) -> Mapping[str, Callable[[MoveStep], Awaitable[MoveState]]]: ...

    @abstractmethod
    async def begin(self) -> None:
        """Check whether the app can be moved; a failure needs no undoing."""

    @abstractmethod
    async def undo(self) -> None:
        """Restore the state before the move."""

    async def run(self) -> MoveState:
        async with self.context.locked(self.name):
            await self.begin()
            self.progress(f"moving {self.name}")
            try:
                return await self.ended
            finally:
                await run_shielded(self._end())

    async def _end(self) -> None:
        await self._lock.acquire()
        try:
            self._over = True
            if not self._completed:
                await self.undo()
        except (OodError, OSError) as error:
            self._undo_error = f"the move of {self.name} can't be undone: {error}"
            self.log.error("{error}", error=self._undo_error)
        finally:
            await self.context.in_thread(shutil.rmtree, self.directory, True)
            self._lock.release()
            self._undone.callback(None)

    async def take(self, step: MoveStep) -> MoveState:
        """Execute the next step.

        :raises OodError: it failed; other steps may follow.
        """
        if step.step == ABANDON:
            self.abandon()
            await self._undone
            if self._undo_error:
                raise UnavailableError(self._undo_error, retry_seconds=0)
            return MoveState()
        work = self.steps.get(step.step)
        if work is None:
            raise InvalidError([Fault("step", "is unknown here", ", ".join(self.steps))])
        async with self._lock:
            if self._over:
                raise ConflictError(f"the move of {self.name} has ended")
            return await work(step)

    def abandon(self) -> None:
        """Start undoing the move, unless it has ended."""
        if not self.ended.called:
            self.ended.errback(ConflictError(f"the move of {self.name} was abandoned"))

    def complete(self, state: MoveState) -> MoveState:
        """End the move; it can't be undone afterwards."""
        self._completed = True
        self.ended.callback(state)
        return state
