"""Whether a response may be stored, and how long it may be used (RFC 9111 3 and 4.2)."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec

from ood.proxy.core.caching import fields as read

HEURISTIC_SHARE = 0.1
"""Heuristic lifetime, as a fraction of the time since the last change (RFC 9111 4.2.2)."""
HEURISTIC_SECONDS_MAX = 86_400
"""Upper limit of a heuristic lifetime."""
OUTAGE_SECONDS = 86_400
"""How long past its expiry a page is served while the app is unreachable."""

BY_DEFAULT = frozenset((200, 203, 204, 300, 301, 308, 404, 405, 410, 414, 501))
"""Statuses that are cacheable by default (RFC 9110 15.1)."""
UNDERSTOOD = BY_DEFAULT | {302, 303, 307, 400, 401, 403, 500, 502, 503, 504}
"""Statuses that count as understood for ``must-understand`` (RFC 9111 5.2.2.3)."""
NEVER = frozenset((206, 304))
"""Statuses of responses that lack a complete body."""

_LIFETIMES = (b"max-age", b"no-cache")


class Freshness(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How a stored response may be used. Times are in seconds.

    :ivar age: its age on arrival.
    :ivar lifetime: its freshness lifetime.
    :ivar while_revalidate: how much longer it may be used while a new one is fetched.
    :ivar if_error: how much longer it may be used if the app answers with an error.
    :ivar outage: how much longer it may be used if the app doesn't answer.
    :ivar implicit: whether the app sent no caching directives, so that the lifetime is a default.
    :ivar personal: the app didn't mark it as public, so may not expect a shared cache; visitors
        with cookies or credentials get their own pages.
    """

    age: float
    lifetime: float
    while_revalidate: float = 0.0
    if_error: float = 0.0
    outage: float = 0.0
    personal: bool = True
    implicit: bool = False


class Arrival(msgspec.Struct, frozen=True):
    """Timing of a response.

    :ivar now: in seconds since the epoch.
    :ivar delay: how long the app took.
    """

    now: float
    delay: float = 0.0


def freshness(
    status: int,
    request_fields: Mapping[bytes, bytes],
    response_fields: Mapping[bytes, bytes],
    arrival: Arrival,
    *,
    default_lifetime: float = 0.0,
) -> Freshness | str:
    """Return how a response to GET may be used, or why it must not be stored.

    :param request_fields: parsed by :func:`~ood.proxy.core.caching.fields.named`.
    :param response_fields: likewise.
    :param default_lifetime: the lifetime if the response specifies none.
    """
    targeted = (
        read.targeted(response_fields[b"cdn-cache-control"])
        if b"cdn-cache-control" in response_fields
        else None
    )
    if targeted is None:
        directives = read.directives(response_fields.get(b"cache-control", b""))
        expires = response_fields.get(b"expires")
        if not directives and b"no-cache" in response_fields.get(b"pragma", b"").lower():
            directives = {b"no-cache": b""}
    else:
        directives, expires = targeted, None
    public = b"public" in directives or b"s-maxage" in directives
    explicit = (
        expires is not None
        or b"s-maxage" in directives
        or any(name in directives for name in _LIFETIMES)
    )
    why = _refusal(status, directives, request_fields, response_fields, stated=public or explicit)
    if why:
        return why
    age = max(
        read.age(response_fields.get(b"age", b"")) + arrival.delay,
        _apparent_age(response_fields, arrival.now),
    )
    if b"no-cache" in directives:
        return Freshness(age, 0.0, personal=not public)
    lifetime = _explicit_lifetime(directives, expires, response_fields, arrival.now)
    if lifetime is None:
        cacheable = status in BY_DEFAULT or b"public" in directives
        lifetime = (
            (default_lifetime or _heuristic_lifetime(response_fields, arrival.now))
            if cacheable
            else 0.0
        )
    if not lifetime and status not in BY_DEFAULT:
        return f"status-{status}"  # an error must not replace a good response
    strict = b"must-revalidate" in directives or b"proxy-revalidate" in directives
    return Freshness(
        age,
        lifetime,
        0.0 if strict else float(read.seconds(directives, b"stale-while-revalidate") or 0),
        0.0
        if strict
        else _if_error(directives, explicit=explicit, default_lifetime=default_lifetime),
        0.0
        if strict or (b"s-maxage" in directives and not _allows_stale(directives))
        else OUTAGE_SECONDS,
        personal=not public,
        implicit=not public and not explicit,
    )


def _refusal(
    status: int,
    directives: Mapping[bytes, bytes],
    request_fields: Mapping[bytes, bytes],
    response_fields: Mapping[bytes, bytes],
    *,
    stated: bool,
) -> str:
    """Return why a response must not be stored; empty if it may."""
    shared = b"public" in directives or b"s-maxage" in directives
    understood = b"must-understand" in directives
    reasons = (
        (f"status-{status}", status in NEVER or (status not in BY_DEFAULT and not stated)),
        ("must-understand", understood and status not in UNDERSTOOD),
        ("no-store", b"no-store" in directives and not understood),
        ("private", b"private" in directives),
        ("set-cookie", b"set-cookie" in response_fields),
        ("vary", b"*" in read.members(response_fields.get(b"vary", b""))),
        (
            "authorization",
            b"authorization" in request_fields and not (shared or b"must-revalidate" in directives),
        ),
        (
            "cookie",
            b"cookie" in request_fields
            and not (shared or b"cookie" in vary_names(response_fields)),
        ),
        ("request", b"no-store" in read.directives(request_fields.get(b"cache-control", b""))),
    )
    return next((why for why, applies in reasons if applies), "")


def vary_names(response_fields: Mapping[bytes, bytes]) -> tuple[bytes, ...]:
    """Return the names of the request's fields on which a response depends, in lower case."""
    return tuple(sorted({name.lower() for name in read.members(response_fields.get(b"vary", b""))}))


def _apparent_age(response_fields: Mapping[bytes, bytes], now: float) -> float:
    created = read.http_time(response_fields.get(b"date"), now)
    return 0.0 if created is None else max(0.0, float(int(now) - created))


def _explicit_lifetime(
    directives: Mapping[bytes, bytes],
    expires: bytes | None,
    response_fields: Mapping[bytes, bytes],
    now: float,
) -> float | None:
    """Return the lifetime that a response states; None if it doesn't."""
    for name in (b"s-maxage", b"max-age"):
        found = read.seconds(directives, name)
        if found is not None:
            return float(found)
    if expires is None:
        return None
    end, created = read.http_time(expires, now), read.http_time(response_fields.get(b"date"), now)
    return 0.0 if end is None else max(0.0, end - (int(now) if created is None else created))


def _heuristic_lifetime(response_fields: Mapping[bytes, bytes], now: float) -> float:
    changed = read.http_time(response_fields.get(b"last-modified"), now)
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
    found = read.seconds(directives, b"stale-if-error")
    if found is not None:
        return float(found)
    return OUTAGE_SECONDS if default_lifetime and not explicit else 0.0
