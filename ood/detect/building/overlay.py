"""A tree of files as it will be after some changes."""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Mapping, Sequence

from ood.detect.core.project import Files


class FileOverlay:
    """A view of a file tree with some files added, replaced or hidden in memory.

    :param changes: the new content by path; None hides a file.
    """

    def __init__(self, files: Files, changes: Mapping[str, str | None]) -> None:
        self._files, self._changes = files, changes

    def text(self, name: str) -> str | None:
        return self._changes[name] if name in self._changes else self._files.text(name)

    def has(self, name: str) -> bool:
        return self._changes[name] is not None if name in self._changes else self._files.has(name)

    def has_directory(self, name: str) -> bool:
        return self._files.has_directory(name)

    def names(self, directory: str) -> Sequence[str]:
        paths = (posixpath.split(path) for path in self._changes if self.has(path))
        added = (name for parent, name in paths if parent == directory)
        return sorted({*self._files.names(directory), *added})

    def walk(self, directory: str) -> Iterable[str]:
        """Return the files below a directory as they are before the changes."""
        return self._files.walk(directory)
