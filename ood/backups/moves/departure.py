"""The source's side of a move."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import suppress
from pathlib import Path
from shlex import quote
from types import MappingProxyType

import msgspec

from ood.backups.moves.differences import write_lists
from ood.backups.moves.side import MoveSide
from ood.common.reporting import logged
from ood.errors import ConflictError, NotFoundError
from ood.model.apps.types import PROXY
from ood.model.copies import Gap, KeptCopy, Occasion, rollback_command
from ood.model.data.moves import COPY, HOLD, LEAVE, MoveState, MoveStep
from ood.model.document import App, Document
from ood.model.http.rules import PathRule
from ood.model.http.upstreams import UPSTREAMS
from ood.model.settings.key import fields_where

KEPT = fields_where(App, lambda key: key.forwarded)
"""Settings of a site that remain effective while its requests are forwarded."""


def forwarding(name: str, app: App, upstream: str) -> App:
    """Return the settings of a site that forwards requests to its new machine.

    Address rules stay, since the new machine may take every visitor for this one.
    """
    if not app.is_site:
        # As a part, it would be started again with its site.
        return msgspec.structs.replace(app, running=False, part_of=None)
    implicit = {name, f"{name}.localhost"}
    kept = {
        **{key: getattr(app, key) for key in KEPT},
        "domains": tuple(host for host in app.hosts(name) if host not in implicit),
        "allow": app.allow,
        "deny": app.deny,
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
        for route in app.routes.values():
            if moving in (name, route.app):
                yield f"{name} sends requests to {route.app}"
    for name, app in document.apps.items():
        if moving in (name, app.part_of) and document.inherits_guards(name):
            yield f"the access rules of {app.part_of} also apply to its component {name}"


class Departure(MoveSide):
    """Copies a site, and transfers it."""

    _first: KeptCopy | None = None
    _last: KeptCopy | None = None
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
                "move both with a backup: run ood backup here, then ood restore --from on the "
                "destination server",
            )
        await self._check_data_is_its_own()

    async def _check_data_is_its_own(self) -> None:
        """:raises ConflictError: another app would go on writing to data that has moved."""
        self._shared = await self.context.data.cohabitants(self.name)
        for other, what in self._shared.items():
            app = self.context.store.document.app(other)
            if app.running and app.is_program:
                raise ConflictError(
                    f"{other} shares {what} with {self.name}; after the move, neither would see "
                    "what the other writes",
                    f"move both with a backup, or stop that app first: ood stop {quote(other)}",
                )

    async def _copy(self, _: MoveStep) -> MoveState:
        self.progress(f"copying {self.name} while it runs")
        self._first = await self.context.copies.keep(self.name, self._occasion())
        return self._state(self._first)

    async def _hold(self, _: MoveStep) -> MoveState:
        if self._first is None:
            raise ConflictError(f"{self.name} hasn't been copied yet")
        await self._check_data_is_its_own()
        self.progress("copying the rest; visitors wait")
        self._app = self.context.store.document.app(self.name)
        self._last = await self.context.copies.hold(self.name, self._occasion())
        self._held = True
        self.directory.mkdir(mode=0o700, parents=True, exist_ok=True)
        first, last = self._path(self._first), self._path(self._last)
        await self.context.in_thread(write_lists, first, last, self.directory)
        return msgspec.structs.replace(self._state(self._last), lists=str(self.directory))

    async def _leave(self, step: MoveStep) -> MoveState:
        if not self._held or self._last is None or self._first is None:
            raise ConflictError(f"{self.name} hasn't been paused yet")
        app = forwarding(self.name, self._app, step.upstream)
        self._held = False
        await self.context.copies.release(self.name, app)
        # From here on nothing may fail: otherwise the other machine would remove the site.
        self.file.change(state=LEAVE, upstreams=tuple(one.address for one in app.upstreams))
        await self._forget(self._first)
        return self.complete(self._state(self._last))

    async def undo(self) -> None:
        """Resume the site on this machine."""
        if self._held:
            self.progress(f"resuming {self.name} on this server")
            await self.context.copies.release(self.name, None)
        for copy in filter(None, (self._first, self._last)):
            await self._forget(copy)

    async def _forget(self, copy: KeptCopy) -> None:
        """Remove a snapshot; any leftovers are removed along with the next one."""
        failure = f"can't remove the snapshot {copy.name} of {self.name}"
        with logged(failure, OSError), suppress(NotFoundError):
            await self.context.copies.forget(self.name, copy.name)

    def _occasion(self) -> Occasion:
        return self.context.data.occasion("the move", apps=(self.name,))

    def _path(self, copy: KeptCopy) -> Path:
        return self.context.copied / self.name / copy.name

    def _left_behind(self) -> Iterator[Gap]:
        for other, what in self._shared.items():
            yield Gap(
                app=self.name,
                text=f"{other}, which shared {what} with the app and still uses the old one",
                hint="that app won't see data written on the destination server",
            )

    def _state(self, copy: KeptCopy) -> MoveState:
        return MoveState(
            directory=str(self._path(copy)),
            size=copy.size,
            release=copy.release,
            outside=copy.outside,
            gaps=(*copy.gaps, *self._left_behind()),
            undo=rollback_command(self.name, copy.name),
        )
