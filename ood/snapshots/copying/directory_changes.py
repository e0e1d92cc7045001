"""Finds the entries of a directory that may differ from its copy, with one ``stat`` for each file.

The index has a record of each chunk of ordinary files that the copy has. While their versions are
the same, they need no other work, and no memory.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Collection, Iterator

import msgspec

from ood.snapshots.copying.chunks import Chunk, ChunkedListing, digest, join_names, split_names
from ood.snapshots.copying.directory_entries import may_have_database
from ood.snapshots.copying.file_index import FileIndex, version_fields
from ood.system.elf import is_program
from ood.system.live_copy import is_recent_timestamp

REST = b""
"""The key under which the index has the names of a directory's entries outside its chunks."""


class ChunkRecord(msgspec.Struct, array_like=True):
    """A digest of the versions of a chunk's files, and what they add to the tree's summary."""

    versions: bytes
    files: int
    size: int
    users: set[int]
    groups: set[int]
    has_programs: bool


_decode = msgspec.msgpack.Decoder(ChunkRecord).decode


class DirectoryChanges:
    """Compares an open directory with the index of its copy, and later updates that index.

    :param prefix: the directory's path in the tree, with a trailing slash.
    :ivar names: the entries of the directory that have to be examined one by one.
    :ivar held: the entries of the copy for which the same goes.
    """

    def __init__(self, index: FileIndex, source: int, target: str, prefix: str) -> None:
        self.names: set[str] = set()
        self.held: list[str] = []
        self._index, self._source, self._target, self._prefix = index, source, target, prefix
        self._outdated: dict[bytes, bytes] = {}
        self._new: list[tuple[Chunk, ChunkRecord]] = []
        self._has_unchanged = False

    def list_all(self) -> None:
        """Have all entries examined, instead of looking for unchanged ones."""
        self.names, self.held = {*os.listdir(self._source)}, os.listdir(self._target)

    def find_unchanged(self, excluded: Collection[str], *, ahead: bool) -> Iterator[ChunkRecord]:
        """Yield the chunks that need no work, and leave all other entries in ``names``.

        :param excluded: names that the copy must not have.
        :param ahead: whether names and inodes suffice, because another pass will follow.
        """
        self._outdated = self._index.chunks(self._prefix)
        is_indexed = bool(self._outdated)
        with ChunkedListing(self._source, self._target) as listing:
            self.names = listing.directories | listing.others
            others = join_names([*self.names])
            has_database = may_have_database(others) or any(
                may_have_database(chunk.joined) for chunk in listing
            )
            for chunk in listing:
                is_special = has_database or any(name in chunk.names for name in excluded)
                if not is_special and (record := self._compare(chunk, ahead=ahead)):
                    del self._outdated[chunk.key]
                    self._has_unchanged = True
                    yield record
                else:
                    self.names.update(chunk.names)
        for key in self._outdated:
            self.held += split_names(self._index.names_in_chunk(self._prefix, key))
        if not is_indexed:
            self.held = os.listdir(self._target)

    def _compare(self, chunk: Chunk, *, ahead: bool) -> ChunkRecord | None:
        """Return the record of an unchanged chunk; prepare a new one for any other."""
        stored = self._outdated.get(chunk.key)
        record = None if stored is None else _decode(stored)
        if record is not None and ahead:
            return record
        source, lstat = self._source, os.lstat
        try:
            statuses = [lstat(name, dir_fd=source) for name in chunk.joined.split(b"/")]
        except FileNotFoundError:
            return None
        versions = digest([*map(version_fields, statuses)])
        if record is not None and record.versions == versions:
            return record
        if all(map(_is_ordinary, statuses)):
            self._new.append((chunk, self._describe(chunk, statuses, versions)))
        return None

    def _describe(
        self, chunk: Chunk, statuses: list[os.stat_result], versions: bytes
    ) -> ChunkRecord:
        files = zip(chunk.names, statuses, strict=True)
        return ChunkRecord(
            versions,
            files=len(statuses),
            size=sum(status.st_size for status in statuses),
            users={status.st_uid for status in statuses},
            groups={status.st_gid for status in statuses},
            has_programs=any(is_program(name, self._source, one.st_mode) for name, one in files),
        )

    def record(self, handled: Collection[str], is_plain: Callable[[str], bool]) -> None:
        """Update the index, now that the copy is up to date.

        A file that has changed since the comparison does no harm: its chunk will never match.

        :param handled: the names that were examined one by one.
        :param is_plain: whether the tree's summary has no entry of its own for a path.
        """
        index, prefix = self._index, self._prefix
        for key in self._outdated:
            index.remove_chunk(prefix, key)
        if not (self._has_unchanged or self._new):
            return
        rest = {name for name in handled if os.path.lexists(f"{self._target}/{name}")}
        has_chunks = self._has_unchanged
        for chunk, record in self._new:
            if all(name in rest and is_plain(prefix + name) for name in chunk.names):
                index.add_chunk(prefix, chunk.key, msgspec.msgpack.encode(record), chunk.joined)
                rest.difference_update(chunk.names)
                has_chunks = True
        if has_chunks and rest:
            index.add_chunk(prefix, REST, b"", join_names([*rest]))


def _is_ordinary(status: os.stat_result) -> bool:
    """Whether a file has one name, and its next change is sure to show in its version."""
    is_single_file = stat.S_ISREG(status.st_mode) and status.st_nlink == 1
    return is_single_file and not is_recent_timestamp(status.st_ctime)
