"""Keeps the installed packages and downloads of failed builds for the next attempt.

==============================================  =========================================
``apps/.unfinished/APP/release/``               the release that failed
``apps/.unfinished/APP/installed.json``         its :class:`Installed`
``apps/.unfinished/APP/cache/``                 downloads of an app that is gone
==============================================  =========================================

Only root may enter ``apps/.unfinished``. The user of a failed new app is removed, and another
site's user can get the same uid, but must not be able to change the next attempt's input. The files
are given to the next attempt's user before they are moved to it.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from ood.common.atomic import room_bytes
from ood.common.background import InThread
from ood.common.clock import wall_time
from ood.deploy.releases.files import remove_tree
from ood.errors import ReleaseError
from ood.system.accounts import SystemUser
from ood.system.runner import Runner
from ood.system.usertree import Tree, change_owner

DIRECTORY = ".unfinished"
KEPT_MAX = 3
"""Maximum number of apps to keep files for: each can take a gigabyte."""
KEPT_SECONDS_MAX = 24 * 3600.0
"""Retention time: people retry either soon or the next morning."""


class Installed(msgspec.Struct):
    """Packages that a build has installed.

    :ivar key: identifies the sources and the Node for which they were installed.
    :ivar managers: the package managers, by directory in the release; only complete installations.
    """

    key: str = ""
    managers: dict[str, str] = {}


class UnfinishedBuilds:
    """Temporarily keeps the packages that failed builds have installed.

    :param apps: the directory with all apps' files.
    :param in_thread: runs functions that block on the disk.
    """

    def __init__(self, apps: Path, runner: Runner, in_thread: InThread) -> None:
        self._apps = apps
        self._directory = apps / DIRECTORY
        self._runner = runner
        self._in_thread = in_thread

    # -- keeping

    async def keep(self, name: str, release: Path, installed: Installed) -> None:
        """Keep the directory of a failed release, replacing any earlier one.

        :raises ReleaseError: that failed.
        """
        await remove_tree(self._runner, self._directory / name / "release")
        try:
            directory = self._make(name)
            release.rename(directory / "release")
            (directory / "installed.json").write_bytes(msgspec.json.encode(installed))
        except OSError as error:
            raise ReleaseError(f"{name}: nothing is kept: {error.strerror}") from None
        await self.tidy()

    async def keep_downloads(self, name: str) -> None:
        """Keep the downloads of an app that is about to be removed."""
        for cache in (self._apps / name).glob("cache-*"):
            await remove_tree(self._runner, self._directory / name / "cache")
            with suppress(OSError):  # they only save time
                cache.rename(self._make(name) / "cache")
        await self.tidy()

    def _make(self, name: str) -> Path:
        directory = self._directory / name
        for path in (self._directory, directory):
            path.mkdir(exist_ok=True, mode=0o700)
        os.utime(directory)
        return directory

    # -- using

    async def return_downloads(self, name: str, cache: Path, account: SystemUser) -> None:
        """Put an app's downloads back, for ``account``."""
        kept = self._directory / name / "cache"
        if kept.exists() and not cache.exists():
            with suppress(OSError):
                _ = await self._in_thread(_give, kept, account)
                kept.rename(cache)

    async def resume(
        self, name: str, key: str, target: Path, account: SystemUser
    ) -> Mapping[str, str]:
        """Move installed packages to a new release, if they are for the same sources and Node.

        :return: the package managers, by directory.
        """
        directory = self._directory / name
        try:
            content = (directory / "installed.json").read_bytes()
            installed = msgspec.json.decode(content, type=Installed)  # noqa: TID251 - ood's own record
        except (OSError, msgspec.DecodeError):
            return {}
        if installed.key != key:
            return {}
        try:
            _ = await self._in_thread(_give, directory / "release", account)
            return _moved(installed.managers, directory / "release", target, account)
        except OSError:
            return {}

    # -- removing

    async def discard(self, name: str) -> None:
        """Remove the files kept for an app."""
        await self._remove(self._directory / name)

    async def tidy(self) -> None:
        """Remove expired and excess entries, or all of them if disk space is short."""
        try:
            kept = sorted(self._directory.iterdir(), key=_changed, reverse=True)
            has_room = room_bytes(os.statvfs(self._directory)) > 0
        except OSError:
            return
        oldest = wall_time().timestamp() - KEPT_SECONDS_MAX
        for number, path in enumerate(kept):
            if number >= KEPT_MAX or _changed(path) < oldest or not has_room:
                await self._remove(path)

    async def _remove(self, directory: Path) -> None:
        """Remove a directory, first hiding it from any build that starts meanwhile."""
        with suppress(OSError):
            if not directory.name.startswith("."):
                directory = directory.rename(directory.with_name(f".{directory.name}"))
        with suppress(ReleaseError):  # the next cleanup removes the rest
            await remove_tree(self._runner, directory)


def _changed(path: Path) -> float:
    try:
        return path.stat().st_mtime
    except FileNotFoundError:
        return 0


def _give(directory: Path, account: SystemUser) -> None:
    if os.geteuid() == 0:
        _ = change_owner(directory, account.uid, account.gid)


def _moved(
    managers: Mapping[str, str], release: Path, target: Path, account: SystemUser
) -> dict[str, str]:
    """Move installed packages from one release to another; return their package managers."""
    moved = {}
    with Tree(release, account) as old, Tree(target, account) as new:
        for directory, manager in managers.items():
            packages = os.path.join(directory, "node_modules")
            if old.is_real(packages) and not new.is_real(packages):
                new.take(old, packages)
                moved[directory] = manager
    return moved
