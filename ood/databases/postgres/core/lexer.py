"""Splits a stream of PostgreSQL's SQL into statements, as psql does.

Memory is bounded by the longest statement; the rows of COPY pass in pieces.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property
from itertools import islice, pairwise
from typing import NamedTuple

from ood.errors import OodError

READ_BYTES = 1 << 20
"""Size of a read: large enough that Python's share of the time doesn't matter."""
STATEMENT_BYTES_MAX = 1 << 30
"""PostgreSQL's own limit for a message."""
HEAD_TOKENS = 8
"""Tokens that are enough to tell the kind of any statement."""
HEAD_TOKEN_CHARACTERS = 130
"""Length of the longest name, quoted; the rest of a string says nothing about the kind."""

_LETTER = rb"A-Za-z_\x80-\xff"
_SPACE = re.compile(rb"[\s;]*")
_WORD = re.compile(rb"[%s][%s0-9$]*" % (_LETTER, _LETTER))
_IN_WORD = re.compile(rb"[%s0-9$]" % _LETTER)
_TOKEN = re.compile(rb"[Ee](?=')|%s|[0-9]+|\S" % _WORD.pattern)
_DOLLAR_TAG = re.compile(rb"\$(?:[%s][%s0-9]*)?\$" % (_LETTER, _LETTER))
_COMMENT_MARK = re.compile(rb"/\*|\*/")
_LINE_END = re.compile(rb"[\r\n]")
# Repetitions are limited, because the matcher needs memory for each.
_ORDINARY = re.compile(rb"""(?:[^'"$;\\/-]+|(?<![Ee])'[^'\\]*'){0,500}""")
_ESCAPED = re.compile(rb"(?:[^'\\]+|\\.|''){0,500}", re.DOTALL)
_END_OF_ROWS = re.compile(rb"\n\\\.\r?\n")
_NESTING = re.compile(r"CREATE (OR REPLACE )?(FUNCTION|PROCEDURE|RULE) ")
_STRINGS = re.compile(r"SET (?:SESSION )?STANDARD_CONFORMING_STRINGS (?:=|TO) '?(\w+)")
_MORE = -1
"""In place of a position: the end isn't in the buffer."""


class DumpError(OodError):
    """A dump can't be loaded exactly."""

    code = "database"
    http_status = 502


def incomplete_dump_error(reason: str) -> DumpError:
    return DumpError(f"the dump is incomplete: {reason}", "create or copy it again")


class Token(NamedTuple):
    """A word, a quoted name, a string or a sign, with its position in the statement."""

    text: str
    start: int
    end: int

    @property
    def name(self) -> str:
        """The name or plain string that the token stands for."""
        quote = self.text[0]
        if quote in "'\"":
            return self.text[1:-1].replace(quote * 2, quote)
        return self.text.lower()


@dataclass(frozen=True)
class Statement:
    """One SQL statement of a PostgreSQL dump.

    :ivar text: from its first word, without the semicolon.
    :ivar standard: whether a backslash in an ordinary string is just a character.
    """

    text: bytes
    line: int = 0
    standard: bool = True

    def tokens(self) -> Iterator[Token]:
        text, position = self.text, 0
        while found := _TOKEN.search(text, position):
            start = found.start()
            quote = found.end() if text[start : start + 2] in {b"E'", b"e'"} else start
            position = max(_skip(text, quote, self.standard), found.end())
            if not text.startswith((b"--", b"/*"), start):
                yield Token(text[start:position].decode("utf-8", "replace"), start, position)

    @cached_property
    def head(self) -> str:
        """The first tokens in upper case, each followed by a space."""
        if self.text.startswith(b"INSERT "):  # dumps have millions
            return "INSERT "
        tokens = islice(self.tokens(), HEAD_TOKENS)
        return "".join(f"{token.text[:HEAD_TOKEN_CHARACTERS].upper()} " for token in tokens)

    @cached_property
    def has_rows(self) -> bool:
        """Whether :class:`CopyData` follow."""
        if not self.head.startswith("COPY "):
            return False
        return ("FROM", "STDIN") in pairwise(token.text.upper() for token in self.tokens())


