"""Reserves disk space for the sites during a backup."""

from __future__ import annotations

import os
from collections.abc import Coroutine, Iterator
from pathlib import Path
from typing import Any, TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.backups.errors import NoRoomError
from ood.common.atomic import room_bytes
from ood.common.clock import Periodic

CHECK_SECONDS = 0.5
"""Interval of checks: a fast disk writes some GB a second, and the reserve has several."""

SITES_SHARE, SITES_BYTES_MAX = 0.2, 5 << 30
"""Free space that backups leave on a disk with sites, which may grow."""

T = TypeVar("T")


class DiskSpace:
    """:param scratch: directory for temporary copies of sites.
    :param place: directory of the backups; None if they are remote, or aren't written.
    """

    def __init__(self, clock: IReactorTime, scratch: Path, place: Path | None) -> None:
        self._clock = clock
        self._scratch = scratch
        self._place = place

    def _available(self) -> Iterator[tuple[Path, float]]:
        """Yield how much may still be written into each directory."""
        yield self._scratch, room_bytes(os.statvfs(self._scratch))
        if self._place is not None:
            disk = os.statvfs(self._place)
            kept = 0.0
            if os.stat(self._place).st_dev == os.stat(self._scratch).st_dev:
                kept = min(disk.f_blocks * disk.f_frsize * SITES_SHARE, SITES_BYTES_MAX)
            yield self._place, min(room_bytes(disk), disk.f_bavail * disk.f_frsize - kept)

    def check(self, size: int = 0) -> None:
        """:param size: number of bytes to write.
        :raises NoRoomError: there isn't enough space for it.
        """
        for directory, room in self._available():
            if room < size:
                raise NoRoomError(
                    f"the disk of {directory} has too little room for a backup: "
                    f"{_readable(max(room, 0))} beside what the sites may need",
                    "make room there, or keep backups elsewhere: ood backup --to PLACE",
                )

    async def watch(self, work: Coroutine[Any, Any, T]) -> T:
        """Run ``work``, but cancel it when the space runs low.

        :raises NoRoomError: it was cancelled.
        """
        scarce: list[NoRoomError] = []
        running = Deferred.fromCoroutine(work)

        def check() -> None:
            try:
                self.check()
            except NoRoomError as error:
                if not scarce:
                    scarce.append(error)
                    running.cancel()

        checks = Periodic(self._clock, CHECK_SECONDS, check)
        checks.start()
        try:
            return await running
        except Exception:
            if scarce:
                raise scarce[0] from None
            raise
        finally:
            checks.stop()


def _readable(size: float) -> str:
    return f"{size / 1e9:.1f} GB" if size >= 1e9 else f"{size / 1e6:.0f} MB"
