"""Stored responses."""

from __future__ import annotations

from collections.abc import Callable, Mapping

import msgspec

from ood.proxy.core.caching import fields as read
from ood.proxy.core.caching.storing import Freshness, vary_names

OVERHEAD_BYTES = 1_000
"""Memory used by a stored response's Python objects, excluding its data."""


class Stored(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A stored response.

    :ivar path: the target that a visitor asked for, without its query.
    :ivar selecting: the request's fields that Vary names, with their normalised values.
    :ivar fields: header fields, without hop-by-hop fields and Age.
    :ivar created: when its age was 0, by the monotonic clock.
    """

    app: str
    key: bytes
    path: bytes
    selecting: tuple[tuple[bytes, bytes], ...]
    status: int
    reason: bytes
    fields: bytes
    body: bytes
    created: float
    freshness: Freshness

    @property
    def size(self) -> int:
        return len(self.body) + len(self.fields) + 2 * len(self.key) + OVERHEAD_BYTES


def selecting(
    response_fields: Mapping[bytes, bytes], request_fields: Mapping[bytes, bytes], *, implicit: bool
) -> tuple[tuple[bytes, bytes], ...]:
    """Return the request's fields on which its response depends.

    :param implicit: the app doesn't expect to be cached, so it may have left out Vary.
    """
    names = (*vary_names(response_fields), *(IMPLIED if implicit else ()))
    return tuple((name, selected(name, request_fields)) for name in names)


def selected(name: bytes, request_fields: Mapping[bytes, bytes]) -> bytes:
    """Return a field's value, normalised so that equivalent values compare equal.

    A missing field differs from an empty one.

    :param name: in lower case, or one of :data:`IMPLIED`.
    """
    shorten = IMPLIED.get(name)
    if shorten is not None:
        return shorten(request_fields)
    value = request_fields.get(name)
    if value is None:
        return b"\n"
    if name == b"cookie":
        return value
    found = list(read.members(value))
    if name.startswith(b"accept"):  # the weights decide, not the order
        found = sorted(member.replace(b" ", b"").lower() for member in found)
    return b",".join(found)


def _language(request_fields: Mapping[bytes, bytes]) -> bytes:
    """Return the language that a visitor prefers, without its country."""
    return request_fields.get(b"accept-language", b"")[:2].lower()


def _format(request_fields: Mapping[bytes, bytes]) -> bytes:
    accepted = request_fields.get(b"accept", b"").lower()
    return next((kind for kind in (b"html", b"json", b"image/") if kind in accepted), b"")


def _script(request_fields: Mapping[bytes, bytes]) -> bytes:
    """Return the fields that scripts send to request a page fragment."""
    return b",".join(
        name + b"=" + request_fields[name] for name in PARTIAL if name in request_fields
    )


PARTIAL = (b"x-requested-with", b"hx-request", b"hx-target", b"turbo-frame", b"x-pjax", b"rsc")
IMPLIED: Mapping[bytes, Callable[[Mapping[bytes, bytes]], bytes]] = {
    b"*language": _language,
    b"*format": _format,
    b"*script": _script,
    b"*origin": lambda request_fields: request_fields.get(b"origin", b""),
}
"""Fields that pages often depend on without listing them in Vary."""
