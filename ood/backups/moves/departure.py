"""The source's side of a move."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from shlex import quote
from types import MappingProxyType

import msgspec

from ood.backups.moves.differences import write_transfer_lists
from ood.backups.moves.side import MoveSide
from ood.common.reporting import log_on_error
from ood.errors import ConflictError, NotFoundError, Remedy
from ood.model.apps.types import PROXY
from ood.model.data.moves import COPY, HOLD, LEAVE, MoveState, MoveStep
from ood.model.data.snapshots import DataGap, Snapshot, SnapshotOccasion, rollback_command
from ood.model.document import App, Document
from ood.model.http.rules import PathRule
from ood.model.http.upstreams import UPSTREAMS
from ood.model.settings.key import fields_where

KEPT = fields_where(App, lambda key: key.forwarded or (key.by_address and key.hides_content))
"""Settings of an app that remain effective while its requests are forwarded."""


def forwarding_settings(name: str, app: App, upstream: str) -> App:
    """Return the settings that turn a moved app into a proxy to its new server, ``upstream``.

    IP access rules are kept, because the new server may see only this server's address. An app that
    serves no HTTP is just stopped.
    """
    if not app.serves_http:
        # As a component, it would be started again with its app.
        return msgspec.structs.replace(app, running=False, part_of=None)
    implicit = {name, f"{name}.localhost"}
    kept = {
        **{key: getattr(app, key) for key in KEPT},
        "domains": tuple(host for host in app.hosts(name) if host not in implicit),
        "rules": {
            path: PathRule(allow=rule.allow, deny=rule.deny)
            for path, rule in app.rules.items()
            if rule.allow is not None or rule.deny is not None
        },
    }
    return App(type=PROXY, upstreams=UPSTREAMS.parse(upstream), running=app.running, **kept)


def _ties(document: Document, moving: str) -> Iterator[str]:
    """Describe why an app has to stay on the same machine as another."""
    for name, app in document.apps.items():
        for target in app.request_targets:
            if moving in (name, target) and name != target:
                yield f"{name} sends requests to {target}"
    for name, app in document.apps.items():
        if moving in (name, app.part_of) and document.inherits_access_rules(name):
            yield f"the access rules of {app.part_of} also apply to its component {name}"


class MoveSource(MoveSide):
    """The sending side of an app's move between servers: takes snapshots and hands over."""

    _first: Snapshot | None = None
    _last: Snapshot | None = None
    _app = App()
    _held = False
    _shared: Mapping[str, str] = MappingProxyType({})

    @property
    def steps(self) -> Mapping[str, Callable[[MoveStep], Awaitable[MoveState]]]:
        return {COPY: self._copy, HOLD: self._hold, LEAVE: self._leave}

    async def begin(self) -> None:
        app = self.context.store.document.app(self.name)
        if app.type == PROXY:
            where = ", ".join(one.address for one in app.upstreams)
            raise ConflictError(
                f"{self.name} is not on this server, which only forwards its visitors to {where}",
                "run the command there",
            )
        for tie in _ties(self.context.store.document, self.name):
            raise ConflictError(
                f"{tie}, so they can't be moved separately",
                (
                    Remedy("move both with a backup; first, on this server", "ood backup"),
                    Remedy("then, on the destination server", "ood restore --from REPOSITORY"),
                ),
            )
        await self._check_data_is_its_own()

    async def _check_data_is_its_own(self) -> None:
        """Check that no other running app shares this app's data.

        :raises ConflictError: another app would go on writing to data that has moved.
        """
        self._shared = await self.context.data.apps_sharing_data(self.name)
        for other, what in self._shared.items():
            app = self.context.store.document.app(other)
            if app.running and app.is_program:
                raise ConflictError(
                    f"{other} shares {what} with {self.name}; after the move, neither would see "
                    "what the other writes",
                    Remedy(
                        "move both with a backup, or stop that app first",
                        f"ood stop {quote(other)}",
                    ),
                )

    async def _copy(self, _: MoveStep) -> MoveState:
        self.progress(f"copying {self.name} while it runs")
        self._first = await self.context.snapshots.take(self.name, self._occasion())
        return self._state(self._first)

    async def _hold(self, _: MoveStep) -> MoveState:
        if self._first is None:
            raise ConflictError(f"{self.name} hasn't been copied yet")
        await self._check_data_is_its_own()
        self.progress("copying the rest; visitors wait")
        self._app = self.context.store.document.app(self.name)
        self._last = await self.context.snapshots.hold(self.name, self._occasion())
        self._held = True
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        first, last = self._path(self._first), self._path(self._last)
        await self.context.in_thread(write_transfer_lists, first, last, self.directory)
        return msgspec.structs.replace(self._state(self._last), lists=str(self.directory))

    async def _leave(self, step: MoveStep) -> MoveState:
        if not self._held or self._last is None or self._first is None:
            raise ConflictError(f"{self.name} hasn't been paused yet")
        app = forwarding_settings(self.name, self._app, step.upstream)
        # Record it first: a move back replaces only the forwarding that is on record.
        self.file.change(state=LEAVE, upstreams=tuple(one.address for one in app.upstreams))
        self._held = False
        await self.context.snapshots.release(self.name, app)
        # From here on nothing may fail: otherwise the other machine would remove the app.
        await self._forget(self._first)
        return self.complete(self._state(self._last))

    async def undo(self) -> None:
        """Resume the app on this machine."""
        if self._held:
            self.progress(f"resuming {self.name} on this server")
            await self.context.snapshots.release(self.name, None)
        for snapshot in filter(None, (self._first, self._last)):
            await self._forget(snapshot)

    async def _forget(self, snapshot: Snapshot) -> None:
        """Remove a snapshot; any leftovers are removed along with the next one."""
        failure = f"can't remove the snapshot {snapshot.name} of {self.name}"
        with log_on_error(failure, OSError), suppress(NotFoundError):
            await self.context.snapshots.forget(self.name, snapshot.name)

    def _occasion(self) -> SnapshotOccasion:
        return self.context.data.occasion("the move", apps=(self.name,))

    def _path(self, snapshot: Snapshot) -> Path:
        return self.context.snapshot_directory / self.name / snapshot.name

    def _left_behind(self) -> Iterator[DataGap]:
        for other, what in self._shared.items():
            yield DataGap(
                app=self.name,
                text=f"{other}, which shared {what} with the app and still uses the old one",
                hint="that app won't see data written on the destination server",
            )

    def _state(self, snapshot: Snapshot) -> MoveState:
        return MoveState(
            directory=str(self._path(snapshot)),
            size=snapshot.size,
            release=snapshot.release,
            outside=snapshot.outside,
            gaps=(*snapshot.gaps, *self._left_behind()),
            undo=rollback_command(self.name, snapshot.name),
        )