class CopyData(NamedTuple):
    """A chunk of a COPY statement's rows, which may end mid-row; the last chunk is empty."""

    data: bytes


class Comment(NamedTuple):
    """A comment line between statements."""

    text: bytes


class PsqlCommand(NamedTuple):
    """A command for psql, which begins with a backslash."""

    text: str
    line: int


DumpItem = Statement | CopyData | Comment | PsqlCommand


def _skip(text: bytes, start: int, standard: bool) -> int:
    """Return the end of the string, quoted name or comment at ``start``, or else of its byte."""
    first = text[start : start + 1]
    if first == b"'" and (not standard or _has_prefix(text, start)):
        return _escaped_end(text, start)
    if first in {b"'", b'"'}:
        end = _after(text, first, start + 1)
        while end != _MORE and text.startswith(first, end):
            end = _after(text, first, end + 1)
        return end
    if first == b"$" and not _ends_word(text, start) and (tag := _DOLLAR_TAG.match(text, start)):
        return _after(text, tag[0], tag.end())
    if text.startswith(b"--", start):
        return _line_end(text, start)
    return _comment_end(text, start) if text.startswith(b"/*", start) else start + 1


def _ends_word(text: bytes, position: int) -> bool:
    return position > 0 and _IN_WORD.match(text, position - 1) is not None


def _has_prefix(text: bytes, quote: int) -> bool:
    return quote > 0 and text[quote - 1] in b"Ee" and not _ends_word(text, quote - 1)


def _after(text: bytes, mark: bytes, start: int) -> int:
    found = text.find(mark, start)
    return _MORE if found < 0 else found + len(mark)


def _run_end(pattern: re.Pattern[bytes], text: bytes, position: int) -> int:
    found = pattern.match(text, position)
    return found.end() if found else position


def _escaped_end(text: bytes, start: int) -> int:
    position = start + 1
    while (end := _run_end(_ESCAPED, text, position)) > position:
        position = end
    return position + 1 if text.startswith(b"'", position) else _MORE


def _line_end(text: bytes, start: int) -> int:
    found = _LINE_END.search(text, start)
    return found.start() if found else _MORE


def _comment_end(text: bytes, start: int) -> int:
    depth = 0
    for mark in _COMMENT_MARK.finditer(text, start):
        depth += 1 if mark[0] == b"/*" else -1
        if depth == 0:
            return mark.end()
    return _MORE


class _Nesting:
    """Follows the parentheses of a rule and the body of a routine, which may have semicolons."""

    def __init__(self) -> None:
        self._parentheses = self._blocks = 0

    def stays_open(self, part: Statement) -> bool:
        previous = ""
        for token in part.tokens():
            word = token.text.upper()
            self._parentheses += (word == "(") - (word == ")")
            if (previous, word) == ("BEGIN", "ATOMIC") and not self._parentheses:
                self._blocks += 1
            elif self._blocks and previous not in {".", "AS"}:
                self._blocks += (word == "CASE") - (word == "END")
            previous = word
        return self._parentheses > 0 or self._blocks > 0


