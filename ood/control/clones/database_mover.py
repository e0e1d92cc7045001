"""Moves an app's databases to the server where they belong, as for a clone from an older ood.

The app is paused, its database is copied and compared, and one write switches its login. After a
crash, it resumes with whichever database is on record, and the other one is dropped.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from contextvars import Context
from pathlib import Path
from shlex import quote

from twisted.internet.task import deferLater

from ood.common.background import BackgroundService, run_shielded
from ood.control.clones.cloner import Cloner
from ood.control.clones.unfinished import UnfinishedClones
from ood.databases.service import Databases
from ood.errors import ConflictError, OodError
from ood.model.data.env_references import uses_database
from ood.model.data.persistent_files import UNWATCHED
from ood.model.deployment.release import NO_SNAPSHOT_WANTED, DeployOrder
from ood.model.document import Document
from ood.model.logins import Login
from ood.snapshots.inventory import RELEASE, app_trees
from ood.snapshots.service.app_archives import AppArchives
from ood.system.accounts import find_account
from ood.system.redaction import TEXT_BYTES_MAX
from ood.system.usertree import UserTree

DELAYS_SECONDS = (0.0, 15.0, 60.0, 300.0, 3600.0)
"""Delay before each attempt: the database server may start late, but attempts pause the app."""


class DatabaseMover(BackgroundService):
    """Moves misplaced databases to the right database server: production's or a clone's.

    Clones use separate database servers from production. An app is paused while its database is
    copied, and rebuilt if its build contains the old credentials.

    :param unfinished: the clones to leave alone, because they are incomplete or temporary.
    :param notice: writes to an app's log.
    """

    def __init__(
        self,
        cloner: Cloner,
        databases: Databases,
        archives: AppArchives,
        unfinished: UnfinishedClones,
        notice: Callable[[str, str], None],
    ) -> None:
        super().__init__()
        self._cloner, self._deps, self._deployments = cloner, cloner.deps, cloner.deployments
        self._databases, self._archives, self._unfinished = databases, archives, unfinished
        self._notice = notice
        self._begun: set[str] = set()

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._deps.store.subscribe(self.converge))
        apps = self._deps.store.document.apps
        self._begun = {
            name for name in apps if apps[name].clone_of or self._databases.misplaced(name)
        }
        self._begin(self._begun)  # production's server may have another version now

    def converge(self, document: Document) -> None:
        misplaced = {*filter(self._databases.misplaced, document.apps)}
        new, self._begun = misplaced - self._begun, misplaced
        self._begin(new)

    def _begin(self, names: set[str]) -> None:
        if lasting := sorted(names - self._unfinished.names):
            # It outlives a command, and so its cluster locks and its progress display.
            Context().run(self._background.run, "moving databases", self._move_all(lasting))

    async def _move_all(self, names: list[str]) -> None:
        for seconds in DELAYS_SECONDS:
            await deferLater(self._deps.clock, seconds)
            names = [name for name in names if not await self._attempt(name)]
            if not names:
                return

    async def _attempt(self, name: str) -> bool:
        await self._deployments.locks.wait_until_unlocked(name)
        if self._databases.has_standby(name) or not (before := self._databases.movable(name)):
            return True
        is_done = True
        try:
            async with self._deployments.locks.housekeeping_lock(name):
                await self.move(name)
        except (OodError, OSError) as error:
            self._notice(name, f"can't move its database to another server: {error}")
            is_done = False
        if (after := self._databases.movable(name)) and after != before:
            await self.rebuild(name, [login for login in before if login not in after])
        return is_done

    async def move(self, name: str, instance: str = "") -> None:
        """Move those of an app's databases that need it; the caller holds its lock.

        :param instance: that of a new standby, to move into.
        """
        for login in self._databases.movable(name):
            await self._move(name, login, instance)

    async def _move(self, name: str, old: Login, instance: str) -> None:
        self._cloner.machines.check_here(name)
        async with self._databases.successor(name, old, instance) as new:
            if new is None:
                return
            await self._check_users(name, old)
            async with self._archives.exclusive_access(
                name
            ):  # a restore may have set data aside there
                pass
            await self._archives.pause(name)
            try:
                async with self._unfinished.scratch(name) as directory:
                    await self._archives.copy_database(old, new, directory)
                await self._databases.switch(name, new)
            finally:
                await run_shielded(self._archives.release(name))
        text = f"its database {old.database} has moved from port {old.port} to {new.port}"
        self._notice(name, text)

    async def _check_users(self, name: str, login: Login) -> None:
        """Check that no app has hard-coded the database's address.

        :raises ConflictError: an app would keep the old address.
        """
        users = [*await self._archives.sharing(name, login)]
        if uses_database((await self._archives.variables()).get(name, {}), login):
            users.append(name)
        if users:
            raise ConflictError(
                f"the database of {name} needs another port, but its address is spelled out in "
                f"the settings of {', '.join(users)}",
                f"remove it there; {name} itself can use {{{login.engine}.url}}",
            )

    async def rebuild(self, name: str, moved: list[Login]) -> None:
        """Build a release again if it has an old login compiled in."""
        app = self._deps.store.document.app(name)
        release = app_trees(self._cloner.apps, name, app).get(RELEASE)
        passwords = [login.password.encode() for login in moved]
        if release and await self._deps.in_thread(_contains, release, passwords):
            order = DeployOrder(repeat=True, snapshot=NO_SNAPSHOT_WANTED)
            again = f"if it fails, run: ood update {quote(name)} --fresh"
            self._notice(
                name, f"rebuilding the release, which has the database's old port; {again}"
            )
            try:
                await self._deployments.deploy(name, order, lambda _: None)
            except OodError as error:
                self._notice(name, f"the rebuild failed: {error.message}")


def _contains(top: str, words: list[bytes]) -> bool:
    with suppress(FileNotFoundError), UserTree(Path(top), find_account(None, None)) as tree:
        texts = (tree.head(path, TEXT_BYTES_MAX) for path, _ in tree.scan(UNWATCHED))
        return any(word in text for text in texts for word in words)
    return False
