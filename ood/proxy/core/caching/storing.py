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


class Usage(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """How a stored response may be used. Times are in seconds.

    :ivar age: its age on arrival.
    :ivar lifetime: its freshness lifetime.
    :ivar while_revalidate: how much longer it may be used while a new one is fetched.
    :ivar if_error: how much longer it may be used if the app answers with an error.
    :ivar outage: how much longer it may be used if the app doesn't answer.
    :ivar unsaid: whether the response has no such fields.
    :ivar personal: the app didn't mark it as public, so may not expect a shared cache; visitors
        with cookies or credentials get their own pages.
    """

    age: float
    lifetime: float
    while_revalidate: float = 0.0
    if_error: float = 0.0
    outage: float = 0.0
    personal: bool = True
    unsaid: bool = False


class Arrival(msgspec.Struct, frozen=True):
    """Timing of a response.

    :ivar now: in seconds since the epoch.
    :ivar delay: how long the app took.
    """

    now: float
    delay: float = 0.0


def usage(
    status: int,
    asked: Mapping[bytes, bytes],
    told: Mapping[bytes, bytes],
    arrival: Arrival,
    *,
    unsaid: float = 0.0,
) -> Usage | str:
    """Return how a response to GET may be used, or why it must not be stored.

    :param asked: the request's fields, as :func:`~ood.proxy.core.caching.fields.named` has them.
    :param told: the response's fields, in the same form.
    :param unsaid: the lifetime if the response specifies none.
    """
    targeted = read.targeted(told[b"cdn-cache-control"]) if b"cdn-cache-control" in told else None
    if targeted is None:
        said = read.directives(told.get(b"cache-control", b""))
        expires = told.get(b"expires")
        if not said and b"no-cache" in told.get(b"pragma", b"").lower():
            said = {b"no-cache": b""}
    else:
        said, expires = targeted, None
    public = b"public" in said or b"s-maxage" in said
    explicit = expires is not None or b"s-maxage" in said or any(one in said for one in _LIFETIMES)
    why = _refusal(status, said, asked, told, stated=public or explicit)
    if why:
        return why
    age = max(read.age(told.get(b"age", b"")) + arrival.delay, _apparent_age(told, arrival.now))
    if b"no-cache" in said:
        return Usage(age, 0.0, personal=not public)
    lifetime = _stated(said, expires, told, arrival.now)
    if lifetime is None:
        able = status in BY_DEFAULT or b"public" in said
        lifetime = (unsaid or _guessed(told, arrival.now)) if able else 0.0
    if not lifetime and status not in BY_DEFAULT:
        return f"status-{status}"  # an error must not replace a good response
    strict = b"must-revalidate" in said or b"proxy-revalidate" in said
    return Usage(
        age,
        lifetime,
        0.0 if strict else float(read.seconds(said, b"stale-while-revalidate") or 0),
        0.0 if strict else _if_error(said, explicit=explicit, unsaid=unsaid),
        0.0 if strict or (b"s-maxage" in said and not _allows_stale(said)) else OUTAGE_SECONDS,
        personal=not public,
        unsaid=not public and not explicit,
    )


def _refusal(
    status: int,
    said: Mapping[bytes, bytes],
    asked: Mapping[bytes, bytes],
    told: Mapping[bytes, bytes],
    *,
    stated: bool,
) -> str:
    """Return why a response must not be stored; empty if it may."""
    shared = b"public" in said or b"s-maxage" in said
    understood = b"must-understand" in said
    reasons = (
        (f"status-{status}", status in NEVER or (status not in BY_DEFAULT and not stated)),
        ("must-understand", understood and status not in UNDERSTOOD),
        ("no-store", b"no-store" in said and not understood),
        ("private", b"private" in said),
        ("set-cookie", b"set-cookie" in told),
        ("vary", b"*" in read.members(told.get(b"vary", b""))),
        ("authorization", b"authorization" in asked and not (shared or b"must-revalidate" in said)),
        ("cookie", b"cookie" in asked and not (shared or b"cookie" in vary_names(told))),
        ("request", b"no-store" in read.directives(asked.get(b"cache-control", b""))),
    )
    return next((why for why, applies in reasons if applies), "")


def vary_names(told: Mapping[bytes, bytes]) -> tuple[bytes, ...]:
    """Return the names of the request's fields on which a response depends, in lower case."""
    return tuple(sorted({one.lower() for one in read.members(told.get(b"vary", b""))}))


def _apparent_age(told: Mapping[bytes, bytes], now: float) -> float:
    made = read.http_time(told.get(b"date"), now)
    return 0.0 if made is None else max(0.0, float(int(now) - made))


def _stated(
    said: Mapping[bytes, bytes], expires: bytes | None, told: Mapping[bytes, bytes], now: float
) -> float | None:
    """Return the lifetime that a response states; None if it doesn't."""
    for name in (b"s-maxage", b"max-age"):
        found = read.seconds(said, name)
        if found is not None:
            return float(found)
    if expires is None:
        return None
    end, made = read.http_time(expires, now), read.http_time(told.get(b"date"), now)
    return 0.0 if end is None else max(0.0, end - (int(now) if made is None else made))


def _guessed(told: Mapping[bytes, bytes], now: float) -> float:
    changed = read.http_time(told.get(b"last-modified"), now)
    if changed is None:
        return 0.0
    return min(max(0.0, (now - changed) * HEURISTIC_SHARE), HEURISTIC_SECONDS_MAX)


def _allows_stale(said: Mapping[bytes, bytes]) -> bool:
    """Whether a response allows serving stale despite ``s-maxage`` (RFC 9111 5.2.2.10)."""
    return b"stale-if-error" in said or b"stale-while-revalidate" in said


def _if_error(said: Mapping[bytes, bytes], *, explicit: bool, unsaid: float) -> float:
    """Return how long a stale response may replace an error from the app.

    If the administrator has set the lifetime, it is as long as for an outage.
    """
    found = read.seconds(said, b"stale-if-error")
    if found is not None:
        return float(found)
    return OUTAGE_SECONDS if unsaid and not explicit else 0.0
