"""The cookie for sticky sessions.

Its value has two parts: the worker's slot within its app, and the worker itself. Both are keyed
hashes: a client can neither read nor forge them, and can only choose among values that it was
given.
"""

from __future__ import annotations

import hmac
import re
from base64 import urlsafe_b64encode
from collections.abc import Sequence
from functools import lru_cache

from ood.interfaces.backend import Backend

NAME = b"ood-worker"
PART_BYTES = 9
"""Size of each part: large enough to be unguessable; encodes to 12 characters."""

_PART_CHARACTERS = PART_BYTES * 4 // 3
_FETCH_SITE = re.compile(rb"\n(?i:sec-fetch-site):[ \t]*([a-z-]+)")
_ORIGIN = re.compile(rb"\n(?i:origin):[ \t]*(?:[A-Za-z][A-Za-z0-9+.-]*://)?([^ \t\r]+)")
NAMES_MAX = 1024
"""Maximum number of cached patterns, one for each app that others route to."""


def routed_name(secret: bytes, app: str) -> bytes:
    """Return the name of the sticky cookie for an app that is routed below another app's host.

    Both may set cookies, and clients store only one of each name for a host.
    """
    return NAME + b"-" + _part(secret, b"below\0" + app.encode())


def read_value(fields: bytes, name: bytes = NAME) -> bytes:
    """Return the sticky cookie's value from a request's headers; empty if there is none."""
    match = _pattern(name).search(b"\n" + fields)
    return b"" if match is None else match[1]


@lru_cache(maxsize=NAMES_MAX)
def _pattern(name: bytes) -> re.Pattern[bytes]:
    return re.compile(
        rb"\n(?i:cookie):(?:[^\r\n]*;)?[ \t]*%b=([A-Za-z0-9_-]{%d})[ \t]*(?=[;\r])"
        % (name, 2 * _PART_CHARACTERS)
    )


def make_value(secret: bytes, worker: Backend) -> bytes:
    """Return the value of the sticky cookie that pins a client to ``worker``."""
    slot = _slot(worker.app, worker.place)
    return _part(secret, slot) + _part(secret, b"%b\0%d" % (slot, worker.number))


def slot_of(wanted: bytes) -> bytes:
    """Return the half of a sticky cookie's value that identifies the worker's slot."""
    return wanted[:_PART_CHARACTERS]


def slot_hashes(secret: bytes, app: str, count: int) -> frozenset[bytes]:
    """Return the slot hashes that the sticky cookies of an app's ``count`` workers begin with."""
    return frozenset(_part(secret, _slot(app, b"%d" % number)) for number in range(count))


def _slot(app: str, slot: bytes) -> bytes:
    return app.encode() + b"\0" + slot


def _part(secret: bytes, text: bytes) -> bytes:
    return urlsafe_b64encode(hmac.digest(secret, text, "sha256")[:PART_BYTES])


def find_worker(secret: bytes, workers: Sequence[Backend], wanted: bytes) -> Backend | None:
    """Return the worker that a sticky cookie names, or its successor."""
    successor = None
    for worker in workers:
        own = make_value(secret, worker)
        if own == wanted:
            return worker
        if worker.accepting and slot_of(own) == slot_of(wanted):
            successor = worker
    return successor


def is_cross_site(fields: bytes, host: bytes) -> bool:
    """Whether a request was made by a page of another website.

    Browsers that don't say so, such as Safari before 16.4, send the page's origin.
    """
    lines = b"\n" + fields
    fetch_site = _FETCH_SITE.search(lines)
    if fetch_site is not None:
        return fetch_site[1] == b"cross-site"
    origin = _ORIGIN.search(lines)
    return origin is not None and origin[1].lower() != host.lower()


def set_cookie_field(
    value: bytes, *, secure: bool, cross_site: bool = False, name: bytes = NAME
) -> bytes:
    """Return the Set-Cookie header line for a sticky session.

    :param cross_site: whether the request is cross-site. Browsers then only send cookies that allow
        it and are secure, and often only partitioned ones.
    """
    end = b"Lax; Secure" if secure else b"Lax"
    if secure and cross_site:
        end = b"None; Secure; Partitioned"
    return b"Set-Cookie: %b=%b; Path=/; HttpOnly; SameSite=%b\r\n" % (name, value, end)
