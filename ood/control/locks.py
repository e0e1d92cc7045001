"""Lets one command at a time change an app's releases or data."""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager

from twisted.internet.task import deferLater

from ood.common.waiting import Waiters
from ood.control.dependencies import Dependencies
from ood.control.machines import Machines
from ood.errors import (
    ConflictError,
    InvalidError,
)
from ood.model.conflicts import former_name_fault


class AppLocks:
    """A lock for each app, which deployments, rollbacks, restores and moves hold."""

    def __init__(self, deps: Dependencies, machines: Machines) -> None:
        self._store, self._clock, self._machines = deps.store, deps.clock, machines
        self._busy: set[str] = set()
        self._building: set[str] = set()
        self._tidying: set[str] = set()
        self._unlocked = Waiters()

    @property
    def busy(self) -> bool:
        """Whether a deployment is in progress."""
        return bool(self._busy)

    def is_locked(self, name: str) -> bool:
        return name in self._busy

    def may_interrupt(self, name: str) -> bool:
        """Whether a command may be stopping or replacing an app's workers; a build doesn't."""
        return name in self._busy and name not in self._building

    async def wait_until_unlocked(self, name: str) -> None:
        while self.is_locked(name):
            await self._unlocked.wait()
            await deferLater(self._clock, 0)  # the command that held the lock ends first

    @contextmanager
    def undisturbed(self, names: Sequence[str]) -> Iterator[None]:
        """Mark a block in which the visitors of locked apps should get the current release."""
        # An app in its own directory is stopped for the migration of its first release.
        self._building.update(name for name in names if self._store.document.app(name).deployed)
        try:
            yield
        finally:
            self._building.difference_update(names)

    @asynccontextmanager
    async def locked(self, *names: str) -> AsyncIterator[None]:
        """Lock the releases of apps.

        :raises ConflictError: they are already locked.
        :raises InvalidError: a name's directory is a link to that of another, renamed app.
        """
        for former, owner in self._store.document.former_names().items():
            if former in names and owner not in names:
                raise InvalidError([former_name_fault(former, owner)])
        async with AsyncExitStack() as stack:
            for name in dict.fromkeys(names):
                await stack.enter_async_context(self._locked(name))
            yield

    @asynccontextmanager
    async def housekeeping_lock(self, name: str) -> AsyncIterator[None]:
        """Lock an app like :meth:`locked`, but make other commands wait instead of failing."""
        async with self._locked(name, is_tidying=True):
            yield

    @asynccontextmanager
    async def cache_lock(self, name: str) -> AsyncIterator[None]:
        """Lock only an app's download cache here: commands wait, but the app isn't busy."""
        await self._wait_for_turn(name)
        self._tidying.add(name)
        try:
            yield
        finally:
            self._tidying.discard(name)
            self._unlocked.release()

    async def _wait_for_turn(self, name: str) -> None:
        while name in self._tidying:
            await self._unlocked.wait()
        if name in self._busy:
            hint = "wait until it has finished, or cancel it where it was started"
            raise ConflictError(f"{name} is already being deployed, restored or moved", hint)

    @asynccontextmanager
    async def _locked(self, name: str, *, is_tidying: bool = False) -> AsyncIterator[None]:
        await self._wait_for_turn(name)
        self._busy.add(name)
        if is_tidying:
            self._tidying.add(name)
        try:
            async with self._machines.cluster_lock(name):
                yield
        finally:
            self._busy.discard(name)
            self._tidying.discard(name)
            self._unlocked.release()
