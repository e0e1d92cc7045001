"""Copies releases to and from other machines, as archives."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorProcess, IReactorTime

from ood.common import userfiles
from ood.common.background import InThread, TaskService, run_shielded, wait_shielded
from ood.deploy.releases import tarball
from ood.deploy.releases.files import RELEASE_MODE, ReleaseFiles, Rescue, remove_tree
from ood.errors import OodError
from ood.model.apps.types import STATIC
from ood.model.deployment.release import Release
from ood.model.document import App
from ood.system.accounts import find_account
from ood.system.readonly import can_make_read_only
from ood.system.runner import Runner


class ReleaseArchives(TaskService):
    """Packs releases into archives, and unpacks them.

    :param apps: directory with all apps' files.
    :param rescue: called before a release is removed.
    :param in_thread: runs functions that block on the disk.
    """

    def __init__(
        self,
        reactor: IReactorProcess,
        clock: IReactorTime,
        apps: Path,
        rescue: Rescue,
        in_thread: InThread,
    ) -> None:
        super().__init__()
        self.files = ReleaseFiles(apps)
        self._runner = Runner(reactor, clock)
        self._rescue = rescue
        self._in_thread = in_thread

    def pack(
        self, name: str, release: str, without: Sequence[str] = ()
    ) -> Deferred[tarball.ArchiveInfo]:
        """Create the archive of a complete release, ``without`` some of its paths.

        Fails with :class:`~ood.errors.ReleaseError`; no archive is left then.
        """
        return self.tracked(lambda: self._pack(name, release, without))

    def unpack(self, name: str, app: App, record: Release) -> Deferred[None]:
        """Create a complete release from its archive, or none.

        It belongs to the user of ``app``. Fails with :class:`~ood.errors.OodError`.
        """
        return self.tracked(lambda: self._unpack(name, app, record))

    def remove(self, name: str, release: str) -> Deferred[None]:
        """Remove a release and its archive from this machine."""
        return self.tracked(lambda: self._remove(name, release))

    async def _remove(self, name: str, release: str) -> None:
        await self._in_thread(self._rescue, self.files.apps, name, release)
        await self.files.remove(self._runner, name, release)

    async def _pack(self, name: str, release: str, without: Sequence[str]) -> tarball.ArchiveInfo:
        directory, path = self.files.directory(name, release), self.files.archive(name, release)
        owner = userfiles.status(directory)  # the app may have another user now
        account = find_account(str(userfiles.effective_owner(owner)), str(owner.st_gid))
        return await tarball.pack(
            self._runner, directory, path, account, self._in_thread, without=without
        )

    async def _unpack(self, name: str, app: App, record: Release) -> None:
        account = find_account(app.user, app.group)
        await remove_tree(self._runner, self.files.directory(name, record.name))
        target = self.files.make(name, record.name, account)
        try:
            path = self.files.archive(name, record.name)
            await tarball.unpack(self._runner, path, target, account)
            target.chmod(RELEASE_MODE)  # the original may be read-only
            if app.confine and can_make_read_only(account):
                static = record.found.get("type") == STATIC
                make_read_only = partial(
                    self.files.make_read_only, name, record.name, account, static=static
                )
                await wait_shielded(self._in_thread(make_read_only))
            self.files.write(name, record)
        except BaseException:
            with suppress(OodError):  # it has no record, so it never runs
                await run_shielded(remove_tree(self._runner, target))
            raise
