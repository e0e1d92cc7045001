"""Routes requests to apps by Host."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final, Protocol

REMEMBERED_HOSTS_MAX = 1024
"""Maximum number of cached hosts, because clients can send any number."""
LOCAL_SUFFIX: Final = ".localhost"

_FORWARDED: Final = re.compile(
    rb"\n(?:[Vv](?i:ia)|[Ff](?i:orwarded)|[Xx]-(?i:forwarded-[a-z-]+|real-ip|client-ip)"
    rb"|[Cc](?i:f-[a-z-]+)|[Tt](?i:rue-client-ip)):"
)


def is_loopback(address: str) -> bool:
    return address.startswith(("127.", "::ffff:127.")) or address == "::1"


def is_forwarded(fields: bytes) -> bool:
    """Whether a request has fields that only proxies and tunnels set, so its client is unknown."""
    return _FORWARDED.search(b"\n" + fields) is not None


def normalise_host(host: bytes) -> str:
    """Return a Host field's name in lower case, without port and final dot."""
    text = host.decode("latin-1").lower()
    if text.startswith("["):
        return text.partition("]")[0] + "]"
    return text.partition(":")[0].removesuffix(".")


class RoutedApp(Protocol):
    """The settings of an :class:`ood.model.document.App` that routing by host name needs."""

    @property
    def default(self) -> bool:
        """Whether it serves unknown hosts."""

    @property
    def domains(self) -> tuple[str, ...]:
        """The host names that its administrator has added."""

    def hosts(self, name: str) -> tuple[str, ...]:
        """Return the host names of the app called ``name``."""


class HostTable:
    """The routing table from Host headers to apps.

    ``table[host]`` is the app for a Host as sent; None if there is none.

    An exact name wins over ``*.example.com``, a longer wildcard over a shorter one, and unknown
    hosts go to the default app: the one with this setting.

    Anybody can send any Host, so names below ``localhost`` are only for clients on this machine,
    unless they are among an app's ``domains``, or of the default app, which any Host reaches.
    Use :meth:`for_client` to route a visitor.

    :ivar apps: the names of all apps.
    :ivar default: the app for unknown hosts.
    """

    def __init__(self, apps: Mapping[str, RoutedApp]) -> None:
        self.apps = tuple(apps)
        self._exact: dict[str, str] = {}
        self._wild: dict[str, str] = {}
        for name, app in apps.items():
            for host in app.hosts(name):
                names, key = (
                    (self._wild, host[2:]) if host.startswith("*.") else (self._exact, host)
                )
                names.setdefault(key, name)
        self.default = next((name for name, app in apps.items() if app.default), None)
        self._added = {host for app in apps.values() for host in app.domains}
        self._public = {
            name
            for name, app in apps.items()
            if not all(self._is_local(host) for host in app.hosts(name))
        }
        self._remembered: dict[bytes | None, tuple[str | None, bool]] = {}

    def __getitem__(self, host: bytes | None) -> str | None:
        return self._route(host)[0]

    def __len__(self) -> int:
        """Return the number of remembered hosts."""
        return len(self._remembered)

    def _route(self, host: bytes | None) -> tuple[str | None, bool]:
        """Return the app for a Host, and whether only clients on this machine may use that name."""
        route = self._remembered.get(host)
        if route is not None:
            return route
        if host is None:
            return self.default, False
        if len(self._remembered) >= REMEMBERED_HOSTS_MAX:
            self._remembered.clear()
        name = normalise_host(host)
        app = self._look_up(name)
        route = self._remembered[host] = app, app != self.default and self._is_local(name)
        return route

    def _is_local(self, name: str) -> bool:
        return name.endswith(LOCAL_SUFFIX) and name not in self._added

    def is_local(self, host: bytes | None) -> bool:
        """Whether a Host names an app for clients on this machine only."""
        return self._route(host)[1]

    def for_client(self, host: bytes | None, address: str, fields: bytes) -> str | None:
        """Return the app for a client's request; None if there is none for this client.

        A proxy on this machine makes every visitor look local. It may use the local name of an app
        that visitors can reach anyway, but of no other.
        """
        app, local = self._route(host)
        if not local:
            return app
        if is_loopback(address) and (app in self._public or not is_forwarded(fields)):
            return app
        return None

    def _look_up(self, name: str) -> str | None:
        app = self._exact.get(name)
        rest = name
        while app is None and "." in rest:
            rest = rest.partition(".")[2]
            app = self._wild.get(rest)
        return self.default if app is None else app
