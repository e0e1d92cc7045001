"""Splits a dump for MariaDB into statements, as its client does, and statements into tokens."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import lru_cache
from itertools import islice

from ood.errors import OodError

READ_BYTES = 1 << 20
STATEMENT_BYTES_MAX = 1 << 30
"""The protocol's largest packet; it also bounds the memory for a quote that is never closed."""
LOOKAHEAD_BYTES = 1024
"""Enough for a delimiter, a line with a client's command, or the start of a comment."""
HEAD_TOKENS = 12
"""Tokens that suffice to tell a statement's kind."""

_SANDBOX = re.compile(rb"/\*M?!999999\\- enable the sandbox mode \*/")
_SPACE = re.compile(rb"\s*")
_COMMENT = re.compile(rb"#|--|/\*(?!M?!)")
_INNER_COMMENT = re.compile(rb"#|--(?=\s|\Z)|/\*(?!M?!)")
_DELIMITER = re.compile(rb"(?i)delimiter[ \t]+(['\"`]?)([^\s\\]{1,15})\1(?!\S)[^\n]*")
_USE = re.compile(rb"(?i)use[ \t]+(?:`[^`\n]+`|\w+)(?=[ \t]*\r?\n(?!\s*;))")
_COMMAND = re.compile(
    rb"(?i)(system|source|tee|notee|pager|nopager|edit|connect|prompt|charset|quit|exit)(?![\w$:])"
)
_TOKEN = re.compile(
    rb"(?s)(?P<opening>/\*M?!\d*)|(?P<blank>\s+|(?:#|--(?=\s|\Z))[^\n]*|/\*.*?\*/)"
    rb"|(?P<word>[\w$\x80-\xff]+)|(?P<quote>['\"`])|(?P<sign>.)"
)
_MODES = re.compile(rb"(?i)NO_BACKSLASH_ESCAPES|ANSI|ORACLE|MSSQL|POSTGRESQL|DB2|MAXDB")


class DumpError(OodError):
    """A dump can't be loaded exactly."""


@dataclass(frozen=True)
class QuoteMode:
    """The parts of ``sql_mode`` that decide where a quote ends.

    :ivar backslashes: whether a backslash escapes the next character of a string.
    :ivar ansi: whether double quotes enclose identifiers instead of strings.
    """

    backslashes: bool = True
    ansi: bool = False

    @property
    def escaping(self) -> bytes:
        """The quotes in which a backslash escapes the next byte."""
        return (b"'" if self.ansi else b"'\"") if self.backslashes else b""


@dataclass(frozen=True)
class Token:
    """A token of an SQL statement, with its position.

    :ivar kind: ``word``, ``name`` (a quoted identifier), ``string`` or ``sign`` (punctuation).
    """

    kind: str
    text: bytes
    start: int
    end: int

    @property
    def key(self) -> bytes:
        """The text to compare with keywords and signs."""
        return self.text.upper() if self.kind in {"word", "sign"} else b""

    @property
    def value(self) -> bytes:
        """The text without quotes."""
        if self.kind in {"word", "sign"}:
            return self.text
        quote = self.text[:1]
        return self.text[1:-1].replace(quote * 2, quote)

    @property
    def is_name(self) -> bool:
        return self.kind in {"word", "name"}


@dataclass(frozen=True)
class Statement:
    """One SQL statement of a MariaDB dump.

    :ivar line: number of its first line.
    :ivar ended: whether a delimiter follows it.
    """

    text: bytes
    line: int
    quoting: QuoteMode = QuoteMode()
    ended: bool = True

    def tokens(self) -> Iterator[Token]:
        """Yield the tokens, including those in comments that a server executes."""
        position, executable = 0, False
        while found := _TOKEN.match(self.text, position):
            kind, start, position = found.lastgroup or "", found.start(), found.end()
            if kind == "quote":
                position = self._quote_end(start)
                named = found[0] == b"`" or (found[0] == b'"' and self.quoting.ansi)
                kind = "name" if named else "string"
            if kind == "opening":
                executable = True
            elif executable and self.text.startswith(b"*/", start):
                executable, position = False, start + 2
            elif kind != "blank":
                yield Token(kind, self.text[start:position], start, position)

    def head(self) -> list[Token]:
        return list(islice(self.tokens(), HEAD_TOKENS))

    def _quote_end(self, start: int) -> int:
        quote = self.text[start : start + 1]
        end = start
        while self.text.startswith(quote, end):  # a doubled quote continues the text
            end, closed = _through_quote(self.text, end + 1, quote, self.quoting)
            if not closed:
                return len(self.text)
        return end


