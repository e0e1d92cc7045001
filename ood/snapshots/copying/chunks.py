"""Lists a directory in chunks of a few dozen files, so that many can be compared at once.

A chunk ends at a file that is chosen by its inode, so a new or removed file changes only its own
chunk. A file system that lists files in another order each time only makes all chunks differ.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Container, Iterator
from hashlib import blake2b
from tempfile import SpooledTemporaryFile
from typing import NamedTuple

import msgspec

CHUNK_FILES = 31
"""Average files in a chunk; a prime, because inodes are allotted in powers of two."""
CHUNK_FILES_MAX = 256
"""Files at which a chunk ends, whatever their inodes."""
MEMORY_BYTES_MAX = 1 << 18
"""Size from which a listing is kept in a file: that of about 6,000 names."""
DIGEST_BYTES = 16

_HEADER = struct.Struct(f"{DIGEST_BYTES}sI")


class Chunk(NamedTuple):
    """Regular files that follow each other in a listing.

    :ivar key: a digest of their names and inodes.
    :ivar joined: their names, separated by slashes.
    """

    key: bytes
    joined: bytes

    @property
    def names(self) -> list[str]:
        return split_names(self.joined)


class ChunkedListing:
    """The entries of a directory, listed at once; a context manager. It examines no file.

    :param scratch: a directory for the listing, if that is large.
    :ivar directories: the names of subdirectories.
    :ivar others: the names of entries that are neither those nor regular files.
    """

    def __init__(self, directory: int | str, scratch: str) -> None:
        self.directories: set[str] = set()
        self.others: set[str] = set()
        self._directory = directory
        self._chunks = SpooledTemporaryFile(MEMORY_BYTES_MAX, dir=scratch)  # noqa: SIM115

    def __enter__(self) -> ChunkedListing:
        try:
            self._read()
        except OSError:
            self._chunks.close()
            raise
        return self

    def __exit__(self, *_: object) -> None:
        self._chunks.close()

    def __iter__(self) -> Iterator[Chunk]:
        self._chunks.seek(0)
        while header := self._chunks.read(_HEADER.size):
            key, size = _HEADER.unpack(header)
            yield Chunk(key, self._chunks.read(size))

    def names_outside(self, keys: Container[bytes]) -> Iterator[str]:
        """Yield the names of all entries but subdirectories and the files of some chunks."""
        yield from self.others
        for chunk in self:
            if chunk.key not in keys:
                yield from chunk.names

    def _read(self) -> None:
        names: list[str] = []
        inodes: list[int] = []
        with os.scandir(self._directory) as entries:
            for entry in entries:
                if entry.is_file(follow_symlinks=False):
                    names.append(entry.name)
                    inodes.append(inode := entry.inode())
                    if inode % CHUNK_FILES == 0 or len(names) == CHUNK_FILES_MAX:
                        self._add(names, inodes)
                        names, inodes = [], []
                elif entry.is_dir(follow_symlinks=False):
                    self.directories.add(entry.name)
                else:
                    self.others.add(entry.name)
        if names:
            self._add(names, inodes)

    def _add(self, names: list[str], inodes: list[int]) -> None:
        joined = join_names(names)
        self._chunks.write(_HEADER.pack(digest([joined, inodes]), len(joined)) + joined)


def digest(values: object) -> bytes:
    """Return a checksum of nested lists of numbers and bytes."""
    return blake2b(msgspec.msgpack.encode(values), digest_size=DIGEST_BYTES).digest()


def join_names(names: list[str]) -> bytes:
    return os.fsencode("/".join(names))


def split_names(joined: bytes) -> list[str]:
    return os.fsdecode(joined).split("/")
