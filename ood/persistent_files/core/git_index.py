"""Reads the list of a checkout's tracked files. git itself would obey the checkout's settings."""

from __future__ import annotations

import hashlib
import struct
from typing import NamedTuple

from ood.model.data.persistent_files import FileVersion

_HEADER = struct.Struct(">4sII")
_ENTRY = struct.Struct(">8xII20xI20sH")
_EXTENDED = 0x4000
_LENGTH = 0xFFF


class TrackedFile(NamedTuple):
    """A file as git has checked it out; ``digest`` is its :func:`blob_digest`."""

    digest: str
    version: FileVersion


def blob_digest(content: bytes) -> str:
    """Return git's ID for a file's content."""
    return hashlib.sha1(b"blob %d\0%b" % (len(content), content)).hexdigest()  # noqa: S324


def parse_index(index: bytes) -> dict[str, TrackedFile]:
    """Return the entries of ``.git/index``; none if it is damaged, split, or uses SHA-256."""
    try:
        return _entries(index)
    except (struct.error, ValueError, IndexError):
        return {}


def _entries(index: bytes) -> dict[str, TrackedFile]:
    signature, version, count = _HEADER.unpack_from(index)
    if signature != b"DIRC" or version not in {2, 3, 4}:
        return {}
    entries, start, path = {}, _HEADER.size, b""
    for _ in range(count):
        seconds, nanoseconds, size, blob, flags = _ENTRY.unpack_from(index, start)
        at, prefix = start + _ENTRY.size + (2 if flags & _EXTENDED else 0), b""
        if version == 4:  # the previous path, without a number of bytes at its end
            dropped = index[at] & 0x7F
            if index[at] & 0x80:
                at += 1
                dropped = (dropped + 1) << 7 | index[at]
            at, prefix = at + 1, path[: len(path) - dropped]
        end = index.index(b"\0", at)
        path = prefix + index[at:end]
        if not path or len(path) != flags & _LENGTH:
            return {}
        entries[path.decode(errors="surrogateescape")] = TrackedFile(
            blob.hex(), (seconds * 10**9 + nanoseconds, size)
        )
        start = end + 1 if version == 4 else start + (end - start + 8) // 8 * 8
    return {} if index.startswith(b"link", start) else entries
