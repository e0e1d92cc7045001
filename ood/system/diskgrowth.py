"""A helper program that finds the files and directories that fill a disk.

It names what grows between two passes or, if nothing does, what was written in the last day.
"""

from __future__ import annotations

import math
import os
import stat
import time
from collections import Counter
from collections.abc import Collection, Mapping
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
MANY_ENTRIES = 5
"""Notable entries that make a directory a collection, as do small ones that fill half of it."""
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


class SizeWalk:
    """One walk of directories on a file system, without following links.

    :param since: files unchanged since this Unix time don't count.
    :param users: only their files count; None stands for everybody.
    """

    def __init__(
        self,
        mount: str,
        *,
        counts_inodes: bool,
        since: float = -math.inf,
        users: Collection[int] | None = None,
    ) -> None:
        self._counts_inodes, self._since, self._users = counts_inodes, since, users
        self._notable = NOTABLE_INODES if counts_inodes else NOTABLE_BYTES
        self._device = os.stat(mount).st_dev
        self._linked: set[int] = set()
        self._amounts: Counter[str] = Counter()

    def add(self, path: str) -> int:
        """Walk a directory; return the bytes or inodes below it."""
        with suppress(OSError), userfiles.open_directory(path) as directory:
            if os.fstat(directory).st_dev == self._device:
                self._amounts[path] = self._below(directory, path, 0)
        return self._amounts[path]

    def printable(self) -> Counter[str]:
        """Return the amounts at and below each notable path."""
        return Counter({printable_name(path): size for path, size in self._amounts.items()})

    def _below(self, directory: int, path: str, depth: int) -> int:
        total = 0
        for name, status in directory_entries(directory):
            amount = self.amount_of(status)
            if depth < DEPTH_MAX and self._may_hold_more(path, status):
                with suppress(OSError):
                    inner = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=directory)
                    try:
                        amount += self._below(inner, os.path.join(path, name), depth + 1)
                    finally:
                        os.close(inner)
            if amount >= self._notable:
                self._amounts[os.path.join(path, name)] = amount
            total += amount
        return total

    def _may_hold_more(self, parent: str, status: os.stat_result) -> bool:
        """Whether to enter an entry. Most of a release is packages that its user can't change."""
        if not stat.S_ISDIR(status.st_mode) or status.st_dev != self._device:
            return False
        is_own = self._users is None or status.st_uid in self._users
        is_writable = is_own or bool(status.st_mode & (stat.S_IWGRP | stat.S_IWOTH))
        return is_writable or not parent.endswith("/node_modules")

    def amount_of(self, status: os.stat_result) -> int:
        if status.st_ctime < self._since or status.st_ino in self._linked:
            return 0
        is_own = self._users is None or status.st_uid in self._users
        if status.st_dev != self._device or not is_own:
            return 0
        if status.st_nlink > 1:
            self._linked.add(status.st_ino)
        return 1 if self._counts_inodes else status.st_blocks * BLOCK_BYTES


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


def grown_between(before: Mapping[str, int], after: Mapping[str, int], notable: int) -> list[str]:
    """Return the paths that have grown most, given the amounts at and below each.

    The newest of many entries in a directory stands for that directory.
    """

    def named(path: str) -> str:
        entry = path
        while (parent := os.path.dirname(entry)) in after and parent != entry:
            if parent in before:
                beside = [size for one, size in before.items() if os.path.dirname(one) == parent]
                has_many = len(beside) >= MANY_ENTRIES or sum(beside) < before[parent] / 2
                is_new = before.get(entry, 0) < after[entry] / 2
                return parent if has_many and is_new and after[entry] < after[parent] / 2 else path
            entry = parent
        return path

    return [*dict.fromkeys(map(named, _culprits(Counter(after) - Counter(before), notable)))]


def grown_paths(query: GrowthQuery) -> dict[str, int]:
    """Return the paths that have grown most, with the size of their recently changed files."""

    def measure() -> Counter[str]:
        mount = os.fsdecode(query.mount)
        walk = SizeWalk(mount, counts_inodes=query.counts_inodes, since=query.since)
        walk.add(mount)
        return walk.printable()

    before = measure()
    time.sleep(query.pause_seconds)  # noqa: TID251 - a program of its own
    after = measure()
    paths = grown_between(before, after, query.notable) or _culprits(after, query.notable)
    return {path: after[path] for path in paths}


def main(request: GrowthQuery) -> dict[str, int]:
    """Search a file system with the lowest priority."""
    os.nice(NICENESS)
    return grown_paths(request)