class Lexer:
    """Splits a PostgreSQL dump into statements, COPY data, comments and psql commands.

    If the first line ends with CR LF, a terminal or Windows has converted all line breaks, also
    those in strings, and they are converted back.

    :param read: reads the dump, like the ``read`` method of a binary file.
    """

    def __init__(self, read: Callable[[int], bytes]) -> None:
        self._read = read
        self._buffer = b""
        self._position = 0
        self._line = 1
        self._standard = True
        self._converted: bool | None = None
        self._ended = False

    def __iter__(self) -> Iterator[DumpItem]:
        """Yield the items of the dump.

        :raises DumpError: the stream ends within a statement, or isn't SQL.
        """
        while self._skip_space():
            line, first = self._line, self._buffer[self._position : self._position + 2]
            if first == b"--":
                yield Comment(self._take(_line_end, "a comment"))
            elif first == b"/*":
                self._take(_comment_end, "a comment")
            elif first.startswith(b"\\"):
                yield PsqlCommand(
                    self._take(_line_end, "a command").decode("utf-8", "replace"), line
                )
            else:
                text = self._take(self._statement_end, "a statement")
                if b"\0" in text:
                    raise DumpError(
                        f"the dump is damaged, or isn't SQL: line {line} has a NUL byte"
                    )
                statement = Statement(text, line, self._standard)
                if strings := _STRINGS.match(statement.head):
                    self._standard = strings[1] not in {"OFF", "FALSE", "NO", "0"}
                yield statement
                if statement.has_rows:
                    yield from self._rows(line)

    def _fill(self) -> bool:
        """Read at least as much as is pending, so that scanning it again takes linear time."""
        if self._ended:
            return False
        pending = self._buffer[self._position :]
        if len(pending) > STATEMENT_BYTES_MAX:
            raise DumpError(f"the statement in line {self._line} is longer than PostgreSQL's 1 GB")
        data = self._read(max(READ_BYTES, len(pending)))
        for _ in range(2):  # a string's own CR LF has become CR CR LF
            data += self._read(1) if data.endswith(b"\r") else b""
        if self._converted is None and b"\n" in data:
            self._converted = data.partition(b"\n")[0].endswith(b"\r")
        self._ended = not data
        if self._converted:
            data = data.replace(b"\r\n", b"\n")
        self._buffer, self._position = pending + (data or b"\n"), 0
        return True

    def _advance(self, end: int) -> bytes:
        taken = self._buffer[self._position : end]
        self._position = end
        self._line += taken.count(b"\n")
        return taken

    def _skip_space(self) -> bool:
        """Go to the next item, and buffer two of its bytes; return False if there is none."""
        while True:
            self._advance(_run_end(_SPACE, self._buffer, self._position))
            if self._position + 1 < len(self._buffer):
                return True
            if not self._fill():
                return False

    def _take(self, find_end: Callable[[bytes, int], int], what: str) -> bytes:
        while (end := find_end(self._buffer, self._position)) == _MORE:
            if not self._fill():
                raise incomplete_dump_error(
                    f"it ends within {what} that begins in line {self._line}"
                )
        return self._advance(end)

    def _semicolon(self, text: bytes, position: int) -> int:
        while position != _MORE:
            position = _run_end(_ORDINARY, text, position)
            byte = text[position : position + 1]
            if byte == b";":
                return position
            if not byte:
                break
            if byte == b"\\":
                raise DumpError(
                    f"the statement in line {self._line} has a backslash outside its strings",
                    "ood doesn't run psql commands, and PostgreSQL can't load MySQL dumps",
                )
            position = _skip(text, position, self._standard)
        return _MORE

    def _statement_end(self, text: bytes, start: int) -> int:
        end = self._semicolon(text, start)
        if end == _MORE or text[start] not in b"Cc":
            return end
        part = Statement(text[start:end], standard=self._standard)
        if _NESTING.match(part.head):
            nesting = _Nesting()
            while end != _MORE and nesting.stays_open(part):
                start, end = end, self._semicolon(text, end + 1)
                part = Statement(text[start : max(start, end)], standard=self._standard)
        return end

    def _rows(self, line: int) -> Iterator[CopyData]:
        """Yield rows up to their end mark. The position stays one byte before the next piece, so
        that the line break before the mark is always in the buffer.
        """
        rest = self._take(lambda text, start: text.find(b"\n", start), "a statement")[1:].strip()
        if rest and not rest.startswith(b"--"):
            raise DumpError(f"line {line} continues after COPY, whose rows must begin a new line")
        self._line += 1
        while True:
            mark = _END_OF_ROWS.search(self._buffer, self._position)
            last = mark.start() if mark else len(self._buffer) - len(b"\n\\.\r\n")
            if last > self._position:
                data = self._buffer[self._position + 1 : last + 1]
                self._position = last
                self._line += data.count(b"\n")
                yield CopyData(data)
            if mark:
                self._position = mark.end() - 1
                yield CopyData(b"")
                return
            if not self._fill():
                raise incomplete_dump_error(f"it ends within the rows that begin in line {line}")
