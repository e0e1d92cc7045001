"""Parses samples of database sessions. The values in their statements don't leave this module."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from functools import cache

import msgspec

from ood.model.monitoring.sessions import SessionSample

SESSIONS_MAX = 30
"""Sessions in one sample: three connection pools of the usual size."""
STATEMENT_LENGTH_MAX = 2048
"""Characters that are read of a statement, which can have megabytes."""

_LETTER = r"(?:[A-Za-z_]|[^\x00-\x7f])"
_NUMBER = r"\.?[0-9](?:[eE][+-](?=[0-9])|[0-9A-Za-z_.])*"
_WORD = rf"{_LETTER}(?:{_LETTER}|[0-9$])*"
# Whether a backslash escapes a quote depends on a setting of the session, which no view shows.
_STRING = r"(?:[BbEeNnXx]|[Uu]&)?'[^']*(?<!\\)'"
_BOOLEAN = r"(?i:true|false)(?![\w$]|[^\x00-\x7f])"

POSTGRES_TOKENS = re.compile(
    r"(?s)(?P<blank>[\x00-\x20]+|--[^\r\n]*|/\*(?:(?!/\*).)*?\*/)"
    rf"|(?P<value>{_STRING}|{_NUMBER}|{_BOOLEAN}|\$[0-9]+"
    rf"|(?P<tag>\$(?:{_LETTER}|[0-9])*\$).*?(?P=tag))"
    rf"""|{_WORD}|"[^"]*"|(?P<open>['"$]|/\*)|."""
)
MARIADB_TOKENS = re.compile(
    r"(?s)(?P<blank>[\x00-\x20]+|(?:#|--(?=[\x00-\x20\x7f]))[^\n]*|/\*(?!M?!).*?\*/)"
    rf"""|(?P<value>{_STRING}|{_NUMBER}|{_BOOLEAN}|"[^"]*(?<!\\)")"""
    rf"""|{_WORD}|`[^`]*`|(?P<open>['"`]|/\*)|."""
)
_VALUES = re.compile(r"\?(?:(?: ?, ?-?)?\?)+")
_ROWS = re.compile(r"\(\?\)(?: ?, ?\(\?\))+")


def without_values(statement: str, tokens: re.Pattern[str]) -> str:
    """Return a statement on one line, without comments, and with ``?`` for each list of values.

    It ends at the first quote or comment whose end is missing or ambiguous.
    """
    text = "".join(filter(str.isprintable, "".join(_masked(statement, tokens))))
    return _ROWS.sub("(?)", _VALUES.sub("?", " ".join(text.split())))


def _masked(statement: str, tokens: re.Pattern[str]) -> Iterator[str]:
    for token in tokens.finditer(statement):
        if token["open"]:
            yield "..."
            return
        yield " " if token["blank"] else "?" if token["value"] else token[0]


def parse_sessions(lines: Iterable[str], tokens: re.Pattern[str]) -> list[SessionSample]:
    """Parse lines with the fields of :class:`SessionSample` between commas; skip all others.

    Statements are in hexadecimal.
    """

    @cache
    def statement(encoded: str) -> str:
        text = bytes.fromhex(encoded).decode("utf-8", "replace")
        return without_values(text[:STATEMENT_LENGTH_MAX], tokens)

    samples = []
    for line in lines:
        with suppress(ValueError, msgspec.ValidationError):
            fields = dict(zip(SessionSample.__struct_fields__, line.split(","), strict=True))
            fields["statement"] = statement(fields["statement"])
            samples.append(msgspec.convert(fields, SessionSample, strict=False))
    return samples
