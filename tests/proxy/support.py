"""A proxy on the real reactor between raw clients and raw backends.

Time comes from a ``Clock``, so deadlines only expire when a test advances it.
"""

from __future__ import annotations

import re
import shutil
import tempfile
from collections.abc import Callable
from datetime import datetime, timezone

from twisted.internet import reactor, tcp
from twisted.internet.defer import Deferred
from twisted.internet.endpoints import TCP4ClientEndpoint, TCP6ClientEndpoint, connectProtocol
from twisted.internet.error import ConnectionLost
from twisted.internet.interfaces import IAddress, IListeningPort
from twisted.internet.protocol import Factory, Protocol
from twisted.internet.task import Clock, deferLater
from twisted.python.failure import Failure
from twisted.trial.unittest import TestCase

from ood.model.document import App, Document
from ood.proxy import downstream
from ood.proxy.listener import Listener
from ood.testing.workerpool import FakeWorkerPool
from tests.support.descriptors import all_closed
from tests.support.ipv6 import bind_loopback, loopback, public_ports
from tests.support.ports import free_port
from tests.support.proxy import ProxyAlone
from tests.support.turns import settled

LOOPBACK = "127.0.0.1"
PRESENT = datetime(2026, 1, 2, 3, 4, 5, tzinfo=timezone.utc)
"""The fixed wall-clock time used in responses."""


class Wire(Protocol):
    """One end of a connection, on which a test reads and writes raw bytes.

    :ivar data: bytes received and not yet consumed.
    :ivar over: whether the connection has ended.
    :ivar reset: whether it ended with an error.
    """

    def __init__(self) -> None:
        self.data = bytearray()
        self.over = False
        self.reset = False
        self._waiting: list[tuple[Callable[[], bool], Deferred[None]]] = []

    def connectionMade(self) -> None:
        if isinstance(self.transport, tcp.Connection):
            self.transport.setTcpNoDelay(True)  # each write arrives at once

    def dataReceived(self, data: bytes) -> None:
        self.data += data
        self._check()

    def connectionLost(self, reason: Failure) -> None:
        self.over = True
        self.reset = reason.check(ConnectionLost) is not None
        self._check()

    def _check(self) -> None:
        for entry in list(self._waiting):
            ready, deferred = entry
            if entry in self._waiting and ready():
                self._waiting.remove(entry)
                deferred.callback(None)

    async def _until(self, ready: Callable[[], bool]) -> None:
        if not ready():
            deferred: Deferred[None] = Deferred()
            self._waiting.append((ready, deferred))
            await deferred

    def send(self, data: bytes) -> None:
        assert self.transport is not None
        self.transport.write(data)

    def close(self) -> None:
        assert self.transport is not None
        self.transport.loseConnection()

    def abort(self) -> None:
        self.transport.abortConnection()  # type: ignore[union-attr]

    async def until(self, end: bytes) -> bytes:
        """Wait for ``end``, then consume and return everything up to and including it."""
        await self._until(lambda: end in self.data or self.over)
        at = self.data.find(end)
        if at < 0:
            raise AssertionError(f"the connection ended before {end!r}: {self.data!r}")
        at += len(end)
        return self._cut(at)

    async def take(self, size: int) -> bytes:
        """Wait for ``size`` bytes, then consume and return them."""
        await self._until(lambda: len(self.data) >= size or self.over)
        if len(self.data) < size:
            raise AssertionError(f"the connection ended too early: {self.data!r}")
        return self._cut(size)

    async def response(self) -> bytes:
        """Wait for a response with a Content-Length, then consume and return it."""
        head = await self.until(b"\r\n\r\n")
        length = re.search(rb"\r\n(?i:content-length): (\d+)\r", head)
        assert length is not None, head
        return head + await self.take(int(length[1]))

    def _cut(self, size: int) -> bytes:
        found = bytes(self.data[:size])
        del self.data[:size]
        return found

    async def end(self) -> bytes:
        """Wait for the connection to end and return the unconsumed bytes."""
        await self._until(lambda: self.over)
        return bytes(self.data)


class Server(Factory):
    """A server that hands its connections to the test one at a time."""

    protocol = Wire
    noisy = False

    def __init__(self) -> None:
        self.wires: list[Wire] = []
        self._waiting: list[Deferred[Wire]] = []
        self.count = 0

    def buildProtocol(self, addr: IAddress | None) -> Wire:
        wire = Wire()
        self.count += 1
        if self._waiting:
            self._waiting.pop(0).callback(wire)
        else:
            self.wires.append(wire)
        return wire

    async def next(self) -> Wire:
        """Wait for the next connection."""
        if self.wires:
            return self.wires.pop(0)
        deferred: Deferred[Wire] = Deferred()
        self._waiting.append(deferred)
        return await deferred


