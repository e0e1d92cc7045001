"""Copies file contents, even while programs write to them."""

from __future__ import annotations

import errno
import os
import time
from collections.abc import Callable
from threading import Event

from ood.common.atomic import unreserved_bytes
from ood.system.filecopy import SMALL_BYTES_MAX, copy_bytes, reflink
from ood.system.programs.child import check_interrupted

NEW_FILE_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_CLOEXEC
COARSE_SECONDS = 2.0
"""Resolution of timestamps on file systems that have no fractions of a second."""
BLOCK_BYTES = 512
"""Unit of a file's ``st_blocks``."""
CHANGING_SECONDS = 0.05
"""Delay before recopying a file that is being written: many programs truncate it first."""
CHANGING_TRIES_MAX = 5
"""Attempts for a file that is written continuously, such as a log."""
CHANGING_MAX = 200
"""Total attempts across all files, which take 10 s."""
REFUSALS_MAX = 100
"""Refused reflinks in a row after which they are only tried for large files."""
SPACE_CHECK_BYTES = 64 << 20
"""Bytes to write between checks of free space."""


class FileCopier:
    """Copies files one after the other, and leaves enough space on the disk for apps.

    :param interrupt: set to interrupt copying.
    :param changing: whether to copy a file again if a program writes to it during the copy.
    :param reached: called with the offset that the copy of a file has reached.
    :ivar retries: remaining attempts to recopy files that changed.
    :ivar spared: bytes to leave free in addition to the usual reserve.
    """

    def __init__(
        self, interrupt: Event, *, changing: bool, reached: Callable[[int], None] = lambda _: None
    ) -> None:
        self._interrupt = interrupt
        self._reached = reached
        self._allowance = -1.0  # bytes until the next check
        self._refusals = 0
        self.retries = CHANGING_MAX if changing else 0
        self.spared = 0.0

    def copy(self, source: int, target: str) -> None:
        """Copy an open file to a new file at ``target``; see :meth:`fill`."""
        copy = os.open(target, NEW_FILE_FLAGS, 0o600)
        try:
            self.fill(source, copy, os.fstat(source))
        finally:
            os.close(copy)

    def fill(self, source: int, copy: int, before: os.stat_result) -> os.stat_result:
        """Copy an open file to an empty one; return the original's status at the time of the copy.

        :param before: the original's present status.
        :raises OSError: the copy failed, for example for lack of space.
        """
        tries = CHANGING_TRIES_MAX
        while True:
            is_worth_trying = self._refusals < REFUSALS_MAX or before.st_size > SMALL_BYTES_MAX
            if is_worth_trying and reflink(source, copy):
                self._refusals = 0
            else:
                self._refusals += 1
                self.check_space(copy, before.st_blocks * BLOCK_BYTES)
                copy_bytes(source, copy, before.st_size, self._before_piece)
            tries -= 1
            if tries == 0 or not self._has_changed(source, before):
                return before
            os.ftruncate(copy, 0)
            before = os.fstat(source)

    def _before_piece(self, offset: int) -> None:
        check_interrupted(self._interrupt)
        self._reached(offset)

    def check_space(self, copy: int | str, size: int) -> None:
        """Check that ``size`` more bytes can be written without using up the reserve.

        :raises OSError: the disk of ``copy`` has no room for ``size`` more bytes.
        """
        self._allowance -= size
        if self._allowance < 0:
            left = unreserved_bytes(os.statvfs(copy)) - self.spared - size
            self._allowance = min(left, SPACE_CHECK_BYTES)
        if self._allowance < 0:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _has_changed(self, source: int, before: os.stat_result) -> bool:
        """Whether a file was written during the copy, or just before."""
        if self.retries == 0:
            return False
        same = _version(os.fstat(source)) == _version(before)
        if same and not is_recent_timestamp(before.st_mtime):
            return False
        self.retries -= 1
        self._interrupt.wait(CHANGING_SECONDS)
        return _version(os.fstat(source)) != _version(before)


def is_recent_timestamp(seconds: float) -> bool:
    """Whether a timestamp is so recent that another write might not change it."""
    return 0 <= seconds_since(seconds) < (CHANGING_SECONDS if seconds % 1 else COARSE_SECONDS)


def seconds_since(seconds: float) -> float:
    """Return the seconds since a file's timestamp."""
    return time.time() - seconds  # noqa: TID251 - ood.common.clock would import Twisted


def _version(status: os.stat_result) -> tuple[int, int]:
    return status.st_mtime_ns, status.st_size
