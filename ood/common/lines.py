"""Splits a stream of bytes into lines of limited length."""

from __future__ import annotations


class TooLongError(ValueError):
    pass


class LineSplitter:
    """Splits a stream of bytes into lines of limited length.

    :ivar limit_bytes: maximum length of a line.
    """

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._rest = b""

    def feed(self, data: bytes) -> list[bytes]:
        """Return the lines that ``data`` completes, without line terminators.

        :raises TooLongError: a line is longer than ``limit_bytes``.
        """
        *lines, self._rest = (self._rest + data).split(b"\n")
        if len(self._rest) > self.limit_bytes or any(len(one) > self.limit_bytes for one in lines):
            raise TooLongError(f"a line is longer than {self.limit_bytes} bytes")
        return lines

    def feed_pieces(self, data: bytes) -> list[bytes]:
        """Like :meth:`feed`, but split long lines instead of raising."""
        *lines, rest = (self._rest + data).split(b"\n")
        limit = self.limit_bytes
        whole = [piece for line in lines for piece in self._pieces(line)]
        while len(rest) >= limit:
            whole.append(rest[:limit])
            rest = rest[limit:]
        self._rest = rest
        return whole

    def _pieces(self, line: bytes) -> list[bytes]:
        limit = self.limit_bytes
        if len(line) <= limit:
            return [line]
        return [line[start : start + limit] for start in range(0, len(line), limit)]

    @property
    def partial(self) -> bytes:
        """The incomplete line."""
        return self._rest

    def rest(self) -> bytes:
        """Return and forget the incomplete line."""
        rest, self._rest = self._rest, b""
        return rest
