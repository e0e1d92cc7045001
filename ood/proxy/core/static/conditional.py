"""Conditional and range requests (RFC 9110, sections 13 and 14)."""

from __future__ import annotations

import re
from calendar import timegm
from collections.abc import Mapping
from email.utils import formatdate
from functools import lru_cache

import msgspec

from ood.proxy.core.grammar import collect_fields

RANGES_MAX = 16
"""Maximum number of ranges; a request for more gets the whole file, as only attackers send
them.
"""

_FIELDS = re.compile(
    rb"\n((?i:if-(?:match|none-match|modified-since|unmodified-since|range)|range"
    rb"|accept-encoding))(?=:):[ \t]*([^\r]*)"
)
_TAG = re.compile(rb'(W/)?("[\x21\x23-\x7e\x80-\xff]*")')
_RANGE = re.compile(rb"([0-9]*)-([0-9]*)")
_DATE = re.compile(
    rb"[A-Z][a-z]{2}, ([0-9]{2}) ([A-Z][a-z]{2}) ([0-9]{4}) ([0-9]{2}):([0-9]{2}):([0-9]{2}) GMT"
)
_MONTHS = {
    name: number
    for number, name in enumerate(b"Jan Feb Mar Apr May Jun Jul Aug Sep Oct Nov Dec".split(), 1)
}
NEVER, ALWAYS = float("inf"), float("-inf")


class FileVersion(msgspec.Struct, frozen=True):
    """A file's validators and size, for evaluating conditional and range requests.

    :ivar etag: its strong entity tag, with quotes.
    :ivar modified: modification time, in whole seconds since the epoch.
    :ivar size: its length in bytes.
    """

    etag: bytes
    modified: int
    size: int


class SelectedRange(msgspec.Struct, frozen=True):
    """The part of a file to send.

    :ivar status: 200, 206, 304, 412 or 416.
    :ivar start: the first byte, for 200 and 206.
    :ivar length: its size.
    """

    status: int
    start: int = 0
    length: int = 0


def entity_tag(modified_ns: int, size: int, coding: str = "") -> bytes:
    """Return a file's entity tag, which depends on its version and coding."""
    suffix = f"-{coding}" if coding else ""
    return f'"{modified_ns:x}-{size:x}{suffix}"'.encode("ascii")


@lru_cache(maxsize=256)  # the current time and popular files' times recur
def http_date(seconds: float) -> bytes:
    return formatdate(seconds, usegmt=True).encode("ascii")


def conditional_fields(fields: bytes) -> dict[bytes, bytes]:
    """Return a request's conditional, Range and Accept-Encoding headers by lower-case name.

    Repeated ones are joined, as lists are.
    """
    return collect_fields(_FIELDS.findall(b"\n" + fields))


def select_range(
    version: FileVersion, fields: Mapping[bytes, bytes], *, get: bool
) -> SelectedRange:
    """Return the part of an existing file to send, by the order of RFC 9110 13.2.2.

    :param fields: a result of :func:`conditional_fields`.
    :param get: whether the method is GET: HEAD has no ranges.
    """
    match = fields.get(b"if-match")
    if match is not None:
        if not _matches(match, version.etag, weak=False):
            return SelectedRange(412)
    elif version.modified > _date(fields.get(b"if-unmodified-since"), NEVER):
        return SelectedRange(412)
    none_match = fields.get(b"if-none-match")
    if none_match is not None:
        if _matches(none_match, version.etag, weak=True):
            return SelectedRange(304)
    elif version.modified <= _date(fields.get(b"if-modified-since"), ALWAYS):
        return SelectedRange(304)
    full = SelectedRange(200, 0, version.size)
    ranges = fields.get(b"range")
    if not get or ranges is None or not _same(fields.get(b"if-range"), version):
        return full
    return _piece(ranges, version.size) or full


def _matches(value: bytes, etag: bytes, *, weak: bool) -> bool:
    if value.strip() == b"*":
        return True
    return any(tag == etag and (weak or not prefix) for prefix, tag in _TAG.findall(value))


def _same(if_range: bytes | None, version: FileVersion) -> bool:
    """Whether the client's partial copy is of this version."""
    if if_range is None:
        return True
    if if_range.startswith((b'"', b"W/")):
        return if_range == version.etag
    return _date(if_range, NEVER) == version.modified


def _piece(value: bytes, size: int) -> SelectedRange | None:
    """Return the only requested part; None means the whole file.

    Overlapping or adjacent parts are combined. Others would need a multipart response, which hardly
    anybody requests; the whole file is valid, too.
    """
    unit, equals, listed = value.partition(b"=")
    if not equals or unit.strip().lower() != b"bytes":
        return None
    items = [item.strip(b" \t") for item in listed.split(b",")]
    items = [item for item in items if item]
    if not items or len(items) > RANGES_MAX:
        return None
    spans = []
    for item in items:
        match = _RANGE.fullmatch(item)
        if match is None or item == b"-" or len(item) > 40:
            return None
        first, last = match.groups()
        if first and last and int(last) < int(first):
            return None
        span = _span(first, last, size)
        if span is not None:
            spans.append(span)
    if not spans:
        return SelectedRange(416)
    return _joined(sorted(spans))


def _span(first: bytes, last: bytes, size: int) -> tuple[int, int] | None:
    """Return the start and end (exclusive) of a range; None if it is empty."""
    if not first:
        begin, end = max(size - int(last), 0), size
    else:
        begin, end = int(first), min(int(last) + 1, size) if last else size
    return (begin, end) if begin < end else None


def _joined(spans: list[tuple[int, int]]) -> SelectedRange | None:
    begin, end = spans[0]
    for first, last in spans[1:]:
        if first > end:
            return None
        end = max(end, last)
    return SelectedRange(206, begin, end - begin)


def _date(value: bytes | None, otherwise: float) -> float:
    """Parse a date to seconds since the epoch; return ``otherwise`` for an invalid one."""
    match = None if value is None else _DATE.fullmatch(value.strip())
    if match is None:
        return otherwise
    day, month, year = int(match[1]), _MONTHS.get(match[2], 0), int(match[3])
    if not month or not year or not 1 <= day <= 31:
        return otherwise
    return timegm((year, month, day, int(match[4]), int(match[5]), int(match[6])))
