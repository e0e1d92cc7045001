"""Whether a response may be stored, and how long it may be used (RFC 9111 3 and 4.2)."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ood.proxy.core.caching import fields as read
from ood.proxy.core.caching.sharing import (
    BROWSER_FIELDS,
    UNKEYED,
    credential_field,
    expects_own_cdn,
    vary_names,
)

HEURISTIC_SHARE = 0.1
"""Heuristic lifetime, as a fraction of the time since the last change (RFC 9111 4.2.2)."""
HEURISTIC_SECONDS_MAX = 86_400
"""Upper limit of a heuristic lifetime."""
OUTAGE_SECONDS = 86_400
"""How long past its expiry a page is served while the app is unreachable."""

BY_DEFAULT = frozenset((200, 203, 204, 300, 301, 308, 404, 410))
"""Statuses that are stored without a stated lifetime (a subset of RFC 9110 15.1)."""
STORABLE = BY_DEFAULT | {302, 303, 307}
"""Statuses that describe a resource. Others describe one request, one client or one moment."""
NAME_BYTES_MAX = 64
"""Longest name of a client's field that a reason repeats."""

_LIFETIMES = frozenset((b"s-maxage", b"max-age", b"no-cache"))


class Freshness(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The age and lifetimes of a cached response, in seconds.

    :ivar age: its age on arrival.
    :ivar lifetime: its freshness lifetime.
    :ivar while_revalidate: how much longer it may be used while a new one is fetched.
    :ivar if_error: how much longer it may be used if the app answers with an error.
    :ivar outage: how much longer it may be used if the app doesn't answer.
    :ivar implicit: whether the app sent no caching directives, so that the lifetime is a default.
    :ivar personal: it isn't marked as public, so visitors with credentials get their own pages.
    """

    age: float
    lifetime: float
    while_revalidate: float = 0.0
    if_error: float = 0.0
    outage: float = 0.0
    personal: bool = True
    implicit: bool = False


class ResponseTiming(msgspec.Struct, frozen=True):
    """When a response arrived and how long it took, for computing its age.

    :ivar now: in seconds since the epoch.
    :ivar delay: how long the app took.
    """

    now: float
    delay: float = 0.0


def compute_freshness(
    status: int,
    request_fields: Mapping[bytes, bytes],
    response_fields: Mapping[bytes, bytes],
    arrival: ResponseTiming,
    *,
    default_lifetime: float = 0.0,
    own_fields: Mapping[bytes, bytes] | None = None,
) -> Freshness | str:
    """Return how long a response to GET may be cached, or the reason why it must not be.

    An app's ``headers`` may give a lifetime to a response that any visitor could have got. They
    can't make a response less private than the app did.

    :param request_fields: the client's fields that the app got, parsed by
        :func:`~ood.proxy.core.caching.fields.fields_by_name`.
    :param response_fields: the fields that the client gets.
    :param default_lifetime: the lifetime if the response specifies none.
    :param own_fields: the fields that the app sent, if the app's rules may have changed them.
    """
    if status not in STORABLE:
        return f"status-{status}"
    own = response_fields if own_fields is None else own_fields
    found = by_app = _stated(status, own, arrival, default_lifetime)
    if isinstance(by_app, str):
        return by_app
    if own is not response_fields:
        found = _stated(status, response_fields, arrival, default_lifetime)
    if isinstance(found, str):
        return found
    if not found.lifetime and status not in BY_DEFAULT:
        return f"status-{status}"
    if b"no-store" in request_fields.get(b"cache-control", b"").lower():
        return "request"
    anonymous = BROWSER_FIELDS.issuperset(request_fields)
    name = b"" if anonymous else credential_field(request_fields, vary_names(own, response_fields))
    if not name:
        return found
    # File servers send "public, max-age=0" by default, also from behind a login.
    if found.personal or by_app.personal or not (found.lifetime and by_app.lifetime):
        return _credential_reason(name)
    return found if found.lifetime <= by_app.lifetime else by_app


def _credential_reason(name: bytes) -> str:
    text = name[:NAME_BYTES_MAX].decode("ascii")
    return text if text in ("authorization", "cookie") else f"header-{text}"


def _stated(
    status: int,
    response_fields: Mapping[bytes, bytes],
    arrival: ResponseTiming,
    default_lifetime: float,
) -> Freshness | str:
    """Return the freshness that a response's headers alone allow, or why it is uncacheable."""
    get = response_fields.get
    if b"private" in (get(b"cache-control", b"") + get(b"cdn-cache-control", b"")).lower():
        return "private"  # in either field, however malformed
    directives, expires = _directives(response_fields)
    why = _refusal(directives, response_fields)
    if why:
        return why
    public = b"public" in directives
    explicit = expires is not None or not _LIFETIMES.isdisjoint(directives)
    age = max(
        read.parse_age(response_fields.get(b"age", b"")) + arrival.delay,
        _apparent_age(response_fields, arrival.now),
    )
    if b"no-cache" in directives:
        return Freshness(age, 0.0, personal=not public)
    lifetime = _explicit_lifetime(directives, expires, response_fields, arrival.now)
    if lifetime is None:
        lifetime = (
            (default_lifetime or _heuristic_lifetime(response_fields, arrival.now))
            if public or status in BY_DEFAULT
            else 0.0
        )
    implicit = not public and not explicit
    if b"must-revalidate" in directives or b"proxy-revalidate" in directives:
        return Freshness(age, lifetime, personal=not public, implicit=implicit)
    return Freshness(
        age,
        lifetime,
        float(read.directive_seconds(directives, b"stale-while-revalidate") or 0),
        _if_error(directives, explicit=explicit, default_lifetime=default_lifetime),
        0.0 if b"s-maxage" in directives and not _allows_stale(directives) else OUTAGE_SECONDS,
        personal=not public,
        implicit=implicit,
    )


def _directives(
    response_fields: Mapping[bytes, bytes],
) -> tuple[Mapping[bytes, bytes], bytes | None]:
    """Return the directives and the Expires that apply to ood."""
    if b"cdn-cache-control" in response_fields:
        targeted = read.parse_cdn_cache_control(response_fields[b"cdn-cache-control"])
        if targeted is not None:
            return targeted, None
    value = response_fields.get(b"cache-control", b"")
    directives = read.parse_cache_control(value)
    if b"no-store" in value.lower():  # also in a malformed list, such as "no-store; no-cache"
        directives[b"no-store"] = b""
    if not directives and b"no-cache" in response_fields.get(b"pragma", b"").lower():
        directives = {b"no-cache": b""}
    return directives, response_fields.get(b"expires")


def _refusal(directives: Mapping[bytes, bytes], response_fields: Mapping[bytes, bytes]) -> str:
    """Return why a response must not be stored for anybody; empty if it may."""
    if b"no-store" in directives and b"must-understand" not in directives:
        return "no-store"
    if b"set-cookie" in response_fields:
        return "set-cookie"
    if not UNKEYED.isdisjoint(vary_names(response_fields)):
        return "vary"
    return "framework" if expects_own_cdn(response_fields) else ""


def _apparent_age(response_fields: Mapping[bytes, bytes], now: float) -> float:
    created = read.parse_http_date(response_fields.get(b"date"), now)
    return 0.0 if created is None else max(0.0, float(int(now) - created))


def _explicit_lifetime(
    directives: Mapping[bytes, bytes],
    expires: bytes | None,
    response_fields: Mapping[bytes, bytes],
    now: float,
) -> float | None:
    """Return the lifetime that a response states; None if it doesn't."""
    for name in (b"s-maxage", b"max-age"):
        found = read.directive_seconds(directives, name)
        if found is not None:
            return float(found)
    if expires is None:
        return None
    end, created = (
        read.parse_http_date(expires, now),
        read.parse_http_date(response_fields.get(b"date"), now),
    )
    return 0.0 if end is None else max(0.0, end - (int(now) if created is None else created))


def _heuristic_lifetime(response_fields: Mapping[bytes, bytes], now: float) -> float:
    changed = read.parse_http_date(response_fields.get(b"last-modified"), now)
    if changed is None:
        return 0.0
    return min(max(0.0, (now - changed) * HEURISTIC_SHARE), HEURISTIC_SECONDS_MAX)


def _allows_stale(directives: Mapping[bytes, bytes]) -> bool:
    """Whether a response allows serving stale despite ``s-maxage`` (RFC 9111 5.2.2.10)."""
    return b"stale-if-error" in directives or b"stale-while-revalidate" in directives


def _if_error(
    directives: Mapping[bytes, bytes], *, explicit: bool, default_lifetime: float
) -> float:
    """Return how long a stale response may replace an error from the app.

    If the administrator has set the lifetime, it is as long as for an outage.
    """
    found = read.directive_seconds(directives, b"stale-if-error")
    if found is not None:
        return float(found)
    return OUTAGE_SECONDS if default_lifetime and not explicit else 0.0
