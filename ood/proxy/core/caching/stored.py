"""Stored responses."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Iterable, Mapping
from urllib.parse import unquote_to_bytes

import msgspec

from ood.model.http.urlpath import is_below
from ood.proxy.core.caching.storing import Freshness

OVERHEAD_BYTES = 1_000
"""Memory used by a stored response's Python objects, excluding its data."""

_BROWSER_LANGUAGES = re.compile(
    rb"([a-z]{2})(?:-[A-Z]{2},\1;q=0\.9)?(?:,(?!\1;)[a-z]{2,3}(?:-[A-Z]{2})?;q=0\.[1-9])*"
)
"""Accept-Language as browsers send it: the first language is preferred, however it is parsed."""
_BROWSER_FORMATS = re.compile(
    rb"text/html(?:,application/xhtml\+xml|,image/(?:apng|avif|jxl|png|svg\+xml|webp)"
    rb"|,(?:application/xml|application/signed-exchange;v=b3|\*/\*);q=0\.[1-9])*"
)
"""Accept as browsers send it for a page."""


class StoredResponse(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A cached HTTP response, with its cache key and freshness.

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


def selecting_fields(
    vary: Iterable[bytes], request_fields: Mapping[bytes, bytes], *, implicit: bool
) -> tuple[tuple[bytes, bytes], ...]:
    """Return the request headers, with normalised values, that select a cached variant.

    :param vary: the names in the response's Vary.
    :param implicit: the app doesn't expect to be cached, so it may have left out Vary.
    """
    names = (*vary, *(IMPLIED if implicit else ()))
    return tuple((name, normalised_field(name, request_fields)) for name in names)


def normalised_field(name: bytes, request_fields: Mapping[bytes, bytes]) -> bytes:
    """Return a field's value, without the white space around commas.

    Any other difference counts, even if the standard gives it no meaning: the app may read it, and
    one visitor could then choose the response for all. A missing field differs from an empty one.

    :param name: in lower case, or one of :data:`IMPLIED`.
    """
    shorten = IMPLIED.get(name)
    if shorten is not None:
        return shorten(request_fields)
    value = request_fields.get(name)
    if value is None:
        return b"\n"
    if name == b"cookie" or b'"' in value:
        return value
    return b",".join([member.strip(b" \t") for member in value.split(b",")])


def _language(request_fields: Mapping[bytes, bytes]) -> bytes:
    """Return a browser's preferred language without its country; any other value in full."""
    value = normalised_field(b"accept-language", request_fields)
    return value[:2] if _BROWSER_LANGUAGES.fullmatch(value) else value


def _format(request_fields: Mapping[bytes, bytes]) -> bytes:
    """Return one value for all browsers' requests for a page; any other value in full."""
    value = normalised_field(b"accept", request_fields) if b"accept" in request_fields else b"*/*"
    return b"text/html" if _BROWSER_FORMATS.fullmatch(value) else value


IMPLIED: Mapping[bytes, Callable[[Mapping[bytes, bytes]], bytes]] = {
    b"*language": _language,
    b"*format": _format,
    b"*origin": lambda request_fields: request_fields.get(b"origin", b"\n"),
}
"""Fields that pages often depend on without listing them in Vary."""
