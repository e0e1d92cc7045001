"""Which requests are anonymous, and which responses depend on more than their request.

RFC 9111 knows one credential, Authorization. Apps also tell visitors apart by cookies, API keys
and the fields of login proxies, under any name. So the fields that identify nobody are listed
here, and every other one counts as a credential.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from functools import lru_cache

from ood.proxy.core.caching import fields as read

BROWSER_FIELDS = frozenset(
    b"host connection keep-alive te content-length priority user-agent referer origin"
    b" accept accept-charset accept-encoding accept-language cache-control pragma"
    b" if-modified-since if-none-match if-range range"
    b" dnt sec-gpc save-data upgrade-insecure-requests purpose sec-purpose"
    b" sec-fetch-dest sec-fetch-mode sec-fetch-site sec-fetch-user sec-fetch-storage-access"
    b" sec-ch-ua sec-ch-ua-mobile sec-ch-ua-platform".split()
)
"""Fields that browsers send to any website, unasked and without a login."""
UNKEYED = frozenset(
    b"* forwarded x-forwarded-for x-real-ip x-request-id traceparent tracestate cdn-loop".split()
)
"""Names in Vary that no cache key covers: ood writes these fields for each client or request."""
VARY_VALUES_MAX = 64
"""Number of parsed Vary values to remember; an app repeats a few."""

_NAME = re.compile(rb"\n([^:]+):")
_CDN_FRAMEWORK_FIELDS = frozenset(
    (b"x-nextjs-cache", b"x-nextjs-prerender", b"x-nextjs-stale-time")
)
_CDN_FRAMEWORK_NAMES = re.compile(rb"next\.js|nuxt|next-router-", re.IGNORECASE)


def is_anonymous(fields: bytes) -> bool:
    """Whether a request has only standard browser headers, none of which identify a visitor."""
    return BROWSER_FIELDS.issuperset(_NAME.findall(b"\n" + fields.lower()))


def credential_field(request_fields: Mapping[bytes, bytes], keyed: Collection[bytes]) -> bytes:
    """Return the name of a field that may identify the visitor; empty if there is none.

    :param keyed: fields that select the response, so that only the same values get it again.
        Vary doesn't excuse Authorization (RFC 9111 3.5).
    """
    for name in request_fields:
        if name not in BROWSER_FIELDS and (name not in keyed or name == b"authorization"):
            return name
    return b""


def vary_names(*responses: Mapping[bytes, bytes]) -> tuple[bytes, ...]:
    """Return the names in the responses' Vary, in lower case."""
    return _names(b",".join([fields.get(b"vary", b"") for fields in responses]))


@lru_cache(maxsize=VARY_VALUES_MAX)
def _names(vary: bytes) -> tuple[bytes, ...]:
    return tuple(sorted(set(read.list_members(vary.lower()))))


def expects_own_cdn(response_fields: Mapping[bytes, bytes]) -> bool:
    """Whether a response's ``s-maxage`` is addressed to its framework's own CDN.

    Next.js and Nuxt send it with every prerendered page, even behind a login. They count on a CDN
    that runs their middleware first, and that they can tell when a page has changed.
    """
    get = response_fields.get
    if b"s-maxage" not in (get(b"cache-control", b"") + get(b"cdn-cache-control", b"")).lower():
        return False
    return not _CDN_FRAMEWORK_FIELDS.isdisjoint(response_fields) or bool(
        _CDN_FRAMEWORK_NAMES.search(get(b"x-powered-by", b"") + b" " + get(b"vary", b""))
    )
