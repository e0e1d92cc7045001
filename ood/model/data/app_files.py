"""An app's files, as the API lists and edits them."""

from __future__ import annotations

from typing import Literal

import msgspec

HOME = "~"
"""Begins a path in an app's data directory; other paths are relative to the app's directory."""

Persistence = Literal["persistent", "temporary", "release", "mixed", "separate", "missing"]


class FileEntry(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An entry of a directory. For a symlink, all but the name describe its target.

    :ivar size: in bytes.
    :ivar modified: RFC 3339 in UTC.
    :ivar writable: whether the app may change it.
    :ivar persistence: whether it survives updates (persistent), may be set aside or left behind
        (temporary), comes with each release (release), or is a directory with any of those (mixed).
        In the data directory, it may be among symlinks into a directory of the app without being
        there itself (separate). A symlink may have no target (missing).
    """

    name: str
    type: Literal["file", "directory", "other"]
    size: int
    modified: str
    is_link: bool
    writable: bool
    persistence: Persistence


class FileList(msgspec.Struct, frozen=True, kw_only=True):
    """A page of a directory's entries: directories first, then by name.

    :ivar more: whether further pages follow.
    """

    files: tuple[FileEntry, ...]
    more: bool


class TextFile(msgspec.Struct, frozen=True, kw_only=True):
    """A small UTF-8 file.

    :ivar version: identifies this content; saving fails unless the file still has it.
    """

    content: str
    version: str
