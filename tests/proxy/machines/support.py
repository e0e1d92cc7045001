"""Several machines' proxies in one process, each with its own workers and aware of the others."""

from __future__ import annotations

from datetime import datetime, timezone
from typing import Any

import msgspec
from twisted.internet import reactor
from twisted.internet.defer import DeferredList
from twisted.internet.endpoints import TCP4ClientEndpoint, connectProtocol
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from ood.cluster.features.visitors import new_certificate
from ood.common.clock import reactor_clock
from ood.interfaces import Backend
from ood.model.document import App, Document
from ood.net.listen import bind
from ood.proxy.ipc.state import ClusterState, MachineState
from ood.testing.workerpool import FakeBackend, FakeWorkerPool
from ood.traffic.records import RequestRecord
from ood.traffic.traffic import Traffic
from tests.proxy.support import LOOPBACK, Server, Wire
from tests.support.proxy import ProxyAlone

CERTIFICATE = new_certificate(datetime.now(timezone.utc))
OK = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok"
CLOSING = OK.replace(b"\r\n\r\n", b"\r\nConnection: close\r\n\r\n")
"""``OK`` with ``Connection: close``."""


class Lines:
    """An in-memory access log for all apps."""

    def __init__(self) -> None:
        self.records: list[RequestRecord] = []
        self.lost = 0

    def write(self, record: RequestRecord, _form: str) -> None:
        self.records.append(record)


class Machine:
    """One machine: a proxy and its workers.

    :ivar has: number of workers to advertise; 0 for the actual number.
    :ivar pool: its workers; each is a :class:`Server` in ``servers``.
    :ivar port: the port that clients connect to.
    """

    def __init__(self, test: MachinesTestCase, name: str, workers: int) -> None:
        self.test = test
        self.name = name
        self.secret = name.encode() * 8
        self.pool = FakeWorkerPool()
        self.app = self.pool.add("site")
        self.servers: list[Server] = []
        self.has = 0
        for _ in range(workers):
            self.add_worker()
        self.log = Lines()
        clock = reactor_clock()
        self.traffic = Traffic(clock, lambda _: self.log)
        http = bind(LOOPBACK, 0, what="test")
        self.port: int = http.getsockname()[1]
        self.proxy = ProxyAlone(
            reactor, clock, self.pool, [http], secret=self.secret, traffic=self.traffic
        )
        self.proxy.startService()
        self.proxy.join(ClusterState(name, CERTIFICATE, {}))
        self.open_door()

    def open_door(self) -> None:
        """Listen on a new port for requests that other machines pass on."""
        door = bind(LOOPBACK, 0, what="test")
        self.door: int = door.getsockname()[1]
        self.proxy.listen_for_machines(door)

    def add_worker(self) -> Server:
        server = Server()
        port: Any = reactor.listenTCP(0, server, interface=LOOPBACK)
        self.test.addCleanup(port.stopListening)
        where = LOOPBACK, port.getHost().port
        self.app.backends.append(FakeBackend(Backend("site", len(self.servers)), where))
        self.servers.append(server)
        return server

    def lose_workers(self) -> None:
        """Remove all workers without telling the other machines."""
        self.app.backends.clear()

    @property
    def state(self) -> MachineState:
        """The state that this machine advertises."""
        count = self.has or len(self.app.backends)
        apps = {"site": count} if count else {}
        return MachineState(LOOPBACK, self.door, self.secret, apps)

    async def client(self) -> Wire:
        """Return a new client connection to this machine."""
        wire = await connectProtocol(TCP4ClientEndpoint(reactor, LOOPBACK, self.port), Wire())
        self.test.addCleanup(wire.abort)
        return wire


class MachinesTestCase(TestCase):
    """Machines ``one``, ``two`` and so on, with the worker counts given in ``workers``.

    :ivar site: the settings of the only app, ``site``.
    """

    timeout = 60
    certificate = CERTIFICATE
    workers: tuple[int, ...] = (0, 1)
    site = App(cwd="/", access_log="json")

    def setUp(self) -> None:
        names = ("one", "two", "three")
        self.machines = [
            Machine(self, name, workers) for name, workers in zip(names, self.workers, strict=False)
        ]
        self.one, self.two = self.machines[:2]
        self.addCleanup(self.stop)
        self.converge()
        self.tell()

    def converge(self, **changes: Any) -> None:
        """Change the site's settings on all machines."""
        self.site = msgspec.structs.replace(self.site, **changes)
        document = Document(apps={"site": self.site})
        for machine in self.machines:
            machine.proxy.converge(document)
            machine.traffic.converge(document)

    def tell(self, *gone: Machine) -> None:
        """Send every machine the states of all machines except those in ``gone``."""
        states = {one.name: one.state for one in self.machines if one not in gone}
        for machine in self.machines:
            machine.proxy.join(ClusterState(machine.name, self.certificate, states))

    async def stop(self) -> None:
        for machine in self.machines:
            machine.proxy.context.live.reset()
        stopping = [one.proxy.stopService() for one in self.machines if one.proxy.running]
        await DeferredList(stopping)

    async def eventually(self, true: Any) -> None:
        while not true():
            await deferLater(reactor, 0.001, lambda: None)

    async def answer(self, server: Server, client: Wire) -> tuple[bytes, bytes]:
        """Answer a request on a new connection; return its head and the client's response."""
        wire = await server.next()
        head = await wire.until(b"\r\n\r\n")
        wire.send(CLOSING)
        return head, await client.response()
