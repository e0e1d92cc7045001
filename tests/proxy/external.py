"""Test support: a proxy in front of external servers that the tests run."""

from __future__ import annotations

import random
import socket
from typing import Any

from twisted.internet import reactor
from twisted.internet.interfaces import IAddress
from twisted.internet.task import Clock

from ood.interfaces import IBackends
from ood.model.document import App, Document
from ood.model.http.upstreams import UPSTREAMS
from ood.model.monitoring.health import HealthState
from ood.net.listen import bind
from ood.proxy.external.loadbalancer import ExternalApps, LoadBalancer
from ood.proxy.ipc import messages as m
from ood.testing.workerpool import FakeWorkerPool
from tests.proxy.support import LOOPBACK, ProxyTestCase, Server, Wire
from tests.support.ports import free_port
from tests.support.proxy import ProxyAlone

HOST = b"Host: site.localhost\r\n"
GET = b"GET / HTTP/1.1\r\n" + HOST + b"\r\n"
POST = b"POST / HTTP/1.1\r\n" + HOST + b"Content-Length: 2\r\n\r\nhi"
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"


class Backend(Server):
    """A server that remembers its connections.

    :ivar every: all connections accepted so far.
    """

    def __init__(self) -> None:
        super().__init__()
        self.every: list[Wire] = []

    def buildProtocol(self, addr: IAddress | None) -> Wire:
        wire = super().buildProtocol(addr)
        self.every.append(wire)
        return wire


class RemoteTestCase(ProxyTestCase):
    """A proxy for an app of type ``proxy``. Health checks are off by default."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.remarks: list[str] = []
        self.lost: list[str] = []
        self.shared: list[HealthState] = []
        chance = random.Random(7).random
        self.external_apps = ExternalApps(reactor, self.clock, self.tell, b"secret", chance=chance)
        self.external_apps.checks = True
        http = bind(LOOPBACK, 0, what="test")
        self.port = http.getsockname()[1]
        self.proxy = ProxyAlone(reactor, self.clock, self, [http])
        self.proxy.startService()
        self.external_apps.startService()
        self.addCleanup(self.stop)
        self.addCleanup(self.external_apps.stopService)
        self.own_port = free_port()

    def tell(self, message: m.FromProxy) -> None:
        if isinstance(message, m.ServerHealth):
            self.shared.append(message.health)
        elif message.kind:
            self.remarks.append(message.text)
        else:
            self.lost.append(f"{message.app}: {message.text}")

    def upstreams(self, *written: str, **keys: Any) -> None:
        keys = {"health_interval": 0, "running": True, **keys}
        parsed = UPSTREAMS.parse(list(written))
        app = App(type="proxy", port=self.own_port, upstreams=parsed, **keys)
        document = Document(apps={"site": app})
        self.external_apps.converge(document)
        self.proxy.converge(document)

    def backends(self, name: str) -> IBackends:
        """Return an app's backends; the test case acts as the proxy's pool."""
        return self.external_apps.apps.get(name) or FakeWorkerPool().backends(name)

    def server(self) -> tuple[Backend, str]:
        """Start a server and return it with its address."""
        server = Backend()
        port = reactor.listenTCP(0, server, interface=LOOPBACK)
        self.addCleanup(port.stopListening)
        return server, f"{LOOPBACK}:{port.getHost().port}"

    def nobody(self) -> str:
        """Return an address that refuses connections."""
        sock = socket.socket()
        sock.bind((LOOPBACK, 0))
        self.addCleanup(sock.close)
        return f"{LOOPBACK}:{sock.getsockname()[1]}"

    async def answered(self, server: Backend, client: Wire) -> bytes:
        """Answer the server's next request, on any connection, and return the request head."""
        await self.eventually(lambda: any(b"\r\n\r\n" in one.data for one in server.every))
        wire = next(one for one in server.every if b"\r\n\r\n" in one.data)
        head = await wire.until(b"\r\n\r\n")
        wire.data.clear()
        wire.send(OK)
        await client.until(b"ok")
        return head

    @property
    def external(self) -> LoadBalancer:
        """The load balancer over the app's servers."""
        return self.external_apps.apps["site"]

    def states(self) -> dict[str, str]:
        return {one.address: one.state for one in self.external.status().upstreams}
