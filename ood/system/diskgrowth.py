"""A helper program that finds the files and directories that fill a disk.

It names what grows between two passes or, if nothing does, what was written in the last day.
"""

from __future__ import annotations

import os
import stat
import time
from collections import Counter
from contextlib import suppress

import msgspec

from ood.common import userfiles
from ood.system.diskusage import (
    BLOCK_BYTES,
    DEPTH_MAX,
    LARGEST_SHOWN,
    NOTABLE_BYTES,
    directory_entries,
    printable_name,
)
from ood.system.programs.protocol import HelperProgram

NOTABLE_INODES = 20
"""Directories with fewer new entries aren't worth naming."""
NOTABLE_SHARE = 0.2
"""Share of the growth from which a path is named."""
NICENESS = 19


class GrowthQuery(msgspec.Struct, frozen=True, kw_only=True):
    """A file system to search.

    :ivar since: files unchanged since this Unix time don't count.
    :ivar pause_seconds: the time between the two passes.
    """

    mount: bytes
    counts_inodes: bool
    since: float
    pause_seconds: float

    @property
    def notable(self) -> int:
        return NOTABLE_INODES if self.counts_inodes else NOTABLE_BYTES


PROGRAM = HelperProgram("the measurement", __name__, GrowthQuery, dict[str, int])


class _Pass:
    """One walk of a file system, without following links.

    :ivar amounts: the bytes or inodes of recently changed files, at and below each notable path.
    """

    def __init__(self, query: GrowthQuery) -> None:
        self._query = query
        self._linked: set[int] = set()
        self.amounts: Counter[str] = Counter()
        mount = os.fsdecode(query.mount)
        with suppress(OSError), userfiles.open_directory(mount) as directory:
            self._device = os.fstat(directory).st_dev
            self.amounts[mount] = self._below(directory, mount, 0)

    def _below(self, directory: int, path: str, depth: int) -> int:
        total = 0
        for name, status in directory_entries(directory):
            amount = self._own(status)
            if stat.S_ISDIR(status.st_mode) and status.st_dev == self._device and depth < DEPTH_MAX:
                with suppress(OSError):
                    inner = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=directory)
                    try:
                        amount += self._below(inner, os.path.join(path, name), depth + 1)
                    finally:
                        os.close(inner)
            if amount >= self._query.notable:
                self.amounts[os.path.join(path, name)] = amount
            total += amount
        return total

    def _own(self, status: os.stat_result) -> int:
        if status.st_ctime < self._query.since or status.st_ino in self._linked:
            return 0
        if status.st_nlink > 1:
            self._linked.add(status.st_ino)
        return 1 if self._query.counts_inodes else status.st_blocks * BLOCK_BYTES


def _culprits(amounts: Counter[str], notable: int) -> list[str]:
    """Return the deepest paths that each explain a notable share, the largest first."""
    least = max(notable, max(amounts.values(), default=0) * NOTABLE_SHARE)
    found: Counter[str] = Counter()
    for path in sorted(amounts, key=len, reverse=True):
        below = os.path.join(path, "")
        rest = amounts[path] - sum(found[other] for other in found if other.startswith(below))
        if rest >= least:
            found[path] = rest
    return [path for path, _ in found.most_common(LARGEST_SHOWN)]


def grown_paths(query: GrowthQuery) -> dict[str, int]:
    """Return the paths that have grown most, with the size of their recently changed files."""
    before = _Pass(query).amounts
    time.sleep(query.pause_seconds)  # noqa: TID251 - a program of its own
    after = _Pass(query).amounts
    paths = _culprits(after - before, query.notable) or _culprits(after, query.notable)
    return {printable_name(path): after[path] for path in paths}


def main(request: GrowthQuery) -> dict[str, int]:
    """Search a file system with the lowest priority."""
    os.nice(NICENESS)
    return grown_paths(request)
