"""Keeps the last lines of a worker."""

from __future__ import annotations

import re
from collections import deque

from ood.text.truncation import truncate

TAIL_LINES = 20
"""Lines to keep of each worker."""
TAIL_ERROR_LINES = 60
"""Lines of stderr: V8 writes about forty when it runs out of memory."""
TAIL_ERRORS_SHOWN = 10
"""Lines of stderr that are always included, however much was written to stdout since."""
TAIL_LINE_LENGTH = 500
DUMP_LINES_MAX = 500
"""How far back to look for an exception: database drivers attach much data to theirs."""
HEAD_LINES = 12
"""Lines to keep of an exception's beginning: its message, and where it was thrown."""

_CONTINUES = re.compile(r"\s|[\]})]|$|Node\.js v")
"""Start of a continuation line."""

Line = tuple[int, str]


class OutputTail:
    """Keeps the last lines of a worker's stdout and stderr, for crash reports."""

    def __init__(self) -> None:
        self._count = 0
        self._lines: dict[str, deque[Line]] = {
            "out": deque(maxlen=TAIL_LINES),
            "err": deque(maxlen=TAIL_ERROR_LINES),
        }
        self._head: list[Line] = []

    @property
    def err(self) -> tuple[str, ...]:
        """The lines on stderr, with the beginning of the last exception."""
        return tuple(text for _, text in sorted({*self._head, *self._lines["err"]}))

    def add(self, stream: str, texts: list[str]) -> None:
        texts = texts[-DUMP_LINES_MAX:]
        lines = [
            (number, truncate(text, TAIL_LINE_LENGTH))
            for number, text in enumerate(texts, self._count + 1)
        ]
        self._count += len(lines)
        self._lines[stream].extend(lines)
        if stream == "err":
            self._keep_head(lines)

    def _keep_head(self, lines: list[Line]) -> None:
        """Keep the last line that is followed only by continuation lines, as in an exception."""
        at = len(lines)
        while at and _CONTINUES.match(lines[at - 1][1]):
            at -= 1
        if at:  # else all lines belong to the previous message
            self._head = lines[at - 1 : at - 1 + HEAD_LINES]

    def last(self) -> tuple[str, ...]:
        """Return the last lines of both streams, in order.

        They start with the message of a long exception.
        """
        errors = list(self._lines["err"])
        shown = errors[-TAIL_ERRORS_SHOWN:]
        others = sorted([*errors[:-TAIL_ERRORS_SHOWN], *self._lines["out"]])
        room = TAIL_LINES - len(shown)
        last = sorted([*shown, *others[-room:]])
        if self._head and self._head[0] < last[0]:
            last[0] = self._head[0]
        return tuple(text for _, text in last)
