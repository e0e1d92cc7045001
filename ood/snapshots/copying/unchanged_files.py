"""Finds files of which an earlier snapshot has a copy, so that they aren't stored again."""

from __future__ import annotations

import os
import sqlite3
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import suppress
from functools import cached_property

from ood.snapshots.copying.file_index import FileIndex, FileRecord, version_of
from ood.snapshots.copying.metadata import comparable_metadata
from ood.system.filecopy import have_same_content, link_open_file


class ReusableFiles:
    """Hard-links unchanged files from an earlier snapshot, instead of copying them again.

    That snapshot may be removed at any time.

    :param trees: the paths of that snapshot's directory trees.
    :param filled: the indexes of all trees that get the links.
    """

    def __init__(self, trees: Sequence[str] = (), filled: Collection[FileIndex] = ()) -> None:
        self._trees, self._filled = trees, filled
        self.exist = bool(trees)
        self._current = FileIndex()
        self._visited: set[str] = set()

    @cached_property
    def _indexes(self) -> dict[str, FileIndex]:
        return {tree: FileIndex.read(tree) for tree in self._trees if os.path.isdir(tree)}

    def close(self) -> None:
        for index in vars(self).get("_indexes", {}).values():
            index.close()

    def begin_tree(self, index: FileIndex) -> None:
        self._current, self._visited = index, set()

    def begin_directory(self, prefix: str) -> None:
        if self.exist:
            self._visited.add(prefix)

    def _claim(self, copy: int, original: int) -> bool:
        """Reserve a copy for an original, both given by inode; return whether it was available.

        If two files shared a copy, a restore would make them hard links of each other. A directory
        that has yet to be brought up to date loses its claim: the file has probably moved.
        """
        others = (index.of_copy(copy) for index in self._filled if index is not self._current)
        if any(other is not None and other.original != original for other in others):
            return False
        if (holder := self._current.of_copy(copy)) is not None:
            prefix = holder.path[: holder.path.rfind("/") + 1]
            if prefix in self._visited:
                return False
            self._current.remove_file(holder.path)
            self._current.remove_chunks(prefix)
        return True

    def _search(
        self, find: Callable[[FileIndex], FileRecord | None]
    ) -> Iterator[tuple[str, FileRecord]]:
        """Yield the paths and records of the earlier copies that a search finds."""
        for tree, index in self._indexes.items():
            with suppress(sqlite3.Error):  # it is damaged, or gone
                if (record := find(index)) is not None:
                    yield f"{tree}/{record.path}", record

    def link_unchanged(self, status: os.stat_result, target: str) -> FileRecord | None:
        """Hard-link the copy of an unchanged file; return its record in the earlier snapshot."""
        for path, record in self._search(lambda index: index.of_original(status.st_ino)):
            if record.version == version_of(status) and self._claim(record.copy, status.st_ino):
                with suppress(OSError):  # it has too many links, or is gone
                    os.link(path, target, follow_symlinks=False)
                    return record
        return None

    def link_equal(self, source: int, status: os.stat_result, path: str, target: str) -> int | None:
        """Hard-link a copy with the same content and metadata; return its inode.

        This finds a file that was renamed or linked, and a package's file in another release.
        """
        by_inode = self._search(lambda index: index.of_original(status.st_ino))
        by_path = self._search(lambda index: index.at(path))
        for found in dict((*by_inode, *by_path)):
            with suppress(OSError), open(found, "rb", buffering=0) as file:
                copy = os.fstat(file.fileno())
                if (
                    comparable_metadata(copy) == comparable_metadata(status)
                    and copy.st_size == status.st_size
                    and have_same_content(source, file.fileno())
                    and os.fstat(source).st_ctime_ns == status.st_ctime_ns
                    and self._claim(copy.st_ino, status.st_ino)
                ):
                    link_open_file(file.fileno(), target)
                    return copy.st_ino
        return None
