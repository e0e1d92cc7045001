"""Tracks which apps are cached, and computes their cache keys."""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Set
from typing import Final

import msgspec

from ood.model.apps.types import STATIC
from ood.model.document import BY_PATH_KEYS, App, Document
from ood.model.settings.key import keys_where
from ood.proxy.core.caching.sharing import BROWSER_FIELDS
from ood.proxy.core.forward import keeps_forwarding_fields
from ood.proxy.core.routed import RoutedRequest

OVERRIDE_FIELDS: Final = frozenset(
    b"x-http-method x-http-method-override x-method-override x-original-url x-rewrite-url x-host"
    b" x-original-host x-forwarded-scheme x-forwarded-ssl x-forwarded-protocol x-url-scheme"
    b" x-forwarded-path x-forwarded-uri x-forwarded-url front-end-https".split()
)
"""Fields with which clients of some frameworks change the response, though Vary never contains
them. An attacker could use them to have a useless page stored for others.
"""

CLIENT_INDEPENDENT: Final = frozenset(keys_where(App, lambda key: key.cacheable))
"""Keys that force proxying but don't make responses depend on the client."""


class CachedApps:
    """Tracks which apps have response caching enabled, and computes their cache keys.

    :ivar default_lifetimes: by app, the lifetime in seconds of responses that don't specify any.
    :ivar client_independent: the apps without rules that depend on the client.
    :ivar replaced_fields: by app, the credentials of clients that its rules overwrite or remove.
    :ivar resting: the apps that have no worker because they sleep or are waking up.
    """

    def __init__(self) -> None:
        self.default_lifetimes: dict[str, float] = {}
        self.client_independent: frozenset[str] = frozenset()
        self.replaced_fields: dict[str, frozenset[bytes]] = {}
        self.resting: Set[str] = frozenset()
        self._fingerprints: dict[str, bytes] = {}
        self._apps: Mapping[str, App] = {}
        self._stopped = False

    def converge(self, document: Document) -> None:
        apps = document.apps.items()
        self.default_lifetimes = {
            name: _seconds(app)
            for name, app in apps
            if app.cache and app.running and app.type != STATIC  # files are read as fast as memory
        }
        self.client_independent = frozenset(
            name
            for name, _ in apps
            if CLIENT_INDEPENDENT.issuperset(document.proxied_because(name))
        )
        self.replaced_fields = {
            name: _replaced_fields(app)
            for name, app in apps
            if app.request_headers or app.request_id
        }
        if self._stopped:
            self.default_lifetimes = {}
        self._apps, self._fingerprints = document.apps, {"": b""}

    def stop(self) -> None:
        self._stopped, self.default_lifetimes = True, {}

    def key(self, routed: RoutedRequest) -> bytes:
        """Return the request's primary cache key; Vary selects among the responses under it.

        The key includes all that the app is told about the URL, because pages link to themselves.
        """
        request, peer = routed.request, routed.peer
        return b"%b%b %b %d %b %b %b %b" % (
            self._fingerprint(routed.host_app),
            self._fingerprint(routed.app),
            peer.scheme,
            peer.local_port,
            request.host or b"",
            peer.host,
            peer.prefix,
            request.target,
        )

    def _fingerprint(self, name: str) -> bytes:
        found = self._fingerprints.get(name)
        if found is None:
            app = self._apps.get(name)
            found = self._fingerprints[name] = b"" if app is None else _fingerprint(name, app)
        return found


def _seconds(app: App) -> float:
    """Return the configured default lifetime; 0 if only the app's headers count."""
    # mypyc compiles ``bool | int`` as int, so that ``app.cache is True`` would never hold.
    return 0.0 if getattr(app, "cache") is True else app.cache / 1000  # noqa: B009


def _replaced_fields(app: App) -> frozenset[bytes]:
    """Return the names of the request headers that an app's rules overwrite or remove.

    Browsers' fields stay in the key, because ood's own compression reads the client's.
    """
    names = [*app.request_headers, *(("x-request-id", "traceparent") if app.request_id else ())]
    return frozenset(name.lower().encode("ascii") for name in names) - BROWSER_FIELDS


def _fingerprint(name: str, app: App) -> bytes:
    """Return a fingerprint of an app's name and the settings that affect its responses.

    It is the same in all processes.
    """
    by_path = {path: rule.headers for path, rule in app.rules.items() if rule.headers}
    headers = (app.headers, by_path, app.request_headers, app.hsts, app.private)
    has_files = app.type == STATIC or (bool(app.frontend) and not app.cache)
    # A front end's fallback is stored under URLs that its own access rules don't cover.
    file_rules = (app.rules, *map(app.access_rules.get, BY_PATH_KEYS)) if app.frontend else ()
    files = (app.cwd, app.frontend, app.cache_control, app.restricts_access) if has_files else ()
    access = (file_rules, app.forward_auth_headers)
    shaping = (headers, access, files, app.compress, app.upstreams, _seconds(app))
    return b"%b %x " % (name.encode(), zlib.crc32(msgspec.msgpack.encode(shaping)))


def has_unkeyed_fields(routed: RoutedRequest, fields: Mapping[bytes, bytes]) -> bool:
    """Whether a request has fields that affect the response but aren't in the cache key."""
    return not OVERRIDE_FIELDS.isdisjoint(fields) or keeps_forwarding_fields(
        routed.request, routed.peer
    )
