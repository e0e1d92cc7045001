"""CORS preflights: browsers' requests for permission to send a cross-origin request."""

from __future__ import annotations

import re
from collections.abc import Iterable

from ood.proxy.core.heads import Request, Response
from ood.proxy.core.routed import BodyFilter, ReplacedBody, RoutedRequest

_GRANTS = frozenset(("access-control-allow-methods", "access-control-allow-headers"))
_PREFLIGHT = re.compile(rb"\n((?i:origin|access-control-request-method)):")
_OF_PREFLIGHT = re.compile(
    rb"\n((?i:access-control-[a-z-]+|allow|cache-control|date|vary):[^\n]*)(?=\n)"
)


def is_preflight(request: Request) -> bool:
    """Whether the request is a CORS preflight.

    Browsers send no credentials with it (Fetch standard, CORS-preflight fetch), so requiring some
    would exclude pages of other origins.
    """
    return (
        request.method == b"OPTIONS"
        and not request.length
        and not request.upgrade
        and {name.lower() for name in _PREFLIGHT.findall(b"\n" + request.fields)}
        == {b"origin", b"access-control-request-method"}
    )


class PreflightFilter:
    """Reduces the response to a CORS preflight to what browsers need.

    Anybody can send one, and some apps answer OPTIONS like GET: protected content must not be
    included.
    """

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        fields = _needed(response.fields) + b"Content-Length: 0\r\n"
        return response.changed(fields, length=0), ReplacedBody()


def has_preflight_filter(routed: RoutedRequest) -> bool:
    """Whether a request is a CORS preflight that was let through without a password.

    Its response is filtered, and it gets no interim responses.
    """
    return any(isinstance(change, PreflightFilter) for change in routed.changes)


class PreflightGrant:
    """Grants a CORS preflight that the app doesn't handle.

    Many apps only know GET and POST; which requests are allowed is in the app's ``headers``.
    """

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        if not 400 <= response.status < 500:
            return response, None
        granted = response.changed(_needed(response.fields), length=0)
        granted.status, granted.reason = 204, b"No Content"
        return granted, ReplacedBody()


def _needed(fields: bytes) -> bytes:
    return b"".join(line + b"\n" for line in _OF_PREFLIGHT.findall(b"\n" + fields))


def grants_preflights(headers: Iterable[str]) -> bool:
    """Whether an app's own headers specify what pages of other origins may send."""
    return not _GRANTS.isdisjoint(name.lower() for name in headers)
