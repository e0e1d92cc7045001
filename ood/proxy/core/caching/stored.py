"""Stored responses."""

from __future__ import annotations

import posixpath
from collections.abc import Callable, Iterable, Mapping
from urllib.parse import unquote_to_bytes

import msgspec

from ood.model.urlpath import is_below
from ood.proxy.core.caching import fields as read
from ood.proxy.core.caching.storing import Freshness

OVERHEAD_BYTES = 1_000
"""Memory used by a stored response's Python objects, excluding its data."""


class Stored(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A stored response.

    :ivar path: the path that the visitor asked for, which decides the rules for its headers.
    :ivar selecting: the request's fields that Vary names, with their normalised values.
    :ivar fields: header fields, without hop-by-hop fields and Age.
    :ivar created: when its age was 0, by the monotonic clock.
    :ivar app_path: the path that the app got, below its route.
    :ivar own_fields: the fields that the app sent; None if no rule may have changed them.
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
    app_path: bytes = b""
    own_fields: bytes | None = None

    @property
    def size(self) -> int:
        heads = len(self.fields) + len(self.own_fields or b"") + len(self.path)
        keys = 2 * len(self.key) + sum(len(value) for _, value in self.selecting)
        return len(self.body) + heads + keys + OVERHEAD_BYTES

    def is_below(self, prefix: bytes) -> bool:
        """Whether the visitor or the app may have read its path as ``prefix`` or one below."""
        wanted = _normalised(prefix)
        return any(is_below(_normalised(path), wanted) for path in (self.path, self.app_path))


def _normalised(path: bytes) -> bytes:
    plain = unquote_to_bytes(path).replace(b"\\", b"/").lower()
    return posixpath.normpath(b"/" + plain.lstrip(b"/")).rstrip(b"/")


def selecting(
    vary: Iterable[bytes], request_fields: Mapping[bytes, bytes], *, implicit: bool
) -> tuple[tuple[bytes, bytes], ...]:
    """Return the request's fields on which its response depends.

    :param vary: the names in the response's Vary.
    :param implicit: the app doesn't expect to be cached, so it may have left out Vary.
    """
    names = (*vary, *(IMPLIED if implicit else ()))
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


IMPLIED: Mapping[bytes, Callable[[Mapping[bytes, bytes]], bytes]] = {
    b"*language": _language,
    b"*format": _format,
    b"*origin": lambda request_fields: request_fields.get(b"origin", b""),
}
"""Fields that pages often depend on without listing them in Vary."""
