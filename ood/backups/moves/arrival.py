"""The destination's side of a move."""

from __future__ import annotations

import os
import shutil
from collections.abc import Awaitable, Callable, Mapping
from shlex import quote

import msgspec
from twisted.logger import Logger

from ood.backups.context import Progress
from ood.backups.errors import NoRoomError
from ood.backups.moves.differences import complete
from ood.backups.moves.side import MoveContext, MoveRecord, MoveSide
from ood.common.atomic import room_bytes
from ood.common.clock import Periodic
from ood.errors import ConflictError, UnavailableError
from ood.model.apptypes import JOB, PROXY
from ood.model.document import App, to_plain
from ood.model.moves import (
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
from ood.model.schema.checks import parse_document

SILENT_SECONDS = 6 * ALIVE_SECONDS
"""Time without contact after which the command that controls the move is considered dead."""
COPIES = 2
"""Temporary copies of a site's files: as received, and in their final place."""


class Arrival(MoveSide):
    """Receives a site, and runs it."""

    log = Logger()

    def __init__(self, name: str, context: MoveContext, progress: Progress) -> None:
        super().__init__(name, context, progress)
        self._before = self.file.record
        self._last_contact = context.clock.seconds()
        self._watchdog = Periodic(context.clock, ALIVE_SECONDS, self._check_contact)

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
        present = self.context.store.document.apps.get(self.name)
        if present is not None and not _is_forwarding_stub(present, self._before):
            raise ConflictError(
                f"the app {self.name} already exists on that machine",
                f"to replace it, delete it there: ood delete {quote(self.name)} --purge",
            )
        shutil.rmtree(self.directory, ignore_errors=True)
        for directory in (FIRST, LAST):
            (self.directory / directory).mkdir(mode=0o700, parents=True)
        before = None if present is None else to_plain(present)
        kept = self.context.data.has_traces(self.name)
        self.file.change(state=RECEIVE, before=before, kept=kept, upstreams=())
        self._watchdog.start()

    def _check_contact(self) -> None:
        if (
            self.context.clock.seconds() - self._last_contact > SILENT_SECONDS
            and not self.ended.called
        ):
            self.ended.errback(UnavailableError("the other machine doesn't respond any more"))

    async def take(self, step: MoveStep) -> MoveState:
        self._last_contact = self.context.clock.seconds()
        return MoveState() if step.step == ALIVE else await super().take(step)

    async def _receive(self, step: MoveStep) -> MoveState:
        free = room_bytes(os.statvfs(self.directory))
        if free < COPIES * step.size:
            raise NoRoomError(
                f"the other machine has too little disk space: {self.name} temporarily needs "
                f"{COPIES * step.size >> 20} MB, and {int(free) >> 20} MB are free",
                "free some space there",
            )
        http, https = self.context.ports()
        return MoveState(directory=str(self.directory), http_port=http, https_port=https)

    async def _check(self, _: MoveStep) -> MoveState:
        self.progress("testing the copy there")
        await self.context.data.rehearse(self.name, self.directory / FIRST)
        await self.context.in_thread(os.sync)  # now, not while visitors wait
        return MoveState()

    async def _load(self, _: MoveStep) -> MoveState:
        self.progress(f"starting {self.name} there; visitors wait")
        last = self.directory / LAST
        await self.context.in_thread(complete, self.directory / FIRST, last)
        await self.context.data.load(self.name, last, spent=True)
        app = self.context.store.document.app(self.name)
        if app.running and app.type != JOB:  # a job that starts now would run twice
            await self.context.start(self.name)
        return MoveState()

    async def _expect(self, _: MoveStep) -> MoveState:
        self.file.change(state=EXPECT)
        if self.context.record(self.name).record.state != EXPECT:
            raise UnavailableError("the other machine can't write to its disk")
        return MoveState()

    async def _keep(self, _: MoveStep) -> MoveState:
        self.file.forget()
        return self.complete(MoveState())

    def abandon(self) -> None:
        """Start undoing the move, because the site has certainly stayed on the other machine."""
        self.file.change(state=RECEIVE)
        super().abandon()

    async def undo(self) -> None:
        if self.file.record.state == EXPECT:
            self.log.warn("{name} stays: the other machine may have left it here", name=self.name)
            return
        await remove(self.name, self.context, self.file.record)
        if self._before.state:
            self.file.change(**msgspec.structs.asdict(self._before))
        else:
            self.file.forget()

    async def _end(self) -> None:
        self._watchdog.stop()
        await super()._end()


def _is_forwarding_stub(present: App, record: MoveRecord) -> bool:
    """Whether an app is just the forwarding stub left by an earlier move of the site."""
    upstreams = tuple(one.address for one in present.upstreams)
    return present.type == PROXY and record.state == LEAVE and upstreams == record.upstreams


async def remove(name: str, context: MoveContext, record: MoveRecord) -> None:
    """Remove a site whose move was not completed."""
    await context.data.settled(name)
    if record.before is not None:
        app = parse_document({"apps": {name: record.before}}).app(name)
        await context.store.update(lambda document: document.with_app(name, app))
    elif record.kept:
        await context.store.update(lambda document: document.without_app(name))
    elif name in context.store.document.apps:
        await context.delete(name)
    else:
        await context.data.discard(name)
