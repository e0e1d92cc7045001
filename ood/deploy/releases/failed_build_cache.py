"""Keeps the installed packages and downloads of a new app that failed, for the next attempt.

==============================================  =========================================
``apps/.unfinished/APP/reuse/``                 see :mod:`.reuse`
``apps/.unfinished/APP/cache/``                 its downloads
``apps/.unfinished/.*``                         anything that is being removed
==============================================  =========================================

Only root may enter ``apps/.unfinished``. The user of a failed new app is removed, and another
app's user can get the same uid, but must not be able to change the next attempt's input. Downloads
are given to the next attempt's user before they are moved to it.
"""

from __future__ import annotations

import os
import secrets
from contextlib import suppress
from pathlib import Path

from ood.common.atomic import unreserved_bytes
from ood.common.background import InThread
from ood.common.clock import wall_time
from ood.deploy.releases import reuse
from ood.deploy.releases.files import can_remove_later, remove_tree
from ood.errors import ReleaseError
from ood.system.accounts import SystemUser
from ood.system.readonly import REPLACED_SUFFIX, STAGING_PREFIX
from ood.system.runner import Runner
from ood.system.usertree import change_owner

DIRECTORY = ".unfinished"
CACHE = "cache"
KEPT_MAX = 3
"""Maximum number of apps to keep files for: each can take a gigabyte."""
KEPT_SECONDS_MAX = 24 * 3600.0
"""Retention time: people retry either soon or the next morning."""


class FailedBuildCache:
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

    async def keep(self, name: str) -> None:
        """Keep the packages and downloads of an app that is about to be removed."""
        home = self._apps / name
        for kind, pattern in ((CACHE, f"{CACHE}-*"), (reuse.DIRECTORY, reuse.DIRECTORY)):
            for directory in filter(_has_content, home.glob(pattern)):
                if not await self._in_thread(_has_files, directory):  # as after a dry run
                    continue
                await remove_tree(self._runner, self._directory / name / kind)
                with suppress(OSError):  # they only save time
                    directory.rename(self._make(name) / kind)

    def take_away(self, name: str) -> None:
        """Move the rest of an app's files to where :meth:`tidy` removes them, if they can wait."""
        home = self._apps / name
        with suppress(OSError):
            if can_remove_later(home):
                self._directory.mkdir(exist_ok=True, mode=0o700)
                home.rename(self._directory / f".{name}-{secrets.token_hex(4)}")

    def _make(self, name: str) -> Path:
        directory = self._directory / name
        for path in (self._directory, directory):
            path.mkdir(exist_ok=True, mode=0o700)
        os.utime(directory)
        return directory

    # -- using

    async def give_back(self, name: str, cache: Path, account: SystemUser) -> None:
        """Put an app's packages and downloads back, for ``account``."""
        kept = self._directory / name
        with suppress(OSError):
            (kept / reuse.DIRECTORY).rename(self._apps / name / reuse.DIRECTORY)
        if (kept / CACHE).exists() and not cache.exists():
            with suppress(OSError):
                _ = await self._in_thread(_give, kept / CACHE, account)
                (kept / CACHE).rename(cache)

    # -- removing

    async def discard(self, name: str) -> None:
        """Remove the files kept for an app, and the files and releases that were replaced."""
        replaced = (self._apps / name).glob(f"{STAGING_PREFIX}*{REPLACED_SUFFIX}")
        for directory in (self._directory / name, *replaced):
            await self._remove(directory)

    async def tidy(self) -> None:
        """Remove expired and excess entries, or all of them if disk space is short."""
        oldest = wall_time().timestamp() - KEPT_SECONDS_MAX
        for path in self._apps.glob(f"*/{STAGING_PREFIX}*"):  # left by a crash
            if path.suffix == REPLACED_SUFFIX or _changed(path) < oldest:
                await self._remove(path)
        for path in [*self._directory.glob(".*")]:
            await self._remove(path)
        try:
            kept = sorted(self._directory.glob("[!.]*"), key=_changed, reverse=True)
            has_room = unreserved_bytes(os.statvfs(self._directory)) > 0
        except OSError:
            return
        for number, path in enumerate(kept):
            if number >= KEPT_MAX or _changed(path) < oldest or not has_room:
                await self._remove(path)
        with suppress(OSError):  # it isn't empty
            self._directory.rmdir()

    async def _remove(self, directory: Path) -> None:
        """Remove a directory, first hiding it from any build that starts meanwhile."""
        with suppress(OSError):
            if not directory.name.startswith("."):
                directory = directory.rename(directory.with_name(f".{directory.name}"))
        with suppress(ReleaseError):  # the next cleanup removes the rest
            await remove_tree(self._runner, directory)


def _has_files(directory: Path) -> bool:
    with suppress(RecursionError):  # the app's user has made this tree
        return any(files for _, _, files in os.walk(directory))
    return False


def _has_content(directory: Path) -> bool:
    """Whether a directory holds more than git's settings.

    A dry run leaves only git's settings, which must not displace another app's packages.
    """
    with suppress(OSError):
        return bool({*os.listdir(directory)} - {".gitconfig", "known_hosts"})
    return False


def _changed(path: Path) -> float:
    try:
        return path.stat().st_mtime
    except FileNotFoundError:
        return 0


def _give(directory: Path, account: SystemUser) -> None:
    if os.geteuid() == 0:
        _ = change_owner(directory, account.uid, account.gid)
