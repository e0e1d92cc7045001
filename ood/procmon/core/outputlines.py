"""Limits programs' output."""

from __future__ import annotations

from collections import deque


class LineTruncator:
    """Splits output into lines and truncates long ones.

    :param limit_bytes: maximum length of a line.
    """

    def __init__(self, limit_bytes: int) -> None:
        self._limit = limit_bytes
        self._parts: list[bytes] = []
        self._room = limit_bytes
        self._cut = 0

    def feed(self, data: bytes) -> list[bytes]:
        """Return the lines that ``data`` completes, without line terminators."""
        first, *others = data.split(b"\n")
        self._add(first)
        if not others:
            return []
        *whole, rest = others
        lines = [self.rest()]
        for line in whole:
            if len(line) > self._limit:
                self._add(line)
                line = self.rest()  # noqa: PLW2901 - the same line, cut
            lines.append(line)
        self._add(rest)
        return lines

    def rest(self) -> bytes:
        """Return and forget the incomplete line."""
        line = b"".join(self._parts)
        if self._cut:
            line += b" ... (%d more bytes)" % self._cut
        self._parts, self._room, self._cut = [], self._limit, 0
        return line

    def _add(self, part: bytes) -> None:
        kept = part[: self._room]
        if kept:
            self._parts.append(kept)
            self._room -= len(kept)
        self._cut += len(part) - len(kept)


class TokenBucket:
    """A token bucket for output.

    Once it is empty, nothing is allowed until a part is refilled, so that a flood is reported only
    a few times.

    :param burst: its size.
    :param per_second: its refill rate.
    :param enough: the amount to refill after it was empty.
    """

    def __init__(self, now: float, burst: float, per_second: float, enough: float) -> None:
        self._burst = self._left = burst
        self._per_second = per_second
        self._enough = enough
        self._counted_at = now
        self._spent = False

    def take(self, now: float, cost: float) -> bool:
        """Return whether output of this cost is allowed."""
        earned = (now - self._counted_at) * self._per_second
        self._left = min(self._left + earned, self._burst)
        self._counted_at = now
        self._spent = self._left < max(cost, self._enough if self._spent else 0)
        if not self._spent:
            self._left -= cost
        return not self._spent


class OverflowBuffer:
    """Counts lines dropped in a flood, and keeps the flood's tail, which may explain a death.

    :param kept_bytes: size of the end to keep, plus up to one chunk.
    """

    def __init__(self, kept_bytes: int) -> None:
        self._kept = kept_bytes
        self._pieces: deque[bytes] = deque()
        self._size = 0
        self._lines = 0
        self._lost = False

    def add(self, data: bytes) -> None:
        self._pieces.append(data)
        self._size += len(data)
        self._lines += data.count(b"\n")
        while self._size - len(self._pieces[0]) >= self._kept:
            self._size -= len(self._pieces.popleft())
            self._lost = True

    def end(self) -> tuple[int, bytes]:
        """Return the number of dropped lines, and the data after them."""
        data = b"".join(self._pieces)
        if self._lost:  # it starts in the middle of a line
            data = data.partition(b"\n")[2] or data
        return self._lines - data.count(b"\n"), data
