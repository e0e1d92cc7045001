"""Reads and writes ``.env`` files.

The syntax is that of npm's dotenv, with three differences. As for Docker Compose, a ``#`` within
a word starts no comment, and references to earlier variables are expanded. As in Bash, ``$'...'``
quotes the values that dotenv has no quotes for. The web page has the same rules in ``envfile.js``.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from shlex import quote
from typing import NamedTuple

VALUE_LENGTH_MAX = 131_072
"""Characters that references may expand to. Linux passes no longer variable to a program."""

_END = r"(?=[^\S\n]*(?:#|$))"
_LINE = re.compile(
    r"[^\S\n]*(?:(?:export[^\S\n]+)?(?P<name>[\w.-]+)[^\S\n]*(?:=|:(?=[^\S\n]))"
    rf"""(?:[^\S\n]*(?P<quoted>'(?:\\'|[^'])*'|"(?:\\"|[^"])*"|`(?:\\`|[^`])*`){_END}"""
    rf"|\$'(?P<escaped>(?:[^'\\\n]|\\u[0-9a-f]{{4}})*)'{_END})?)?(?P<rest>.*)\n?",
    re.MULTILINE,
)
_COMMENT = re.compile(r"\s#.*")
_QUOTES = ("'", '"', "`")
_ESCAPE = re.compile(r"\\u([0-9a-f]{4})")
_REFERENCE = re.compile(r"\\\$|\$\{([A-Za-z_]\w*)(?::?-([^}]{0,999}))?\}|\$([A-Za-z_]\w*)")
_CONTROL = r"\x00-\x09\x0b-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069"


class Assignment(NamedTuple):
    """One ``NAME=VALUE`` entry of a ``.env`` file.

    :ivar line: counted from 1; a quoted value goes on until ``last_line``.
    """

    name: str
    value: str
    line: int
    last_line: int


class DotenvError(ValueError):
    """A line of a ``.env`` file is malformed."""

    def __init__(self, line: int) -> None:
        super().__init__(f"line {line} is not of the form NAME=VALUE")
        self.line = line


def parse_dotenv(text: str, *, strict: bool = False) -> dict[str, str]:
    return {found.name: found.value for found in assignments(text, strict=strict)}


def assignments(text: str, *, strict: bool = False) -> Iterator[Assignment]:
    """Yield the assignments in the text of a ``.env`` file, with references expanded.

    :raises DotenvError: if ``strict``, for an unclosed quote or a line that dotenv skips.
    """
    known: dict[str, str] = {}
    line = 1
    for match in _LINE.finditer(re.sub("\r\n?", "\n", text.removeprefix("\ufeff"))):
        name, written = match["name"], match["quoted"] or _COMMENT.sub("", match["rest"]).strip()
        last_line = line + written.count("\n")
        is_unclosed = written.startswith(_QUOTES) and written[0] not in written[1:]
        if strict and (is_unclosed if name else written[:1] not in {"", "#"}):
            raise DotenvError(line)
        if name:
            escaped = match["escaped"]
            known[name] = _value(written, known) if escaped is None else _unescaped(escaped)
            yield Assignment(name, known[name], line, last_line)
        line = last_line + 1


def _unescaped(text: str) -> str:
    return _ESCAPE.sub(lambda match: chr(int(match[1], 16)), text)


def _value(written: str, known: Mapping[str, str]) -> str:
    if written.startswith('"'):
        written = written.replace("\\n", "\n").replace("\\r", "\r")
    if not (written.startswith(_QUOTES) and written[1:].endswith(written[0])):
        return _expanded(written, known)
    return _expanded(written[1:-1], known) if written[0] == '"' else written[1:-1]


def _expanded(value: str, known: Mapping[str, str]) -> str:
    """Replace references to known variables; any other ``$`` may be part of a password."""

    def replaced(match: re.Match[str]) -> str:
        if match[0] == "\\$":
            return "$"
        return known.get(match[1] or match[3], match[0] if match[2] is None else match[2])

    length = sum(len(replaced(match)) for match in _REFERENCE.finditer(value))
    return _REFERENCE.sub(replaced, value) if length <= VALUE_LENGTH_MAX else value


def format_dotenv(variables: Mapping[str, str]) -> str:
    """Format variables as a printable ``.env`` file that ood and Bash read alike."""
    return "".join(f"{name}={_quoted(value)}\n" for name, value in variables.items())


def _quoted(value: str) -> str:
    if not re.search(rf"['{_CONTROL}]|\\\Z", value):
        return quote(value)
    if not re.search(rf'["`$\\{_CONTROL}]', value):
        return f'"{value}"'
    escaped = re.sub(rf"['\\\n{_CONTROL}]", lambda match: f"\\u{ord(match[0]):04x}", value)
    return f"$'{escaped}'"
