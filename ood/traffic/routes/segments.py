"""Recognises the path segments that are values by their form alone."""

from __future__ import annotations

import re

VALUE = ":id"
"""The placeholder for every value. With only one, a route's name doesn't depend on its values."""
DEPTH_MAX = 8
"""Segments in a route; any more count as one value."""
WORD_LENGTH_MAX = 40
"""Nobody gives a route a longer name."""
TOKEN_LENGTH_MIN = 8
"""Shorter values are too easy to guess to be credentials."""

_VERSION = re.compile(r"v\d{1,2}(?:\.\d{1,2})?(?:(?:alpha|beta)\d?)?")
_SEPARATORS = re.compile(r"[-_.]")
_PART = re.compile(r"|[A-Z]?[a-z]+(?:[A-Z][a-z]+)*[A-Z]{0,4}\d{0,2}|[a-z]?\d{1,2}[a-z]{1,2}")
"""Such as ``users``, ``getByID``, ``oauth2`` or ``2fa``."""
_IMPROBABLE = re.compile(r"[a-z]{24}|[b-df-hj-np-tv-xz]{7}|(?:[A-Z][a-z]){3}[A-Z]|\d\D+\d")
_PRECEDES_PRIVATE = re.compile(
    r"(?:^|[-_])(?:token|reset|verify|confirm|activate|invite|unsubscribe|magic|search)"
    r"(?:$|[-_A-Z])"
)
_NAMESPACES = frozenset(("api", "rest", "rpc", "trpc", "admin", "auth"))


def is_value(segment: str) -> bool:
    """Whether a segment is a number, ID, token, address or long slug, rather than a word."""
    if _VERSION.fullmatch(segment):
        return False
    return (
        len(segment) > WORD_LENGTH_MAX
        or segment.count("-") >= 3
        or _IMPROBABLE.search(segment) is not None
        or not all(map(_PART.fullmatch, _SEPARATORS.split(segment)))
    )


def is_namespace(segment: str) -> bool:
    """Whether convention puts names of routes after a segment, as after ``api`` or ``v2``."""
    return segment in _NAMESPACES or _VERSION.fullmatch(segment) is not None


def segments_of(path: str) -> tuple[str, ...]:
    """Split a path, and replace its values with :data:`VALUE`."""
    segments: list[str] = []
    for segment in filter(None, path.split("/")):
        if len(segments) == DEPTH_MAX:
            return (*segments, VALUE)
        is_private = segments and _PRECEDES_PRIVATE.search(segments[-1])
        segments.append(VALUE if is_private or is_value(segment) else segment)
    return tuple(segments)


def without_tokens(path: str) -> str:
    """Replace only those values in a path that are long enough to be credentials."""
    return "/".join(
        VALUE if len(segment) >= TOKEN_LENGTH_MIN and is_value(segment) else segment
        for segment in path.split("/")
    )
