"""Finds the files of which a copy exists already, so that they are neither read nor stored again.

A file is unchanged if its inode, ctime and size are, wherever it has moved. The mtime proves
nothing, because programs can set it: npm gives all unpacked files the same one.
"""

from __future__ import annotations

import json
import os
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from urllib.parse import unquote_to_bytes

import msgspec

from ood.common.atomic import replace_file
from ood.system.filecopy import have_same_content, link_open_file
from ood.system.live_copy import is_recent_timestamp

INDEX = ".index"
"""Suffix of the file beside the copy of a tree that holds its index."""

Version = list[int]
"""Inode, device, size and ctime of an original. Only the inode if no later status may match it."""
IndexRecord = tuple[Version, int]
"""The version of an original, and the inode of its copy."""


def version_of(status: os.stat_result) -> Version:
    """Return a file's inode, device, size and ctime, which show whether it has changed."""
    return [status.st_ino, status.st_dev, status.st_size, status.st_ctime_ns]


def version_to_record(status: os.stat_result) -> Version:
    """Return the fingerprint by which a later snapshot recognises a file as unchanged.

    A file that has only just changed gets one that never matches.
    """
    return [status.st_ino] if is_recent_timestamp(status.st_ctime) else version_of(status)


@dataclass
class FileIndex:
    """An index of a copied tree's files, with the version of each original.

    The next snapshot uses it to skip unchanged files. Losing it only costs time and space.

    :ivar files: by path, the original's fingerprint and the copy's inode. Read-only files are
        omitted, as are all but one name of a hard-linked file.
    :ivar databases: by path, the checksum of a database, and whether SQLite has made the copy.
    """

    files: dict[str, IndexRecord] = field(default_factory=dict)
    databases: dict[str, tuple[str, bool]] = field(default_factory=dict)

    @classmethod
    def read(cls, copy: str) -> FileIndex:
        # msgspec is faster, but only json preserves names that aren't UTF-8.
        for decode in (msgspec.json.decode, json.loads):  # noqa: TID251 - our record
            with suppress(OSError, ValueError, msgspec.DecodeError):
                return cls(*decode(Path(copy + INDEX).read_bytes()))
        with suppress(OSError, ValueError, KeyError):  # older snapshots have this instead
            old = json.loads(Path(f"{copy}.json").read_bytes())["versions"]  # noqa: TID251
            return cls({os.fsdecode(unquote_to_bytes(key)): (old[key][:1], 0) for key in old})
        return cls()

    def write(self, copy: str) -> None:
        """Store the index. The files must be on disk, because it vouches for them after a crash."""
        try:
            text = msgspec.json.encode([self.files, self.databases])
        except UnicodeEncodeError:
            text = json.dumps([self.files, self.databases]).encode()
        replace_file(Path(copy + INDEX), text, durable=False)


class ReusableFiles:
    """Hard-links unchanged files from an earlier snapshot, instead of copying them again.

    That snapshot may be removed at any time.

    :param trees: the paths of that snapshot's directory trees.
    """

    def __init__(self, trees: Sequence[str] = ()) -> None:
        self._trees = trees
        self.exist = bool(trees)
        self._claims: dict[int, tuple[int, int]] = {}
        self._pass = 0

    @cached_property
    def _indexes(self) -> dict[str, FileIndex]:
        return {tree: FileIndex.read(tree) for tree in self._trees}

    @cached_property
    def _by_inode(self) -> dict[int, tuple[str, str]]:
        return {
            version[0]: (tree, path)
            for tree, index in self._indexes.items()
            for path, (version, _) in index.files.items()
        }

    def begin_tree(self) -> None:
        self._pass += 1

    def claim(self, copy: int, original: int) -> bool:
        """Reserve a copy for an original, both given by inode; return whether it was available.

        If two files shared a copy, a restore would make them hard links of each other.
        """
        other = self._claims.get(copy)
        if other is not None and (other[0] != original or other[1] == self._pass):
            return False
        self._claims[copy] = original, self._pass
        return True

    def link_unchanged(self, status: os.stat_result, target: str) -> tuple[FileIndex, str] | None:
        """Hard-link the copy of an unchanged file; return the index that lists it, and its path."""
        if (found := self._by_inode.get(status.st_ino)) is None:
            return None
        tree, path = found
        version, copy = self._indexes[tree].files[path]
        if version != version_of(status) or not self.claim(copy, status.st_ino):
            return None
        try:
            os.link(f"{tree}/{path}", target, follow_symlinks=False)
        except OSError:  # it has too many links, or is gone
            return None
        return self._indexes[tree], path

    def link_equal(self, source: int, status: os.stat_result, path: str, target: str) -> int | None:
        """Hard-link a copy with the same content and metadata; return its inode.

        This finds a file that was renamed or linked, and a package's file in another release.
        """
        candidates = [self._by_inode[status.st_ino]] if status.st_ino in self._by_inode else []
        for tree, index in self._indexes.items():
            if path in index.files and (tree, path) not in candidates:
                candidates.append((tree, path))
        for found in candidates:
            with suppress(OSError), open("/".join(found), "rb", buffering=0) as file:
                copy = os.fstat(file.fileno())
                if (
                    comparable_metadata(copy) == comparable_metadata(status)
                    and copy.st_size == status.st_size
                    and have_same_content(source, file.fileno())
                    and os.fstat(source).st_ctime_ns == status.st_ctime_ns
                    and self.claim(copy.st_ino, status.st_ino)
                ):
                    link_open_file(file.fileno(), target)
                    return copy.st_ino
        return None


def comparable_metadata(status: os.stat_result) -> tuple[int, ...]:
    """Return the mode, owner, group and mtime, which a copy shares with its original."""
    return status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns
