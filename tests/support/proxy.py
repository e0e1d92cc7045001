"""A standalone reverse proxy that binds the apps' ports and watches their files itself."""

from __future__ import annotations

import socket
import sys
from collections.abc import Callable, Sequence
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred

from ood.common.background import Background
from ood.interfaces import ICertificates
from ood.model.document import Document
from ood.model.monitoring.findings import Finding
from ood.proxy.context import ProxyContext
from ood.proxy.reverseproxy import ReverseProxy
from ood.proxysupervisor.ports import AppPorts
from ood.proxysupervisor.rulefiles import RuleFilesWatch
from ood.testing.certificates import FakeCertificates
from ood.traffic.traffic import Traffic


class ProxyAlone(ReverseProxy):
    def __init__(
        self,
        reactor: Any,
        clock: Any,
        apps: Any,
        http: Sequence[socket.socket] = (),
        trouble: Callable[[str, str], None] = lambda _app, _error: None,
        *,
        https: Sequence[socket.socket] = (),
        certificates: ICertificates | None = None,
        open_files: int = sys.maxsize,
        **more: Any,
    ) -> None:
        ports = _port(http), _port(https)
        more.setdefault("traffic", Traffic(clock))
        context = ProxyContext(
            reactor, clock, apps, certificates or FakeCertificates(), ports, **more
        )
        super().__init__(reactor, context, open_files, 1)
        for scheme, sockets in (("http", http), ("https", https)):
            for sock in sockets:
                self.listen(sock, None, scheme)
        self._reading = Background()
        self.files = RuleFilesWatch(clock, self._reading, self.context.rules.use_files)
        self.ports = AppPorts(
            clock,
            lambda sock, app: self.listen(sock.dup(), app),
            lambda sock: self.unlisten(sock.getsockname()[1]),
            trouble,
        )

    def converge(self, document: Document) -> None:
        """Make a lone app the default one, so that tests can send any Host."""
        if len(document.apps) == 1:
            ((name, app),) = document.apps.items()
            document = document.with_app(name, replace(app, default=True))
        super().converge(document)
        self.files.converge(document)
        self.ports.converge(document)

    def trouble(self, app: str) -> tuple[Finding, ...]:
        return (*self.ports.trouble(app), *self.files.trouble(app))

    async def settle(self) -> None:
        self.ports.close()
        await super().settle()

    def stopService(self) -> Deferred[None]:
        self.ports.close()
        self.files.stop()
        ended = super().stopService()
        return ended.addCallback(lambda _: self._reading.stop())


def _port(sockets: Sequence[socket.socket]) -> int:
    return sockets[0].getsockname()[1] if sockets else 0
