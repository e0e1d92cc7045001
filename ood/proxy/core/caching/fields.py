"""Parsers for caching header fields, as lenient as RFC 9110 and 9111 require."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from datetime import datetime, timedelta, timezone

SECONDS_MAX = 1 << 31
"""Longer durations are clamped to this (RFC 9111 1.2.2)."""
RFC850_AHEAD = timedelta(days=50 * 365.25)
"""A two-digit year further ahead than this is read as a past year (RFC 9110 5.6.7)."""

_FIELD = re.compile(rb"([^:\r\n]+):[ \t]*([^\r\n]*)\r\n")
_MEMBER = re.compile(rb'(?:[^,"]|"(?:[^"\\]|\\.)*"?)+')
_DIRECTIVE = re.compile(rb"[ \t]*([!#$%&'*+.^_`|~0-9A-Za-z-]+)(?:=([^\r]*))?")
_DIGITS = re.compile(rb"[0-9]{1,20}")
_TARGETED = re.compile(
    rb"[a-z*][a-z0-9_.*-]*(?:=(?:[0-9]{1,15}|\?[01]|[A-Za-z*][!#$%&'*+.^_`|~0-9A-Za-z:/-]*"
    rb'|"[ -!#-\[\]-~]*"))?(?:;[ ]*[a-z*][a-z0-9_.*-]*(?:=[^;,]*)?)*'
)
"""A member of a structured-field dictionary, limited to the types that directives use."""
_WITH_NUMBERS = frozenset((b"max-age", b"s-maxage", b"stale-while-revalidate", b"stale-if-error"))

_MONTHS = {
    name: number
    for number, name in enumerate(b"jan feb mar apr may jun jul aug sep oct nov dec".split(), 1)
}
_TIME = rb"([0-9]{2}):([0-9]{2}):([0-9]{2})"
_DATES = (
    re.compile(rb"[a-z]{3}, ([0-9]{2}) ([a-z]{3}) ([0-9]{4}) " + _TIME + rb" gmt"),
    re.compile(rb"[a-z]{6,9}, ([0-9]{2})-([a-z]{3})-([0-9]{2}) " + _TIME + rb" gmt"),
)
_ASCTIME = re.compile(rb"[a-z]{3} ([a-z]{3}) ([0-9 ][0-9]) " + _TIME + rb" ([0-9]{4})")


def fields_by_name(fields: bytes) -> dict[bytes, bytes]:
    """Parse header fields to a mapping by lower-case name, joining repeated ones."""
    found: dict[bytes, bytes] = {}
    for name, value in _FIELD.findall(fields):
        key, stripped = name.lower(), value.rstrip(b" \t")
        found[key] = found[key] + b", " + stripped if key in found else stripped
    return found


def list_members(value: bytes) -> Iterator[bytes]:
    """Yield the non-empty members of a comma-separated header value."""
    for member in _MEMBER.findall(value):
        stripped = member.strip(b" \t")
        if stripped:
            yield stripped


def parse_cache_control(value: bytes) -> dict[bytes, bytes]:
    """Parse Cache-Control into a mapping of lower-case directive names to arguments.

    If a directive is repeated, the shorter time wins.
    """
    found: dict[bytes, bytes] = {}
    for member in list_members(value):
        match = _DIRECTIVE.fullmatch(member)
        if match is None:
            continue
        name, argument = match[1].lower(), match[2] or b""
        if len(argument) > 1 and argument[:1] == argument[-1:] == b'"':
            argument = argument[1:-1]
        if name not in found or _number(argument) < _number(found[name]):
            found[name] = argument
    return found


def parse_cdn_cache_control(value: bytes) -> dict[bytes, bytes] | None:
    """Parse CDN-Cache-Control (RFC 9213); None if it is invalid, and so to be ignored."""
    found: dict[bytes, bytes] = {}
    for member in list_members(value):
        if not _TARGETED.fullmatch(member):
            return None
        name, _, argument = member.partition(b";")[0].partition(b"=")
        if name in _WITH_NUMBERS and not _DIGITS.fullmatch(argument):
            return None
        found[name] = argument
    return found or None


def _number(value: bytes) -> int:
    """Return a number of seconds; 0 for an invalid one, which makes a response stale."""
    return min(int(value), SECONDS_MAX) if _DIGITS.fullmatch(value) else 0


def directive_seconds(found: Mapping[bytes, bytes], name: bytes) -> int | None:
    """Return the number of seconds in a Cache-Control directive; None if it is absent."""
    value = found.get(name)
    return None if value is None else _number(value)


def parse_age(value: bytes) -> int:
    """Return the seconds in an Age header; 0 if it is invalid."""
    return _number(value.partition(b",")[0].strip(b" \t"))


def parse_http_date(value: bytes | None, now: float) -> float | None:
    """Parse a date of any of the three formats to seconds since the epoch.

    :param now: decides the century of two-digit years.
    """
    if value is None:
        return None
    text = value.lower()
    for pattern in _DATES:
        match = pattern.fullmatch(text)
        if match is not None:
            day, month, year, *time = match.groups()
            return _epoch(int(year), month, day, time, now)
    match = _ASCTIME.fullmatch(text)
    if match is None:
        return None
    month, day, *time, year = match.groups()
    return _epoch(int(year), month, day, time, now)


def _epoch(year: int, month: bytes, day: bytes, time: list[bytes], now: float) -> float | None:
    hour, minute, second = map(int, time)
    try:
        if year >= 100:
            found = _utc(year, month, day)
        else:
            today = datetime.fromtimestamp(now, timezone.utc)
            found = _utc(today.year - today.year % 100 + year, month, day)
            if found > today + RFC850_AHEAD:
                found = _utc(found.year - 100, month, day)
    except (KeyError, ValueError):
        return None
    if hour > 23 or minute > 59 or second > 60:
        return None
    return found.timestamp() + hour * 3600 + minute * 60 + second


def _utc(year: int, month: bytes, day: bytes) -> datetime:
    return datetime(year, _MONTHS[month], int(day), tzinfo=timezone.utc)
