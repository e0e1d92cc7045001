"""Copies of a site's data taken before updates, which a rollback can restore."""

from __future__ import annotations

from collections.abc import Callable
from shlex import quote

import msgspec

from ood.errors import ConflictError, NotFoundError, OodError
from ood.interfaces import IStore
from ood.interfaces.data import ISiteCopies
from ood.model.release import KeptCopy


class UpdateCopy:
    """The copy of a site's data taken before one update.

    :param copies: None if no copy is wanted.
    :param note: called with messages for the user.
    """

    def __init__(self, copies: ISiteCopies | None, app: str, note: Callable[[str], None]) -> None:
        self._copies = copies
        self._app = app
        self._note = note
        self._copy_name: str | None = None
        self._migrated = False

    async def keep(self) -> None:
        """Create the copy, once. Failures are only reported: a full disk must not block updates."""
        if self._copies is None or self._copy_name is not None:
            return
        try:
            copy = await self._copies.keep(self._app)
        except OodError as error:
            self._copy_name = ""
            self._note(f"no copy of its data from before the update is kept: {error.message}")
            return
        self._copy_name = copy.name
        if copy.outside:
            self._note(f"these link targets are not in the copy: {', '.join(copy.outside)}")

    async def before_migration(self) -> None:
        """Create the copy before the data changes."""
        await self.keep()
        self._migrated = True

    async def discard(self) -> None:
        """Remove the copy after a failed update, unless the data may have changed."""
        if self._copy_name and self._migrated:
            self._note(
                "the release command may have changed its data; to restore the "
                f"previous data: ood rollback {quote(self._app)} --data"
            )
        elif self._copy_name and self._copies is not None:
            await self._copies.forget(self._app, self._copy_name)


class DataCopies:
    """:param copies: None disables copies."""

    def __init__(self, store: IStore, copies: ISiteCopies | None) -> None:
        self._store = store
        self._copies = copies

    def for_update(self, name: str, note: Callable[[str], None]) -> UpdateCopy:
        is_program = self._store.document.app(name).is_program
        return UpdateCopy(self._copies if is_program else None, name, note)

    def listed(self, name: str) -> list[KeptCopy]:
        """Return a site's copies, newest first, marking the one restored by default."""
        current = self._store.document.app(name).release or ""
        copies = [] if self._copies is None else self._copies.copies(name)
        chosen = next((copy for copy in copies if copy.release <= current), None)
        return [msgspec.structs.replace(copy, previous=copy is chosen) for copy in copies]

    async def take_back(self, name: str, copy: str) -> None:
        """Restore a copy.

        :raises OodError: there is no such copy, or the attempt failed and changed nothing.
        """
        if self._copies is None:
            raise NotFoundError(f"{name} has no copy {copy}")
        app = self._store.document.app(name)
        for other, shared in self._store.document.apps.items():
            if other != name and app.release is None and app.cwd and shared.cwd == app.cwd:
                raise ConflictError(
                    f"{name} shares {app.cwd} with {other}, which would lose its data, too",
                    f"roll back without the data: ood rollback {quote(name)}",
                )
        await self._copies.take_back(name, copy)

    async def purge(self, name: str) -> None:
        """Remove all copies of a site that was deleted."""
        if self._copies is not None:
            await self._copies.purge(name)
