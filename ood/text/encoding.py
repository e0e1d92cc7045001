"""Decodes text, whichever editor saved it.

A byte-order mark decides; without one it is UTF-8, or UTF-16 if every other byte is NUL. Anything
else comes from an old Western Windows program, or is unknown: such text is refused rather than
guessed, because a wrong guess would only show much later.
"""

from __future__ import annotations

import codecs
import re
from typing import NamedTuple

LEGACY = "windows-1252"
"""The code page of Windows in Western Europe and America; it includes all of Latin-1's letters."""

_BOMS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),  # starts with the UTF-16 BOM
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_NOT_WESTERN = re.compile(
    # Three consecutive accented letters indicate another alphabet. A non-letter of windows-1252
    # inside a word indicates a DOS or classic Mac encoding.
    rb"[\x80-\xff]{3}|[\x81\x8d\x8f\x90\x9d]"
    rb"|(?<=[A-Za-z])[\x80\x82-\x84\x86-\x8b\x8e\x91\x93-\x95\x98-\x9b\x9e\x9f](?=[a-z])"
)
_MIXED = re.compile(rb"\xc3[\x80-\xbf]")
"""An accented letter in UTF-8; in windows-1252 these two characters never occur together."""
_LINE_END = re.compile(r"\r\n?|\n")


class Position(NamedTuple):
    """A position in a text, with columns in characters; both count from 1."""

    line: int
    column: int

    def __str__(self) -> str:
        return f"line {self.line}, column {self.column}"


class TextError(ValueError):
    """An error in a text, with its position.

    :ivar problem: the error, and the expected text.
    """

    def __init__(self, problem: str, position: Position) -> None:
        super().__init__(f"{position}: {problem}")
        self.problem = problem
        self.position = position


def position(text: str, index: int) -> Position:
    """Return the position of character ``index``, for any style of line ending."""
    ends = [match.end() for match in _LINE_END.finditer(text, 0, index)]
    return Position(len(ends) + 1, index - (ends[-1] if ends else 0) + 1)


def encoding_of(data: bytes) -> tuple[str, int]:
    """Return the encoding of ``data``, and the length of its byte-order mark.

    :raises TextError: the encoding is unknown.
    """
    for mark, name in _BOMS:
        if data.startswith(mark):
            return name, len(mark)
    if len(data) > 1 and (data[0] == 0) != (data[1] == 0):
        return ("utf-16-be" if data[0] == 0 else "utf-16-le"), 0
    try:
        data.decode("utf-8")
    except UnicodeDecodeError as error:
        mixed, odd = _MIXED.search(data), _NOT_WESTERN.search(data)
        if not mixed and odd is None:
            return LEGACY, 0
        raise _unreadable(data, error, None if mixed else odd) from None
    return "utf-8", 0


def _unreadable(data: bytes, error: UnicodeDecodeError, odd: re.Match[bytes] | None) -> TextError:
    """Return the error for a text that begins as UTF-8, or has an unknown encoding.

    :param odd: a byte sequence that no known encoding has; None if only one character isn't UTF-8.
    """
    before = data[: error.start].decode("utf-8")
    where = position(before, len(before))
    if error.start >= len(data) - 3 and error.reason == "unexpected end of data":
        return TextError("the text is cut off within a character", where)
    if odd is None:
        problem = "this character is not UTF-8, unlike the rest; save it all as UTF-8"
        return TextError(problem, where)
    problem = "the encoding of this character can't be determined; save it as UTF-8"
    return TextError(problem, position(data[: odd.start()].decode("latin-1"), odd.start()))


def decode(data: bytes) -> str:
    """Return the text of ``data`` without a byte-order mark.

    :raises TextError: its encoding is unknown, or it is damaged.
    """
    encoding, skip = encoding_of(data)
    try:
        return data[skip:].decode(encoding)
    except UnicodeDecodeError as error:
        before = data[skip : skip + error.start].decode(encoding, "replace")
        problem = (
            f"the text begins as {encoding.upper()}, but changes encoding here; save it as UTF-8"
        )
        raise TextError(problem, position(before, len(before))) from None


def decode_leniently(data: bytes) -> str:
    """Decode ``data``, replacing invalid characters; for callers that can't report errors.

    If most lines end with a bare CR, those become LF. In other texts a bare CR may be data.
    """
    try:
        text = decode(data)
    except TextError:
        text = data.decode("utf-8-sig", "replace")
    converted, count = re.subn(r"\r(?!\n)", "\n", text)
    return converted if count >= text.count("\n") else text


def decode_line(data: bytes) -> str:
    """Decode a single line of file or program output, such as a password.

    :raises TextError: as :func:`decode`.
    """
    return _LINE_END.split(decode(data), maxsplit=1)[0]


_COLOURS = re.compile(r"\x1b\[[0-9;:?]*[mGKhl]")


def without_colours(text: str) -> str:
    """Return ``text`` without escape sequences for colours, and those that redraw a line."""
    return _COLOURS.sub("", text)
