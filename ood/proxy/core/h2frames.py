"""Checks of HTTP/2 frames that the libraries omit (RFC 9113 4.1)."""

from __future__ import annotations

from collections import deque
from collections.abc import Container
from typing import Final

PREFACE_BYTES = 24
HEAD_BYTES: Final = 9
"""Length of a frame header."""
GAPS_MAX = 16
"""Maximum number of gaps in stream IDs to remember; ordinary clients leave none."""

_DATA: Final = 0
_HEADERS: Final = 1
_PRIORITY: Final = 2


def _uint24(data: bytes, at: int) -> int:
    """Read a 24-bit number; unlike ``int.from_bytes``, this allocates nothing when compiled."""
    return data[at] << 16 | data[at + 1] << 8 | data[at + 2]


def bytes_by_stream(frames: bytes) -> dict[int, int]:
    """Return the size of each stream's frames, with their headers."""
    sizes: dict[int, int] = {}
    at = 0
    while at + HEAD_BYTES <= len(frames):
        number = (frames[at + 5] & 0x7F) << 24 | _uint24(frames, at + 6)
        size = HEAD_BYTES + _uint24(frames, at)
        sizes[number] = sizes.get(number, 0) + size
        at += size
    return sizes


class FrameReader:
    """Scans HTTP/2 frame headers for protocol errors that the library ignores.

    :ivar late: size of data for closed streams.
    """

    __slots__ = ("_gaps", "_held", "_newest", "_skip", "late")

    def __init__(self) -> None:
        self._skip = PREFACE_BYTES
        self._held = b""
        self._newest = 0
        self._gaps: deque[range] = deque(maxlen=GAPS_MAX)
        self.late = 0

    def read(self, data: bytes, streams: Container[int]) -> bool:
        """Check received data; return false if the connection has to be closed.

        nghttp2 ignores new streams whose ID is too low, and PRIORITY for stream 0; both are
        connection errors (5.1.1, 6.3).

        :param streams: numbers of open streams.
        """
        if self._held:
            data, self._held = self._held + data, b""
        at, size = self._skip, len(data)
        while at + HEAD_BYTES <= size:
            kind = data[at + 3]
            length = _uint24(data, at)
            if kind <= _PRIORITY:
                number = (data[at + 5] & 0x7F) << 24 | _uint24(data, at + 6)
                if kind == _DATA:
                    if number not in streams:
                        self.late += length
                elif not number or (kind == _HEADERS and not self._may_begin(number)):
                    return False
            at += HEAD_BYTES + length
        if at < size:
            self._held = data[at:]
            at = size
        self._skip = at - size
        return True

    def _may_begin(self, number: int) -> bool:
        """Whether HEADERS are valid on a stream: as its first frame, or with trailers."""
        newest = self._newest
        if number <= newest:
            return not any(number in gap for gap in self._gaps)
        if number > newest + 2:
            self._gaps.append(range(newest + 1, number))
        self._newest = number
        return True
