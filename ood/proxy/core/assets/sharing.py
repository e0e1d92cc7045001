"""Decides whether a response is an asset that everybody may have.

The answer to a visitor proves nothing: file servers say ``public`` behind a login, too. ood keeps
only what the app returns for a request without credentials, from an unprivileged address.
"""

from __future__ import annotations

import re
from collections.abc import Mapping

from ood.proxy.core.caching import fields as read
from ood.proxy.core.caching.sharing import vary_names

ANONYMOUS_ADDRESS = "198.41.0.4"
"""The client address that apps see. It belongs to a root name server, so it is no visitor's.
Addresses reserved for examples wouldn't do: common libraries count them as private.
"""
ANONYMOUS_FIELDS = b"User-Agent: ood\r\nAccept: */*\r\n"
FRESH_SECONDS = 60
"""How long an asset is served before the app is asked again whether it still gives it out."""

_ASSET_TYPE = re.compile(
    rb"(?:text/(?:css|javascript)|application/(?:(?:x-)?javascript|wasm|(?:x-)?font-[\w-]+)"
    rb"|(?:font|image)/[\w.+-]+)[ \t]*(?:;|\Z)",
    re.IGNORECASE,
)
_PERSONAL = re.compile(rb"private|no-store", re.IGNORECASE)
_HARMLESS_VARY = frozenset((b"accept-encoding", b"origin"))
"""Names in Vary that don't prevent caching; requests from other origins go to the app."""


def is_personal(fields: Mapping[bytes, bytes]) -> bool:
    """Whether a response's caching headers say ``private`` or ``no-store``."""
    stated = fields.get(b"cache-control", b"") + fields.get(b"cdn-cache-control", b"")
    return _PERSONAL.search(stated) is not None


def is_shareable(fields: Mapping[bytes, bytes]) -> bool:
    """Whether a response is a script, style, font or image that is the same for all."""
    return (
        _ASSET_TYPE.match(fields.get(b"content-type", b"")) is not None
        and not is_personal(fields)
        and b"set-cookie" not in fields
        and _HARMLESS_VARY.issuperset(vary_names(fields))
    )


def is_immutable(fields: Mapping[bytes, bytes]) -> bool:
    """Whether a response's Cache-Control marks it as immutable, with a long enough lifetime."""
    directives = read.parse_cache_control(fields.get(b"cache-control", b""))
    return (
        b"immutable" in directives
        and b"no-cache" not in directives
        and (read.directive_seconds(directives, b"max-age") or 0) >= FRESH_SECONDS
    )


def is_own_origin(origin: bytes | None, host: bytes | None) -> bool:
    """Whether a request comes from the app's own pages, so that CORS doesn't concern it."""
    return origin is None or origin.partition(b"://")[2] == host
