"""An in-memory fake of apps' data and users, for tests of higher layers."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext

from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from ood.interfaces import IAppData
from ood.model.data.persistent_files import DroppedFiles, WrittenPaths
from ood.model.deployment.release import Release
from ood.model.document import App

OLD_USER = 1234
"""Previous owner of an app's files."""


@implementer(IAppData)
class MemoryAppData:
    """A fake manager of apps' users and persistent files, which only records its calls.

    :ivar users: the created users, by app.
    :ivar owners: by app, the user that owns its files.
    :ivar wrote: the files that every app is reported to have written.
    :ivar shared: the paths of persistent files, by release.
    """

    def __init__(self) -> None:
        self.users: dict[str, str] = {}
        self.owners: dict[str, str | None] = {}
        self.wrote = WrittenPaths()
        self.shared: dict[str, tuple[str, ...]] = {}

    def sharing_inventory(self, name: str) -> AbstractContextManager[None]:
        return nullcontext()

    def make_user(self, name: str, user: str | None = None) -> Deferred[str]:
        return succeed(self.users.setdefault(name, user or f"ood-{name.partition('.')[0]}"))

    def remove_user(self, name: str, user: str) -> Deferred[None]:
        if self.users.get(name) == user:
            del self.users[name]
        return succeed(None)

    def settle(self, name: str, app: App) -> Deferred[None]:
        """Record the owner."""
        self.owners[name] = app.user
        return succeed(None)

    def has_other_owner(self, name: str, app: App) -> bool:
        """Return False: no worker needs files here."""
        return False

    async def lend(self, name: str, app: App) -> int | None:
        """Record the owner."""
        before, self.owners[name] = self.owners.get(name), app.user
        return None if before == app.user else OLD_USER

    async def take_back(self, name: str, user: int) -> None:
        """Record the owner."""
        self.owners[name] = str(user)

    async def seal(self, name: str, app: App) -> bool:
        """Do nothing: there are no files."""
        return False

    def prepare(self, name: str, app: App) -> Deferred[None]:
        """Do nothing: there are no directories."""
        return succeed(None)

    def written(self, name: str, app: App) -> Deferred[WrittenPaths]:
        """Fire with :attr:`wrote`, which the test sets."""
        return succeed(WrittenPaths() if app.release is None else self.wrote)

    async def prepare_build(self, name: str, app: App, following: App, release: Release) -> None:
        """Do nothing: there are no files."""

    def dropped(
        self, name: str, app: App, following: App, release: Release | None, *, is_built: bool
    ) -> Deferred[Sequence[DroppedFiles]]:
        return succeed(())

    def dropped_after_start(
        self, name: str, app: App, following: App
    ) -> Deferred[Sequence[DroppedFiles]]:
        return succeed(())

    async def carry_once(self, name: str, app: App, following: App, keys: Sequence[str]) -> None:
        """Do nothing: there are no files."""

    async def forget_found(self, name: str, app: App, keys: Sequence[str]) -> None:
        """Do nothing: there are no files."""

    async def give_up(self, name: str, app: App, keys: Sequence[str]) -> None:
        """Do nothing: there are no files."""

    def adopt(
        self, name: str, app: App, following: App, release: Release | None
    ) -> Deferred[Sequence[str]]:
        return succeed(())

    async def copy_to_own_directory(self, name: str, app: App) -> None:
        """Do nothing: there are no files."""

    def share(self, name: str, app: App, before: App | None) -> Deferred[None]:
        self.shared[str(app.release)] = app.shared
        return succeed(None)

    async def link_shared(self, name: str, app: App) -> None:
        """Do nothing: there is no data directory."""

    async def share_again(self, name: str, app: App, before: App) -> None:
        """Do nothing: workers write nothing here."""

    async def catch_up(self, name: str, app: App) -> None:
        """Do nothing: workers write nothing here."""

    def attached(
        self, name: str, app: App, before: App, release: str, directory: str
    ) -> AbstractAsyncContextManager[None]:
        """Do nothing: there are no files."""
        return nullcontext()

    def gather(self, name: str, app: App, before: App | None = None) -> Deferred[Sequence[str]]:
        """Fire with no notes: workers write nothing here."""
        return succeed(())

    def ungathered(self, name: str) -> Sequence[str]:
        return ()
