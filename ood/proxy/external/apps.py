"""Apps of type proxy, whose servers ood doesn't run."""

from __future__ import annotations

import random
import secrets
from collections.abc import Callable, Mapping
from functools import partial
from typing import TYPE_CHECKING, Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime

from ood.model.apptypes import PROXY
from ood.model.document import App, Document
from ood.model.upstreamtls import Tls
from ood.proxy.core.health import BackendHealth
from ood.proxy.external.loadbalancer import LoadBalancer, SharedHealth
from ood.proxy.opener import Opener

if TYPE_CHECKING:
    from ood.proxy.tls.upstream import UpstreamTls, UpstreamTlsContexts

SECRET_BYTES = 32
"""Length of a random secret, as that of its hash."""


class ExternalApps(Service):
    """All servers of apps of type proxy, with their health checks.

    :param reactor: for checks and name resolution.
    :param remark: ``remark(app, text)`` logs that a server goes down or comes up.
    :param lost: ``lost(app, text)`` reports single requests to the app's log.
    :param secret: see :class:`LoadBalancer`; random by default.
    :param opener: opens files for which this process lacks the rights; None if it has them.
    :param shared: health of the same servers, shared with the other edges.
    """

    name = "remotes"

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        remark: Callable[[str, str], None],
        chance: random.Random | None = None,
        *,
        lost: Callable[[str, str], None] = lambda _app, _text: None,
        secret: bytes | None = None,
        opener: Opener | None = None,
        shared: SharedHealth | None = None,
    ) -> None:
        self._opener = opener
        self._shared = shared or SharedHealth()
        self._reactor = reactor
        self._clock = clock
        self._remark = remark
        self._lost = lost
        self._secret = secret or secrets.token_bytes(SECRET_BYTES)
        self._chance = chance or random.Random()  # noqa: S311 - spreads load, keeps no secret
        self._apps: dict[str, LoadBalancer] = {}
        self._document = Document()
        self._ending: set[Deferred[None]] = set()
        self._outgoing: UpstreamTlsContexts | None = None

    @property
    def apps(self) -> Mapping[str, LoadBalancer]:
        """The servers of each app, by its name."""
        return self._apps

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.converge(self._document)

    def stopService(self) -> Deferred[None]:
        """Stop checking; fire when no check is in progress."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        for one in self._apps.values():
            self._end(one)
        if self._outgoing is not None:
            self._outgoing.stop()
        return DeferredList(list(self._ending)).addCallback(lambda _: None)

    def _end(self, one: LoadBalancer) -> None:
        waiter: Deferred[None] = Deferred()
        self._ending.add(waiter)

        def ended(_: object) -> None:
            self._ending.discard(waiter)
            waiter.callback(None)

        _ = one.stop().addBoth(ended)

    def converge(self, document: Document) -> None:
        self._document = document
        apps = {name: app for name, app in document.apps.items() if app.type == PROXY}
        for name in [name for name in self._apps if name not in apps]:
            self._end(self._apps.pop(name))
        for name, app in apps.items():
            if name not in self._apps:
                self._apps[name] = self._balancer(name, app)
            if self.running:
                self._apps[name].converge(app)

    def _balancer(self, name: str, app: App) -> LoadBalancer:
        return LoadBalancer(
            self._reactor,
            self._clock,
            name,
            app,
            remark=partial(self._remark, name),
            lost=partial(self._lost, name),
            chance=self._chance.random,
            secret=self._secret,
            upstream_tls=self._upstream_tls,
            opener=self._opener,
            shared=self._shared,
        )

    def learn(self, app: str, address: str, health: BackendHealth) -> None:
        """Apply another edge's result of a health check."""
        if app in self._apps:
            self._apps[app].learn(address, health)

    def _upstream_tls(self, tls: Tls) -> UpstreamTls:
        if self._outgoing is None:
            from ood.proxy.tls.upstream import UpstreamTlsContexts  # noqa: PLC0415 - loads OpenSSL, 8 MB

            self._outgoing = UpstreamTlsContexts(self._clock, self._opener)
        return self._outgoing.upstream_tls(tls)