@lru_cache
def _inside(quote: bytes, quoting: QuoteMode) -> re.Pattern[bytes]:
    """Return a pattern for text in quotes; repeats are bounded, because each takes memory."""
    if quote in quoting.escaping:
        return re.compile(rb"(?s)[^%b\\]*(?:\\.[^%b\\]*){0,500}" % (quote, quote))
    return re.compile(rb"[^%b]*" % quote)


def _through_quote(
    text: bytes | bytearray, position: int, quote: bytes, quoting: QuoteMode
) -> tuple[int, bool]:
    """Return the position after the closing quote and True, or where to go on with more text."""
    while True:
        end = _end(_inside(quote, quoting), text, position)
        if text.startswith(quote, end):
            return end + 1, True
        if end == position:
            return end, False
        position = end


def _end(pattern: re.Pattern[bytes], text: bytes | bytearray, position: int) -> int:
    found = pattern.match(text, position)
    return found.end() if found else position


@lru_cache
def _plain(delimiter: bytes, quoting: QuoteMode) -> re.Pattern[bytes]:
    """Return a pattern for text without delimiters and comments, to skip many rows at once."""
    other = rb"[^'\"`#/\\\-%b]*" % re.escape(delimiter[:1])
    strings = b"|".join(
        quote + _inside(quote, quoting).pattern.removeprefix(b"(?s)") + quote
        for quote in (b"'", b'"', b"`")
    )
    minus = b"" if delimiter.startswith(b"-") else rb"|-(?=\d)"
    return re.compile(rb"(?s)%b(?:(?:%b%b)%b){0,500}" % (other, strings, minus, other))


