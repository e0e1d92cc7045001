"""Reuse of stored responses (RFC 9111 4)."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import Enum

from ood.proxy.core.caching import fields as read
from ood.proxy.core.caching.sharing import BROWSER_FIELDS, credential_field
from ood.proxy.core.caching.stored import StoredResponse, normalised_field
from ood.proxy.core.heads import Response
from ood.proxy.core.localreply import TITLES
from ood.proxy.core.static import conditional

NOT_FROM_304 = frozenset((b"content-length", b"content-encoding", b"content-range", b"age"))
"""Fields of a 304 that don't update the stored response (RFC 9111 3.2)."""
_CONDITIONS = re.compile(
    rb"\n(?i:if-(?:(?:none-)?match|(?:un)?modified-since|range)|range):[^\n]*(?=\n)"
)
_OF_BODIES = re.compile(rb"\n(?i:content-(?:length|type|encoding|range|md5)):[^\n]*(?=\n)")
_LENGTH = re.compile(rb"\n(?i:content-length):[^\n]*(?=\n)")
_NOT_STORED = re.compile(rb"\n(?i:age|trailer):[^\n]*(?=\n)")
_TAG = re.compile(rb'(?:W/)?("[^"]*")')


class FreshnessState(Enum):
    """How a cached response may be used at its current age.

    :cvar FRESH: use it.
    :cvar REVALIDATING: use it, and fetch a new one meanwhile.
    :cvar STALE: ask the app first.
    """

    FRESH = 1
    REVALIDATING = 2
    STALE = 3


def matches_request(stored: StoredResponse, request_fields: Mapping[bytes, bytes]) -> bool:
    """Whether a stored variant fits a request and may be shown to this visitor.

    :param request_fields: the request's fields by their names in lower case.
    """
    for name, value in stored.selecting:
        if normalised_field(name, request_fields) != value:
            return False
    if not stored.freshness.personal or BROWSER_FIELDS.issuperset(request_fields):
        return True
    return not credential_field(request_fields, [name for name, _ in stored.selecting])


def freshness_state(stored: StoredResponse, now: float) -> FreshnessState:
    """Return how a stored response may be used at a time of the monotonic clock."""
    freshness, age = stored.freshness, now - stored.created
    if age < freshness.lifetime:
        return FreshnessState.FRESH
    if age < freshness.lifetime + freshness.while_revalidate:
        return FreshnessState.REVALIDATING
    return FreshnessState.STALE


def may_serve_stale(stored: StoredResponse, now: float, *, answered: bool) -> bool:
    """Whether a stale response may be served instead of an error.

    :param answered: the app itself sent the error; otherwise it didn't answer.
    """
    freshness = stored.freshness
    longer = freshness.if_error if answered else max(freshness.outage, freshness.if_error)
    return now - stored.created < freshness.lifetime + longer


def build_response(
    stored: StoredResponse,
    request_fields: Mapping[bytes, bytes],
    now: float,
    *,
    get: bool,
    status: bytes,
) -> tuple[Response, int, int]:
    """Answer a request from the cache: return the head, and the body's start and end offsets.

    :param status: the value for Cache-Status.
    """
    fields, size = stored.fields, len(stored.body)
    piece = conditional.SelectedRange(stored.status, 0, size)
    if stored.status == 200 and (b"range" in request_fields or _is_conditional(request_fields)):
        piece = _piece(stored, request_fields, get=get)
    if piece.status == 206:
        template = b"Content-Length: %d\r\nContent-Range: bytes %d-%d/%d\r\n"
        last = piece.start + piece.length - 1
        fields = _without(_LENGTH, fields) + template % (piece.length, piece.start, last, size)
    elif piece.status == 416:
        fields = _without(_OF_BODIES, fields)
        fields += b"Content-Length: 0\r\nContent-Range: bytes */%d\r\n" % size
    elif piece.status == 304:
        fields = _without(_OF_BODIES, fields)
    fields += b"Age: %d\r\nCache-Status: ood; %b; ttl=%d\r\n" % (
        max(0, int(now - stored.created)),
        status,
        int(stored.freshness.lifetime - (now - stored.created)),
    )
    reason = TITLES[piece.status].encode() if piece.status in (206, 304, 416) else stored.reason
    length = piece.length if get else 0
    head = Response(piece.status, reason, fields, length)
    return head, piece.start, piece.start + length


