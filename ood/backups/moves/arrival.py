"""The destination's side of a move."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path
from shlex import quote

from msgspec.structs import replace

from ood.backups.core.move_protocol import Effect, Event, Phase
from ood.backups.errors import BackupSpaceError
from ood.backups.moves.differences import link_unchanged_files
from ood.backups.moves.holding import RunSettings, is_live, on_trial
from ood.backups.moves.side import MoveContext, MoveRecord, MoveSide, Steps
from ood.common.atomic import unreserved_bytes
from ood.common.clock import PeriodicCall
from ood.errors import ConflictError, LossyRemedy, UnavailableError
from ood.events.consent import with_nothing_to_lose
from ood.model.apps.types import PROXY
from ood.model.data.moves import (
    ALIVE_SECONDS,
    CHECK,
    EXPECT,
    FIRST,
    LAST,
    LOAD,
    RECEIVE,
    MoveState,
    MoveStep,
)
from ood.model.data.snapshots import MANUAL
from ood.model.document import App

SILENT_SECONDS = 6 * ALIVE_SECONDS
"""Time without contact after which the command that controls the move is considered dead."""
SPACE_FACTOR = 2
"""Temporary copies of an app's files: as received, and in their final place."""


class MoveDestination(MoveSide):
    """The receiving side of an app's move between servers: loads the app and starts it."""

    def __init__(
        self, name: str, context: MoveContext, progress: Callable[[str], None] = lambda _: None
    ) -> None:
        super().__init__(name, context, progress)
        self._is_loaded = False
        self._last_contact = context.clock.seconds()
        self._watchdog = PeriodicCall(context.clock, ALIVE_SECONDS, self._check_contact)

    @property
    def steps(self) -> Steps:
        return {RECEIVE: self._receive, CHECK: self._check, LOAD: self._load, EXPECT: self._expect}

    async def begin(self, move: str) -> None:
        self._check_name_is_free()
        shutil.rmtree(self.directory, ignore_errors=True)
        for directory in (FIRST, LAST):
            (self.directory / directory).mkdir(mode=0o700, parents=True)
        kept = self.context.data.has_traces(self.name) or self.context.snapshots.list_snapshots(
            self.name
        )
        self.start_record(Phase.RECEIVING, move, kept=bool(kept))
        self._watchdog.start()
        self.held.callback(self._watchdog.stop)

    def _check_name_is_free(self) -> None:
        present = self.context.store.document.apps.get(self.name)
        if present is not None and not is_forwarding_stub(present, self.record):
            raise ConflictError(
                f"the app {self.name} already exists on the destination server",
                LossyRemedy(
                    "to replace it, delete it there with all its data",
                    f"ood delete {quote(self.name)} --purge",
                ),
            )

    def _check_contact(self) -> None:
        if (
            self.context.clock.seconds() - self._last_contact > SILENT_SECONDS
            and not self.ended.called
        ):
            self.ended.errback(UnavailableError("the source server stopped responding"))

    def heard_from_command(self) -> None:
        self._last_contact = self.context.clock.seconds()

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
        self.require(Event.LOADED)
        self.progress(f"starting {self.name} on the destination server; visitors wait")
        last = self.directory / LAST
        await self.context.in_thread(link_unchanged_files, self.directory / FIRST, last)
        self._check_name_is_free()
        occasion = self.context.data.occasion("the move", apps=(self.name,))
        app = self.context.data.change_saved_settings(last, on_trial)
        self.change_record(occasion=occasion.name, before=RunSettings.of(app))
        loaded = await self.context.data.load(
            self.name, last, spent=True, occasion=occasion, moving=True
        )
        self.require_consent_to(loaded.gaps)
        notes = (*loaded.notes, *await self._detach_from_parent())
        if loaded.undo:
            notes += (
                f"the earlier data of {self.name} was replaced; to restore it: {loaded.undo}",
            )
        if self.app.running:
            await self.context.start(self.name)
        self._is_loaded = True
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

    async def _expect(self, step: MoveStep) -> MoveState:
        if not self._is_loaded:
            raise ConflictError(f"{self.name} hasn't been loaded yet")
        self.change_record(peer=step.peer)
        await self.handle(Event.LOADED)
        return MoveState()

    async def perform(self, effect: Effect) -> None:
        await {Effect.ADMIT: self.run_app, Effect.DISCARD: self._discard}[effect]()

    async def _discard(self) -> None:
        """Remove the received data, but keep what an earlier app with this name has left."""
        name, data, store = self.name, self.context.data, self.context.store
        await data.settled(name)
        if occasion := self.record.occasion:
            # ood 1.1, whose moves have no ID, admitted visitors as soon as it had loaded an app.
            app = store.document.apps.get(name)
            if app is not None and app.type != PROXY and (is_live(app) or not self.record.id):
                await self._keep_served_copy()
            with with_nothing_to_lose():
                await data.unload(name, occasion)
        if not self.record.kept and name not in store.document.apps:
            await data.discard(name)

    async def _keep_served_copy(self) -> None:
        snapshots, app = self.context.snapshots, self.app
        self.change_record(kept=True, id="")
        await snapshots.suspend(self.name)
        occasion = self.context.data.occasion("undoing the move", kind=MANUAL)
        await snapshots.take(self.name, occasion, app)
        self.log.warn(
            "the snapshot {kept} has the copy of {name}", kept=occasion.name, name=self.name
        )


def check_space(name: str, size: int, directory: Path) -> None:
    """Check that there is room to receive and load a snapshot of ``size`` bytes."""
    free = unreserved_bytes(os.statvfs(directory))
    if free < SPACE_FACTOR * size:
        raise BackupSpaceError(
            f"the destination server has too little disk space: {name} temporarily needs "
            f"{SPACE_FACTOR * size >> 20} MB, and {int(free) >> 20} MB are free",
            "free some space there",
        )


def is_forwarding_stub(present: App, record: MoveRecord) -> bool:
    """Whether an app is just the forwarding stub left by an earlier move of the app."""
    upstreams = tuple(upstream.address for upstream in present.upstreams)
    return present.type == PROXY and bool(upstreams) and upstreams == record.upstreams
