"""Watches the disks that backups use: their free space, and whether they respond."""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any, TypeVar

from twisted.internet import defer
from twisted.internet.interfaces import IReactorTime

from ood.backups.errors import BackupSpaceError, RepositoryTimeoutError
from ood.common import stall_detector
from ood.common.atomic import unreserved_bytes
from ood.common.background import Background, InThread
from ood.common.clock import run_with_checks
from ood.errors import Remedy

CHECK_SECONDS = 0.25
"""Interval between free-space checks: a fast disk writes a few GB/s; the reserve is several GB."""
APPS_SHARE, APPS_BYTES_MAX = 0.2, 5 << 30
"""Free space that backups leave on a disk with apps, which may grow."""
RECORDS_BYTES = 4 << 20
"""Part of the reserve that a snapshot may take: one of unchanged data still lists the files."""

T = TypeVar("T")


class TimedDiskAccess:
    """Runs disk operations in a thread with a timeout, since a network mount may hang."""

    def __init__(self, clock: IReactorTime, in_thread: InThread) -> None:
        self._clock = clock
        self._in_thread = in_thread
        self._hanging: set[Path] = set()

    async def access(self, directory: Path, function: Callable[[], T]) -> T:
        """Call ``function``, which uses ``directory``, in a thread with a timeout.

        :raises RepositoryTimeoutError: the call doesn't return, or an earlier one still hasn't.
        """

        def call() -> T:
            try:
                return function()
            finally:
                self._hanging.discard(directory)

        if directory not in self._hanging:
            with suppress(defer.TimeoutError):
                result: T = await self._in_thread(call).addTimeout(
                    stall_detector.STALLED_SECONDS, self._clock
                )
                return result
            self._hanging.add(directory)
        raise RepositoryTimeoutError(f"the disk of {directory} doesn't respond", "check its mount")


class DiskReserve:
    """Stops a backup or restore before it uses up the disk space that apps need.

    :param mounts: accesses the repository's disk with a timeout.
    :param scratch: directory for temporary copies of apps.
    :param repository: directory of the backups; None if they are remote, or aren't written.
    """

    def __init__(
        self, clock: IReactorTime, mounts: TimedDiskAccess, scratch: Path, repository: Path | None
    ) -> None:
        self._clock = clock
        self._mounts = mounts
        self._scratch = scratch
        self._repository = repository

    async def _available(self) -> dict[Path, float]:
        """Return the number of bytes that may still be written to each directory."""
        found = {self._scratch: unreserved_bytes(os.statvfs(self._scratch))}
        if self._repository is not None:
            measure = partial(_room_for_backups, self._repository, self._scratch)
            found[self._repository] = await self._mounts.access(self._repository, measure)
        return found

    async def room(self) -> float:
        return min((await self._available()).values())

    async def check(self, size: int) -> None:
        """Check that a write would leave the apps' reserve free.

        :param size: number of bytes to write.
        :raises BackupSpaceError: there isn't enough space for it.
        """
        for directory, free in (await self._available()).items():
            if free < size:
                raise _no_room(directory, free)

    async def watch(self, begin: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run some work, but cancel it if it uses up the reserve.

        :raises BackupSpaceError: it was cancelled.
        """
        before = await self._available()
        latest, measuring = dict(before), Background()

        async def measure() -> None:
            with suppress(OSError, RepositoryTimeoutError):  # the work fails by itself
                latest.update(await self._available())

        def check() -> None:
            if not measuring:
                measuring.run("measuring free space", measure())
            for directory, free in latest.items():
                if free < min(0, before[directory] - RECORDS_BYTES):
                    raise _no_room(directory, before[directory])

        try:
            return await run_with_checks(self._clock, CHECK_SECONDS, check, begin())
        finally:
            await measuring.stop()


def _room_for_backups(repository: Path, scratch: Path) -> float:
    disk, kept = os.statvfs(repository), 0.0
    if os.stat(repository).st_dev == os.stat(scratch).st_dev:
        kept = min(disk.f_blocks * disk.f_frsize * APPS_SHARE, APPS_BYTES_MAX)
    return min(unreserved_bytes(disk), disk.f_bavail * disk.f_frsize - kept)


def _no_room(directory: Path, free: float) -> BackupSpaceError:
    size = f"{free / 1e9:.1f} GB" if free >= 1e9 else f"{max(free, 0) / 1e6:.0f} MB"
    return BackupSpaceError(
        f"the disk of {directory} has too little space: {size} free, not counting the reserve for "
        "apps",
        Remedy("free some space there, or keep backups elsewhere", "ood backup --to REPOSITORY"),
        directory,
    )
