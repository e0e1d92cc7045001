"""Finds and replaces a release's name in files, where tools have recorded absolute paths.

All names have the same length, so this works for any uncompressed format.
"""

from __future__ import annotations

import os
from collections.abc import Iterator

PIECE_BYTES = 1 << 16
"""Bytes to search at a time: malloc would map each larger piece anew."""


def release_name_offsets(file: int, release: str) -> Iterator[int]:
    """Yield the byte offsets at which the name ``release`` occurs in an open file."""
    name, start = release.encode(), 0
    while piece := os.pread(file, PIECE_BYTES + len(name) - 1, start):
        found = piece.find(name)
        while found >= 0:
            yield start + found
            found = piece.find(name, found + len(name))
        if len(piece) <= PIECE_BYTES:
            return
        start += PIECE_BYTES


def relocate(path: str, old: str, new: str) -> None:
    """Replace the release name ``old`` with ``new`` inside a file, in place.

    No other user may control ``path``.
    """
    with open(path, "r+b", buffering=0) as file:
        for offset in release_name_offsets(file.fileno(), old):
            os.pwrite(file.fileno(), new.encode(), offset)