class Lexer:
    """Splits a MariaDB dump into statements, holding only one in memory at a time.

    :param read: reads the dump, like the ``read`` method of a binary file.
    :param commented: is called with the start of each comment between statements.
    """

    def __init__(
        self, read: Callable[[int], bytes], commented: Callable[[bytes], None] = lambda _: None
    ) -> None:
        self._read = read
        self._commented = commented
        self._buffer = bytearray()
        self._line = 1
        self._delimiter = b";"
        self._quoting = QuoteMode()
        self._saved: dict[bytes, QuoteMode] = {}

    def __iter__(self) -> Iterator[Statement]:
        """Yield the statements of the dump.

        :raises DumpError: a quote or comment isn't closed, or there is a client's command.
        """
        buffer = self._buffer
        while self._has(0):
            if length := _end(_SPACE, buffer, 0) or _end(_SANDBOX, buffer, 0):
                self._take(length)
            elif _COMMENT.match(buffer):
                self._commented(self._take(self._comment_end(0))[:LOOKAHEAD_BYTES])
            elif found := _DELIMITER.match(buffer):
                self._delimiter = bytes(found[2])
                self._take(found.end())
            elif found := _COMMAND.match(buffer):
                raise self._command(bytes(found[1]), 0)
            elif length := _end(_USE, buffer, 0):  # the client needs no delimiter for it
                yield Statement(line=self._line, text=self._take(length))
            else:
                length, ended = self._statement_end()
                line, text = self._line, self._take(length)
                self._take(len(self._delimiter))
                if text:
                    statement = Statement(text, line, self._quoting, ended)
                    self._follow_mode(statement)
                    yield statement

    def _has(self, position: int) -> bool:
        """Read ahead; return whether the dump goes on at a position in the buffer."""
        while len(self._buffer) < position + LOOKAHEAD_BYTES and self._more():
            pass
        return position < len(self._buffer)

    def _more(self) -> bool:
        if len(self._buffer) > STATEMENT_BYTES_MAX:
            raise DumpError(f"the statement in line {self._line} is longer than MariaDB's 1 GB")
        data = self._read(READ_BYTES)
        self._buffer += data
        return bool(data)

    def _take(self, length: int) -> bytes:
        with memoryview(self._buffer) as view:
            taken = bytes(view[:length])
        del self._buffer[:length]
        self._line += taken.count(b"\n")
        return taken

    def _statement_end(self) -> tuple[int, bool]:
        buffer, position = self._buffer, 0
        plain = _plain(self._delimiter, self._quoting)
        while self._has(position):
            if (end := _end(plain, buffer, position)) > position:
                position = end
            elif buffer.startswith(self._delimiter, position):
                return position, True
            elif buffer[position] in b"'\"`":
                position = self._quote_end(position)
            elif _INNER_COMMENT.match(buffer, position):
                position = self._comment_end(position)
            elif buffer.startswith(b"\\", position) and not buffer.startswith(b"\\N", position):
                raise self._command(bytes(buffer[position : position + 2]), position)
            else:
                position += 1
        return position, False

    def _quote_end(self, start: int) -> int:
        quote, position = bytes(self._buffer[start : start + 1]), start + 1
        while True:
            position, closed = _through_quote(self._buffer, position, quote, self._quoting)
            if closed:
                return position
            if not self._more():
                raise self._unclosed("quote", start)

    def _comment_end(self, start: int) -> int:
        block = self._buffer.startswith(b"/*", start)
        closing, position = (b"*/", start + 2) if block else (b"\n", start)
        while (found := self._buffer.find(closing, position)) < 0:
            position = max(position, len(self._buffer) - 1)
            if not self._more():
                if block:
                    raise self._unclosed("comment", start)
                return len(self._buffer)
        return found + len(closing)

    def _line_at(self, position: int) -> int:
        return self._line + self._buffer.count(b"\n", 0, position)

    def _unclosed(self, thing: str, position: int) -> DumpError:
        return incomplete_dump_error(f"a {thing} in line {self._line_at(position)} is never closed")

    def _command(self, command: bytes, position: int) -> DumpError:
        return DumpError(
            f"line {self._line_at(position)} of the dump has a command for the client program: "
            + display_text(command),
            "remove the command",
        ).with_details("ood loads only SQL")

    def _follow_mode(self, statement: Statement) -> None:
        """Track ``sql_mode``, which dumps save in variables, change and restore."""
        if b"sql_mode" not in statement.text[:LOOKAHEAD_BYTES].lower():
            return
        for target, value in parse_assignments(statement):
            quoting = self._evaluate(value)
            if target == b"SQL_MODE":
                self._quoting = quoting
            else:
                self._saved[target] = quoting

    def _evaluate(self, value: list[Token]) -> QuoteMode:
        text = b"".join(token.value for token in value).upper()
        base = self._quoting if b"@@" in text else self._saved.get(text, QuoteMode())
        named = set(_MODES.findall(text))
        plain, ansi = b"NO_BACKSLASH_ESCAPES" in named, bool(named - {b"NO_BACKSLASH_ESCAPES"})
        if text.startswith(b"REPLACE("):
            return QuoteMode(base.backslashes or plain, base.ansi and not ansi)
        return QuoteMode(base.backslashes and not plain, base.ansi or ansi)


def parse_assignments(statement: Statement) -> Iterator[tuple[bytes, list[Token]]]:
    """Yield the variables that a SET statement assigns, in capitals, each with its value.

    User variables begin with ``@``, and global ones with ``GLOBAL``.
    """
    tokens = statement.tokens()
    first = next(tokens, None)
    if first is None or first.key != b"SET":
        return
    for part in split_at_commas(list(tokens)):
        keys = [token.key for token in part]
        if b"=" in keys:
            equals = keys.index(b"=")
            name = b"".join(token.value for token in part[:equals]).upper().rstrip(b":")
            yield re.sub(rb"^(@@)?((SESSION|LOCAL)\.?)?", b"", name), part[equals + 1 :]


def split_at_commas(tokens: list[Token]) -> Iterator[list[Token]]:
    """Split tokens at commas outside parentheses; an unmatched closing one ends the list."""
    depth = start = 0
    for index, token in enumerate(tokens):
        depth += (token.key == b"(") - (token.key == b")")
        if depth < 0:
            yield tokens[start:index]
            return
        if depth == 0 and token.key == b",":
            yield tokens[start:index]
            start = index + 1
    yield tokens[start:]


def incomplete_dump_error(reason: str) -> DumpError:
    return DumpError(f"the dump is incomplete: {reason}", "export or copy it again")


def display_text(text: bytes) -> str:
    """Return bytes of a dump as text for a message."""
    return " ".join(text.decode("utf-8", "replace").split())
