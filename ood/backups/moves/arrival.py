"""The destination's side of a move."""

from __future__ import annotations

import os
import shutil
from collections.abc import Awaitable, Callable, Mapping
from pathlib import Path
from shlex import quote

from msgspec.structs import replace

from ood.backups.context import StepReporter
from ood.backups.errors import BackupSpaceError
from ood.backups.moves.differences import link_unchanged_files
from ood.backups.moves.side import MoveContext, MoveRecord, MoveSide
from ood.common.atomic import unreserved_bytes
from ood.common.clock import PeriodicCall
from ood.common.recordfile import RecordFile
from ood.errors import ConflictError, LossyRemedy, UnavailableError
from ood.model.apps.types import JOB, PROXY
from ood.model.data.moves import (
    ALIVE,
    ALIVE_SECONDS,
    CHECK,
    EXPECT,
    FIRST,
    KEEP,
    LAST,
    LEAVE,
    LOAD,
    RECEIVE,
    MoveState,
    MoveStep,
)
from ood.model.document import App

SILENT_SECONDS = 6 * ALIVE_SECONDS
"""Time without contact after which the command that controls the move is considered dead."""
SPACE_FACTOR = 2
"""Temporary copies of an app's files: as received, and in their final place."""


class MoveDestination(MoveSide):
    """The receiving side of an app's move between servers: loads the app and starts it."""

    def __init__(self, name: str, context: MoveContext, progress: StepReporter) -> None:
        super().__init__(name, context, progress)
        self._last_contact = context.clock.seconds()
        self._watchdog = PeriodicCall(context.clock, ALIVE_SECONDS, self._check_contact)

    @property
    def steps(self) -> Mapping[str, Callable[[MoveStep], Awaitable[MoveState]]]:
        return {
            RECEIVE: self._receive,
            CHECK: self._check,
            LOAD: self._load,
            EXPECT: self._expect,
            KEEP: self._keep,
        }

    async def begin(self) -> None:
        self._check_name_is_free()
        shutil.rmtree(self.directory, ignore_errors=True)
        for directory in (FIRST, LAST):
            (self.directory / directory).mkdir(mode=0o700, parents=True)
        kept = self.context.data.has_traces(self.name) or self.context.snapshots.list_snapshots(
            self.name
        )
        self._record(state=RECEIVE, kept=bool(kept), occasion="")
        self._watchdog.start()

    def _check_name_is_free(self) -> None:
        present = self.context.store.document.apps.get(self.name)
        if present is not None and not _is_forwarding_stub(present, self.file.record):
            raise ConflictError(
                f"the app {self.name} already exists on the destination server",
                LossyRemedy(
                    "to replace it, delete it there with all its data",
                    f"ood delete {quote(self.name)} --purge",
                ),
            )

    def _record(self, **values: object) -> None:
        """Change the record, on which the next ood relies if this one is killed."""
        self.file.change(**values)
        if self.context.record(self.name).record != self.file.record:
            raise UnavailableError("the destination server can't write to its disk")

    def _check_contact(self) -> None:
        if (
            self.context.clock.seconds() - self._last_contact > SILENT_SECONDS
            and not self.ended.called
        ):
            self.ended.errback(UnavailableError("the source server stopped responding"))

    async def take(self, step: MoveStep) -> MoveState:
        self._last_contact = self.context.clock.seconds()
        return MoveState() if step.step == ALIVE else await super().take(step)

    async def _receive(self, step: MoveStep) -> MoveState:
        check_space(self.name, step.size, self.directory)
        http, https = self.context.ports()
        return MoveState(directory=str(self.directory), http_port=http, https_port=https)

    async def _check(self, _: MoveStep) -> MoveState:
        self.progress("testing the snapshot on the destination server")
        await self.context.data.rehearse(self.name, self.directory / FIRST)
        await self.context.in_thread(os.sync)  # now, not while visitors wait
        return MoveState()

    async def _load(self, _: MoveStep) -> MoveState:
        self.progress(f"starting {self.name} on the destination server; visitors wait")
        last = self.directory / LAST
        await self.context.in_thread(link_unchanged_files, self.directory / FIRST, last)
        self._check_name_is_free()
        occasion = self.context.data.occasion("the move", apps=(self.name,))
        self._record(occasion=occasion.name)
        loaded = await self.context.data.load(
            self.name, last, spent=True, occasion=occasion, moving=True
        )
        notes = (*loaded.notes, *await self._detach_from_parent())
        if loaded.undo:
            notes += (
                f"the earlier data of {self.name} was replaced; to restore it: {loaded.undo}",
            )
        app = self.context.store.document.app(self.name)
        if app.running and app.type != JOB:  # a job that starts now would run twice
            await self.context.start(self.name)
        return MoveState(notes=notes, gaps=loaded.gaps)

    async def _detach_from_parent(self) -> tuple[str, ...]:
        """Detach a component from an app that stays behind, without which it would be closed.

        Only components of apps without access rules can move.
        """
        store, name = self.context.store, self.name
        app = store.document.app(name)
        if not app.serves_http or not app.part_of or app.part_of in store.document.apps:
            return ()
        await store.update(lambda now: now.with_app(name, replace(now.app(name), part_of=None)))
        return (f"{name} is no longer a component of {app.part_of}, which is not on that server",)

    async def _expect(self, _: MoveStep) -> MoveState:
        self._record(state=EXPECT)
        return MoveState()

    async def _keep(self, _: MoveStep) -> MoveState:
        self.file.forget()
        return self.complete(MoveState())

    def abandon(self) -> None:
        """Start undoing the move, because the app has certainly stayed on the other machine."""
        self.file.change(state=RECEIVE)
        super().abandon()

    async def undo(self) -> None:
        if self.file.record.state == EXPECT:
            self.log.warn(
                "keeping {name}: the source server may have completed the move", name=self.name
            )
            return
        await undo_arrival(self.name, self.context, self.file)

    async def _end(self) -> None:
        self._watchdog.stop()
        await super()._end()


def check_space(name: str, size: int, directory: Path) -> None:
    """Check that there is room to receive and load a snapshot of ``size`` bytes."""
    free = unreserved_bytes(os.statvfs(directory))
    if free < SPACE_FACTOR * size:
        raise BackupSpaceError(
            f"the destination server has too little disk space: {name} temporarily needs "
            f"{SPACE_FACTOR * size >> 20} MB, and {int(free) >> 20} MB are free",
            "free some space there",
        )


def _is_forwarding_stub(present: App, record: MoveRecord) -> bool:
    """Whether an app is just the forwarding stub left by an earlier move of the app."""
    upstreams = tuple(upstream.address for upstream in present.upstreams)
    return present.type == PROXY and bool(upstreams) and upstreams == record.upstreams


async def undo_arrival(name: str, context: MoveContext, file: RecordFile[MoveRecord]) -> None:
    """Roll back an unfinished move of an app to this machine.

    The received data is removed, but data left by an earlier app with this name is kept.

    :param file: the stored state of the move.
    """
    await context.data.settled(name)
    if file.record.occasion:
        await context.data.unload(name, file.record.occasion)
    if not file.record.kept and name not in context.store.document.apps:
        await context.data.discard(name)
    if file.record.upstreams:
        file.change(state=LEAVE, occasion="")
    else:
        file.forget()