class ProxyTestCase(TestCase):
    """A running proxy for one app, ``site``, and a backend for it.

    :cvar pipe: whether the backend is a Unix socket, like a pipe into a worker.
    :cvar address: address that clients connect to; if empty, IPv4 and IPv6 alternate.
    """

    timeout = 300  # some compare hundreds of exchanges, which takes 60 s on a busy machine
    pipe = True
    address = ""

    def setUp(self) -> None:
        self.clock = Clock()
        self.patch(downstream, "wall_time", lambda: PRESENT)
        self.pool = FakeWorkerPool()
        self.backend = self.make_backend()
        self.app = self.pool.add("site", self.listen(self.backend))
        self.trouble: list[str] = []
        self.told: list[str] = []
        self.proxy = self.make_proxy()
        self.converge("site")
        self.proxy.startService()
        self.addCleanup(self.stop)

    def make_backend(self) -> Server:
        """Return the server that plays the app."""
        return Server()

    def make_proxy(self) -> ProxyAlone:
        """Return the proxy, which listens on ``port``."""
        http = bind_loopback()
        self.port = http[0].getsockname()[1]
        self.addCleanup(public_ports.discard, self.port)
        return ProxyAlone(
            reactor,
            self.clock,
            self.pool,
            http,
            lambda app, error: self.trouble.append(f"{app}: {error}"),
            app_log=lambda app, text: self.told.append(f"{app}: {text}"),
        )

    def converge(self, *names: str, **ports: int) -> None:
        ports = {**{name: free_port() for name in names if name not in ports}, **ports}
        self.ports = ports
        apps = {
            name: App(cwd="/", port=port, domains=(f"{name}.invalid",))
            for name, port in ports.items()
        }
        self.proxy.converge(Document(apps=apps))

    def listen(self, backend: Server) -> tuple[str, int] | str:
        if self.pipe:
            directory = tempfile.mkdtemp()
            self.addCleanup(shutil.rmtree, directory)
            path = f"{directory}/s"
            port: IListeningPort = reactor.listenUNIX(path, backend)
            self.addCleanup(port.stopListening)
            return path
        port = reactor.listenTCP(0, backend, interface=LOOPBACK)
        self.addCleanup(port.stopListening)
        return (LOOPBACK, port.getHost().port)

    async def stop(self) -> None:
        """Stop the proxy and check that it left no sockets open."""
        if not self.proxy.running:
            return
        stopped = self.proxy.stopService()
        self.clock.advance(31)
        await stopped
        self.assertEqual(0, len(self.proxy.context.live))
        all_closed()
        await self.settle()  # let the backends notice

    def listener(self) -> Listener:
        """Return the IPv4 listener of the HTTP port."""
        readers = self.proxy.context.reactor.getReaders()
        listeners = {reader.name: reader for reader in readers if isinstance(reader, Listener)}
        return listeners[f"port {self.port} (IPv4)"]

    async def client(self, port: int | None = None) -> Wire:
        port = port or self.port
        address = self.address or loopback(port)
        kind = TCP6ClientEndpoint if ":" in address else TCP4ClientEndpoint
        wire = await connectProtocol(kind(reactor, address, port), Wire())
        self.addCleanup(wire.abort)
        return wire

    async def settle(self) -> None:
        """Run the reactor until all data in flight is delivered."""
        await settled()

    async def eventually(self, true: Callable[[], bool]) -> None:
        """Run the reactor until the predicate holds or the test times out."""
        while not true():
            await deferLater(reactor, 0.001, lambda: None)

    def advance(self, seconds: float) -> None:
        """Advance the clock in quarter-second ticks."""
        self.clock.pump([0.25] * int(seconds / 0.25))

    async def pass_until(self, true: Callable[[], object]) -> None:
        """Advance the clock until the predicate holds.

        Data that a client hasn't read keeps trickling into the kernel's buffers in real time, and
        each byte extends the deadline.
        """
        while not true():
            await self.settle()
            self.advance(5)

    async def exchange(self, client: Wire, request: bytes, answer: bytes) -> tuple[Wire, bytes]:
        """Send a request and answer it; return the backend's connection and the request head."""
        client.send(request)
        wire = await self.backend.next()
        head = await wire.until(b"\r\n\r\n")
        wire.send(answer)
        return wire, head
