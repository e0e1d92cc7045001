"""Entries of archives, independent of the format, and the request to unpack one."""

from __future__ import annotations

from dataclasses import dataclass
from typing import IO

NO_ARCHIVE = 3
"""Error code of the unpacker for a file that isn't an archive and may not be meant as one."""


@dataclass(frozen=True)
class UnpackRequest:
    """A request to fill the directory ``root`` from an archive.

    :ivar keep: see :meth:`.extractor.Extractor.finish`.
    :ivar url: where to download the archive; empty if it is the standard input.
    """

    root: str
    keep: str = ""
    url: str = ""


class ArchiveError(Exception):
    """The archive can't be used.

    :ivar hint: what to do about it.
    """

    def __init__(self, problem: str, hint: str = "") -> None:
        super().__init__(problem)
        self.hint = hint


class NoArchiveError(ArchiveError):
    """The file is not an archive."""


@dataclass(frozen=True)
class ArchiveEntry:
    """A file, directory or link in an archive.

    :ivar name: its path with slashes, as in the archive.
    :ivar content: content of a file; None for other entries.
    :ivar mode: its permissions; None if the archive has none, as from Windows.
    :ivar modified: seconds since the epoch.
    :ivar link: target of a symbolic link.
    :ivar same_as: target of a hard link, an earlier file.
    """

    name: str
    content: IO[bytes] | None = None
    mode: int | None = None
    modified: float = 0.0
    link: str = ""
    same_as: str = ""
