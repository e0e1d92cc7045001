"""Determines which requests belong to which app, for the apps' processes."""

from __future__ import annotations

import os
from collections import defaultdict
from collections.abc import Callable, Iterator

import msgspec

from ood.interfaces import ReservedRequests
from ood.model.document import Document
from ood.net.health_probes import CHECKS
from ood.procmon.core.join import RoutingConfig
from ood.traffic.records import OFF
from ood.traffic.traffic import access_format


def _domains(host: str) -> Iterator[str]:
    """Yield the parent domains of ``host``, each with its leading dot."""
    _, dot, rest = host.partition(".")
    while dot:
        yield dot + rest
        _, dot, rest = rest.partition(".")


class HostsByApp:
    """Derives each app's :class:`RoutingConfig` from the host names of all configured apps.

    :param reserved: returns which of an app's requests are for the proxy.
    """

    def __init__(
        self,
        document: Document,
        reserved: Callable[[str], ReservedRequests] = lambda _: ReservedRequests(),
    ) -> None:
        self._document = document
        self._reserved = reserved
        self._public = tuple(
            port for port in document.settings.ports(root=os.geteuid() == 0) if port
        )
        self._hosts = [
            (host, name) for name, app in document.apps.items() for host in app.hosts(name)
        ]
        if document.settings.web_domain:
            self._hosts.append((document.settings.web_domain, ""))
        wildcards = {host[1:] for host, _ in self._hosts if host.startswith("*.")}
        self._below: dict[str, set[tuple[str, str]]] = defaultdict(set)
        for entry in self._hosts if wildcards else ():
            for domain in _domains(entry[0]):
                if domain in wildcards:
                    self._below[domain].add(entry)

    def of(self, name: str) -> RoutingConfig:
        """Return the hosts for the processes of the app ``name``."""
        document, app = self._document, self._document.apps[name]
        redirected = app.redirected_hosts
        own = tuple(host for host in app.hosts(name) if host not in redirected)
        reserved = self._reserved(name)
        return RoutingConfig(
            own=own,
            foreign=(*redirected, *self._foreign(name, own, default=app.default)),
            default=app.default,
            port=app.port,
            log=access_format(name, document) != OFF,
            every=_returns_every(document, name),
            public=self._public,
            signal=app.stop_signal,
            timeout=app.kill_timeout,
            schemes=reserved.schemes,
            paths=reserved.paths,
            proxies=document.settings.trusted_proxies,
            diagnostics=app.diagnostics,
            unlimited=app.concurrency == "off",
            idle=app.may_sleep,
            checks=CHECKS if app.may_sleep and not app.wake_on_checks else "",
            health=(app.health_path or "") if app.may_sleep and not app.wake_on_checks else "",
        )

    def _foreign(self, name: str, own: tuple[str, ...], *, default: bool) -> tuple[str, ...]:
        """Return other apps' hosts that this app's names or ``default`` would match."""
        if default:
            return tuple(sorted(host for host, other in self._hosts if other != name))
        covered = (self._below[host[1:]] for host in own if host.startswith("*."))
        found = {host for hosts in covered for host, other in hosts if other != name}
        return tuple(sorted(found))


def _returns_every(document: Document, name: str) -> bool:
    """Whether ood has to see all requests, including those on connections that the app already has.

    An app that is stopped during maintenance still answers them itself: requests that wait for its
    end would prevent it.
    """
    app = document.apps[name]
    if not app.running:
        family = (app, *document.ancestors(name))
        ended = [
            each if each.maintenance is None else msgspec.structs.replace(each, maintenance=None)
            for each in family
        ]
        return bool(ended[0].proxied_because()) or any(each.restricts_access for each in ended[1:])
    return bool(document.proxied_because(name))
