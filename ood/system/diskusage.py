"""A helper program that measures the disk usage of directories.

Unlike du, it reaches them with the permissions of whoever could put a link on their paths, and its
output stays small however many directories there are.
"""

from __future__ import annotations

import heapq
import os
import stat
from collections.abc import Iterator
from contextlib import suppress

from ood.common import userfiles
from ood.system.programs.protocol import HelperProgram

BLOCK_BYTES = 512
"""Unit of ``st_blocks``."""
DEPTH_MAX = 200
"""Deepest level that is measured: each takes two descriptors and a stack frame."""
LARGEST_SHOWN = 3
"""Directories to name, which fit on one line."""
NOTABLE_BYTES = 1_000_000
"""Smaller directories aren't worth naming."""
DOMINANT_SHARE = 0.9
"""A subdirectory with this share is named instead of its parent, as in ``public/uploads``."""

Largest = list[tuple[int, str]]
Sizes = list[tuple[int, dict[str, int]]]

PROGRAM = HelperProgram("the measurement", __name__, list[bytes], Sizes)


class DiskUsageCounter:
    """Measures the disk usage of directories, without following links.

    Each file and directory is counted once, where it is first found.
    """

    def __init__(self) -> None:
        self._seen: set[int] = set()

    def measure(self, path: str) -> tuple[int, dict[str, int]]:
        """Return the bytes below ``path``, and those of its largest directories."""
        with suppress(OSError), userfiles.open_directory(path) as directory:
            if self._is_new(os.fstat(directory)):
                total, largest = self._below(directory, 0)
                return total, {printable_name(name): size for size, name in largest}
        return 0, {}

    def _below(self, directory: int, depth: int) -> tuple[int, Largest]:
        total = 0
        largest: Largest = []
        for name, status in directory_entries(directory):
            if not self._is_new(status):
                continue
            total += status.st_blocks * BLOCK_BYTES
            if stat.S_ISDIR(status.st_mode) and depth < DEPTH_MAX:
                size, inner = self._inside(directory, name, depth + 1)
                total += size
                if size >= NOTABLE_BYTES:
                    largest = heapq.nlargest(LARGEST_SHOWN, [*largest, _named(name, size, inner)])
        return total, largest

    def _inside(self, parent: int, name: str, depth: int) -> tuple[int, Largest]:
        with suppress(OSError):
            directory = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=parent)
            try:
                return self._below(directory, depth)
            finally:
                os.close(directory)
        return 0, []

    def _is_new(self, status: os.stat_result) -> bool:
        if status.st_nlink == 1 and not stat.S_ISDIR(status.st_mode):
            return True
        key = status.st_dev << 64 | status.st_ino
        is_new = key not in self._seen
        self._seen.add(key)
        return is_new


def directory_entries(directory: int) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the name and status of each entry, without following links."""
    with os.scandir(directory) as entries:
        for entry in entries:
            with suppress(OSError):  # the app is running
                yield entry.name, entry.stat(follow_symlinks=False)


def _named(name: str, size: int, inner: Largest) -> tuple[int, str]:
    if inner and inner[0][0] >= size * DOMINANT_SHARE:
        return inner[0][0], f"{name}/{inner[0][1]}"
    return size, name


def printable_name(name: str) -> str:
    """Replace the bytes of a file name that aren't UTF-8."""
    return os.fsencode(name).decode(errors="replace")


def main(request: list[bytes]) -> Sizes:
    """Return the disk usage and the largest subdirectories of each requested path."""
    return [*map(DiskUsageCounter().measure, map(os.fsdecode, request))]
