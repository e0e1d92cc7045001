"""Routes requests to apps by Host."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

REMEMBERED_HOSTS_MAX = 1024
"""Maximum number of cached hosts, because clients can send any number."""


def normalise(host: bytes) -> str:
    """Return a Host field's name in lower case, without port and final dot."""
    text = host.decode("latin-1").lower()
    if text.startswith("["):
        return text.partition("]")[0] + "]"
    return text.partition(":")[0].removesuffix(".")


class RoutedApp(Protocol):
    """The relevant part of :class:`ood.model.document.App`."""

    @property
    def default(self) -> bool:
        """Whether it serves unknown hosts."""

    def hosts(self, name: str) -> tuple[str, ...]:
        """Return the host names of the app called ``name``."""


class Table(dict[bytes | None, str | None]):
    """``table[host]`` is the app for a Host as sent; None if there is none.

    An exact name wins over ``*.example.com``, a longer wildcard over a shorter one, and unknown
    hosts go to the default app: the one with this setting, or the only one.

    :ivar apps: the names of all apps.
    :ivar default: the app for unknown hosts.
    """

    def __init__(self, apps: Mapping[str, RoutedApp]) -> None:
        super().__init__()
        self.apps = tuple(apps)
        self._exact: dict[str, str] = {}
        self._wild: dict[str, str] = {}
        for name, app in apps.items():
            for host in app.hosts(name):
                names, key = (
                    (self._wild, host[2:]) if host.startswith("*.") else (self._exact, host)
                )
                names.setdefault(key, name)
        chosen = [name for name, app in apps.items() if app.default]
        self.default = chosen[0] if chosen else next(iter(apps)) if len(apps) == 1 else None

    def __missing__(self, host: bytes | None) -> str | None:
        if len(self) >= REMEMBERED_HOSTS_MAX:
            self.clear()
        app = self[host] = self.default if host is None else self._look_up(normalise(host))
        return app

    def _look_up(self, name: str) -> str | None:
        app = self._exact.get(name)
        rest = name
        while app is None and "." in rest:
            rest = rest.partition(".")[2]
            app = self._wild.get(rest)
        return self.default if app is None else app
