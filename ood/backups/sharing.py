"""A member's side of sharing a backup repository: exports its own, and adopts the cluster's."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from contextlib import suppress

from twisted.internet.defer import DeferredLock

from ood.backups.context import BackupContext
from ood.backups.credentials import extract_credentials, extract_ssh_login, read_copy, write_copy
from ood.backups.failures import translate_disk_errors
from ood.errors import OodError
from ood.system.runner import Runner

SFTP = "sftp:"


class RepositorySharing:
    """Passes a repository's credentials between this member and its cluster.

    :param lock: excludes backups and restores.
    """

    def __init__(self, context: BackupContext, runner: Runner, lock: DeferredLock) -> None:
        self.repositories = context.repositories
        self._context, self._runner, self._lock = context, runner, lock

    async def credentials(self, repository: str, *, with_ssh_key: bool) -> dict[str, str]:
        """Return the files with which this member logs in to a repository."""
        if copy := read_copy(self.repositories.credentials_copy(repository)):
            return copy
        if repository.startswith(SFTP):
            return await extract_ssh_login(self._runner, repository) if with_ssh_key else {}
        return extract_credentials(repository, self.repositories.user_home)

    async def prefer_own_credentials(self, repository: str) -> None:
        """Delete the copy of another member's credentials if this member's own work."""
        repositories = self.repositories
        copy = repositories.credentials_copy(repository)
        with suppress(OodError):
            if copy.exists() and (
                repository.startswith(SFTP)
                or extract_credentials(repository, repositories.user_home)
            ):
                await repositories.test_own_credentials(repository)
                shutil.rmtree(copy)

    async def store_credentials(self, repository: str, files: Mapping[str, str]) -> None:
        """Keep another member's credentials for a repository, unless this member's own work."""
        with translate_disk_errors():
            write_copy(self.repositories.credentials_copy(repository), files)
            await self.prefer_own_credentials(repository)

    async def adopt(self, repository: str, key: str) -> None:
        """Back up to an existing repository from now on.

        :raises OodError: it can't be opened here; backups then go where they went before.
        """
        context, before = self._context, self._context.repository
        with translate_disk_errors():
            await (await self.repositories.open(repository, key)).query("cat", "config")
        async with self._lock:
            if context.repository == before != repository:
                await context.configure(None, {"backupTo": repository})
                context.adopt(repository)
                context.record.change(wanted=True, since=context.wall())