def _is_conditional(request_fields: Mapping[bytes, bytes]) -> bool:
    return b"if-none-match" in request_fields or b"if-modified-since" in request_fields


def _piece(
    stored: StoredResponse, request_fields: Mapping[bytes, bytes], *, get: bool
) -> conditional.SelectedRange:
    """Evaluate the preconditions that apply to caches (RFC 9111 4.3.2)."""
    response_fields = read.fields_by_name(stored.fields)
    tag = _TAG.fullmatch(response_fields.get(b"etag", b""))
    now = read.parse_http_date(response_fields.get(b"date"), 0) or 0
    modified = read.parse_http_date(response_fields.get(b"last-modified"), now) or now
    version = conditional.FileVersion(
        b"" if tag is None else tag[1], int(modified), len(stored.body)
    )
    conditions = {
        name: request_fields[name]
        for name in (b"if-none-match", b"if-range")
        if name in request_fields
    }
    since = read.parse_http_date(request_fields.get(b"if-modified-since"), now)
    if since is not None:
        conditions[b"if-modified-since"] = conditional.http_date(since)
    # ood compresses only whole responses; the client would expect a part of the original.
    recoded = b"content-encoding" in response_fields and b"accept-ranges" not in response_fields
    if b"range" in request_fields and not recoded:
        conditions[b"range"] = request_fields[b"range"]
    return conditional.select_range(version, conditions, get=get)


def _without(pattern: re.Pattern[bytes], fields: bytes) -> bytes:
    return pattern.sub(b"", b"\n" + fields)[1:]


# Validation (RFC 9111 4.3).


def revalidation_fields(stored: StoredResponse, request_fields: Mapping[bytes, bytes]) -> bytes:
    """Return the conditional fields that revalidate ``stored``.

    They also cover the client's own cached copy.
    """
    response_fields = read.fields_by_name(stored.fields)
    tag, changed = response_fields.get(b"etag"), response_fields.get(b"last-modified")
    fields = b"" if changed is None else b"If-Modified-Since: %b\r\n" % changed
    if tag is None:
        return fields
    own = request_fields.get(b"if-none-match", b"*").strip()
    tags = tag if own in (b"*", tag) else b"%b, %b" % (tag, own)
    return b"If-None-Match: %b\r\n%b" % (tags, fields)


def with_conditions(fields: bytes, new: bytes) -> bytes:
    """Replace a request's conditional and range fields with ``new``."""
    return _without(_CONDITIONS, fields) + new


def is_validated_by(
    stored: StoredResponse,
    response_fields: Mapping[bytes, bytes],
    request_fields: Mapping[bytes, bytes],
) -> bool:
    """Whether a 304 validates the stored response rather than the client's own copy."""
    tag = _TAG.fullmatch(response_fields.get(b"etag", b""))
    stored_tag = _TAG.fullmatch(read.fields_by_name(stored.fields).get(b"etag", b""))
    return (
        tag is None
        or stored_tag is None
        or tag[1] == stored_tag[1]
        or not _is_conditional(request_fields)
    )


def merge_304_fields(fields: bytes, response_fields: bytes) -> bytes:
    """Update a stored response's fields with those of a 304."""
    names = [line for line in read.fields_by_name(response_fields) if line not in NOT_FROM_304]
    lines = response_fields.split(b"\r\n")[:-1]
    new = [line for line in lines if line.partition(b":")[0].lower() in names]
    old = fields.split(b"\r\n")[:-1]
    kept = [line for line in old if line.partition(b":")[0].lower() not in names]
    return b"".join(line + b"\r\n" for line in (*kept, *new))


def fields_to_store(fields: bytes, status: int, size: int) -> bytes:
    """Return the header fields to cache: without Age and Trailer, and with the actual length."""
    fields = _without(_NOT_STORED, fields)
    if status == 204:
        return fields
    return _without(_LENGTH, fields) + b"Content-Length: %d\r\n" % size
