"""The balancer part: lazy loading, health events, and splitting services between engines."""

from __future__ import annotations

import json
from pathlib import Path

import msgspec
from treq.testing import StubTreq
from twisted.internet.defer import succeed
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.balancer.engines import SplitBalancer
from ood.balancer.kernel import KernelEngine
from ood.balancer.service import BalancerService
from ood.balancer.subsystem import BalancerSubsystem
from ood.balancer.userspace import UserspaceEngine
from ood.errors import InvalidError
from ood.events.bus import EventBus
from ood.model.document import Document
from ood.model.schema import check_document
from ood.model.schema.services import read_services
from ood.store.config_file import FileStore
from tests.balancer.fakekernel import FakeKernel
from tests.support.ports import free_port

TOKEN = "s3cret"
PORT = free_port()
NAME = f"tcp-127_0_0_1-{PORT}"
SERVICE = {"host": "127.0.0.1", "port": PORT, "servers": []}


class Watched:
    """A fake reactor that only records the last descriptor passed to it."""

    def addReader(self, reader):
        self.reader = reader

    addWriter = removeReader = removeWriter = addReader


class SubsystemTests(SynchronousTestCase):
    """The L4 routes backed by a real store."""

    def setUp(self):
        self.clock, self.fault = Clock(), ""
        directory = Path(self.mktemp())
        directory.mkdir()
        self.store = FileStore(directory, lambda work: succeed(work()))
        self.events = EventBus()
        self.subsystem = BalancerSubsystem(
            self.store,
            "userspace",
            Watched(),
            self.clock,
            directory / "balancer.json",
            events=self.events,
            handshakes=None,
            run=self.run_script,
        )
        self.store.subscribe(self.subsystem.converge)
        self.subsystem.startService()
        self.addCleanup(self.subsystem.stopService)
        resource = self.subsystem.resource(TOKEN, lambda: [("", 80)], lambda _: True)
        self.treq = StubTreq(resource)

    async def run_script(self, *_):
        return self.fault

    def send(self, method, path, body=None):
        sending = self.treq.request(
            method,
            f"http://api{path}",
            headers={"Authorization": f"Bearer {TOKEN}"},
            data=b"" if body is None else json.dumps(body).encode(),
        )
        self.treq.flush()
        response = self.successResultOf(sending)
        return response.code, json.loads(self.successResultOf(response.content()))

    def statistics(self):
        status, listed = self.send("GET", "/services?statistics=true")
        self.assertEqual(status, 200)
        return {one["id"]: one["statistics"]["applied"] for one in listed}

    def test_health_is_told(self):
        """A server going down and coming back up each publish an event."""
        check = {"type": "script", "script": ["/bin/true"], "interval": 1, "retries": 0, "rise": 1}
        servers = [{"host": "127.0.0.1", "port": 29_001}]
        self.send("PUT", "/services", [{**SERVICE, "check": check, "servers": servers}])
        told = []
        self.events.subscribe(told.append)
        for fault in ("refused", ""):
            self.fault = fault
            self.clock.pump([1] * 3)
        server = f"127_0_0_1-29001 of {NAME}"
        texts = [f"{server} is down: refused", f"{server} is up again"]
        self.assertEqual([event.text for event in told], texts)
        self.assertEqual([event.data["up"] for event in told], [False, True])

    def test_no_engine_starts_without_services(self):
        """No engine starts without services, even when the document changes."""
        self.store.update(lambda _: check_document({"settings": {"apiPort": 2017}}))
        self.assertEqual(list(self.subsystem), [])

    def test_kept_and_applied(self):
        """A change made through the API reaches both the store and the engine."""
        self.assertEqual(self.send("PUT", "/services", [SERVICE])[0], 200)
        self.assertEqual(self.store.document.services, read_services([SERVICE]))
        self.assertEqual(self.statistics(), {NAME: True})
        self.assertEqual(self.send("PUT", "/services", [])[0], 200)
        self.assertEqual(self.store.document, Document())

    def test_told_by_the_store(self):
        """A change made directly in the store is applied too."""
        self.store.update(lambda _: check_document({"services": [SERVICE]}))
        self.assertEqual(self.statistics(), {NAME: True})

    def test_filter_for_local_services_can_change_at_any_time(self):
        """The filter for locally served services can change before and after services exist."""
        self.subsystem.serve(lambda _: False)
        self.store.update(lambda _: check_document({"services": [SERVICE]}))
        self.assertEqual(self.statistics(), {NAME: False})
        self.subsystem.serve(lambda _: True)
        self.assertEqual(self.statistics(), {NAME: True})

    def test_app_receives_connections_only_while_it_is_running(self):
        app = {"cwd": "/", "port": 3001, "running": True}
        service = {**SERVICE, "servers": [{"app": "shop.example"}]}
        document = check_document({"apps": {"shop.example": app}, "services": [service]})
        self.store.update(lambda _: document)
        self.assertEqual(self.running_servers(), 1)
        stopped = msgspec.structs.replace(document.apps["shop.example"], running=False)
        self.store.update(lambda document: document.with_app("shop.example", stopped))
        self.assertEqual(self.running_servers(), 0)

    def running_servers(self):
        """Return how many servers the engine sends new connections to."""
        ((balancer,),) = self.subsystem
        (service,) = self.successResultOf(balancer.engine.read()).values()
        return sum(server.settings.weight > 0 for server in service.servers.values())

    def test_service_on_an_address_of_ood_is_rejected(self):
        """A service on an address that ood listens on is rejected and not stored."""
        status, answer = self.send("POST", "/services", {**SERVICE, "port": 80})
        self.assertEqual((status, answer), (400, {"error": "Socket in use: '127.0.0.1:80'"}))
        self.assertEqual(self.store.document, Document())

    def test_unknown_paths_and_methods(self):
        """An unknown path gets a 404 in the usual error format; an unknown method gets 405."""
        self.assertEqual(self.send("GET", "/services/x/y"), (404, {"error": "No Such Route"}))
        self.assertEqual(self.send("PATCH", "/services")[0], 405)


class SplitTests(SynchronousTestCase):
    """The kernel engine and the relay running side by side."""

    def setUp(self):
        self.clock = Clock()
        self.kernel = KernelEngine(self.clock, FakeKernel)
        self.relay = UserspaceEngine(Watched(), self.clock)
        subsystems = [
            BalancerService(engine, self.clock, lambda *_: None, port_of=lambda _: 3001)
            for engine in (self.kernel, self.relay)
        ]
        self.balancer = SplitBalancer(*subsystems)
        self.balancer.startService()
        self.addCleanup(self.balancer.stopService)

    def services(self, *servers):
        plain = {**SERVICE, "servers": list(servers), "drain": 0}
        marked = {"type": "fwmark", "mark": 7, "servers": []}
        return read_services([plain, marked])

    def carried(self):
        tables = [self.successResultOf(engine.read()) for engine in (self.kernel, self.relay)]
        return [sorted(key.mark for key in table) for table in tables]

    def test_each_where_it_can_run(self):
        """A service moves to the relay when it gains an app, and back when it loses it."""
        self.successResultOf(self.balancer.configure(self.services()))
        self.assertEqual(self.carried(), [[0, 7], []])
        self.successResultOf(self.balancer.configure(self.services({"app": "shop.example"})))
        self.assertEqual(self.carried(), [[7], [0]])
        found = self.successResultOf(self.balancer.statistics())
        self.assertEqual(set(found), {NAME, "fwmark-7"})
        self.successResultOf(self.balancer.configure(self.services()))
        self.assertEqual(self.carried(), [[0, 7], []])

    def test_machine_applies_only_the_services_it_serves(self):
        """A machine applies only the services it serves and reports the others as not applied."""
        here = {7}
        self.balancer.serves = lambda service: service.mark in here
        self.successResultOf(self.balancer.configure(self.services()))
        self.assertEqual(self.carried(), [[7], []])
        found = self.successResultOf(self.balancer.statistics())
        applied = {name: one["applied"] for name, one in found.items()}
        self.assertEqual(applied, {NAME: False, "fwmark-7": True})
        here.add(0)
        self.successResultOf(self.balancer.refilter())
        self.assertEqual(self.carried(), [[0, 7], []])

    def test_services_that_the_kernel_cannot_carry_go_to_the_relay(self):
        for server, fields in (
            ({"forwarder": "r"}, {}),
            ({"host": "127.0.0.2", "forwarder": "m"}, {"proxy_protocol": 1}),
            ({"forwarder": "m"}, {}),  # between loopback and another address
        ):
            plain = {**SERVICE, **fields, "drain": 0}
            plain["servers"] = [{"host": "10.0.0.9", "port": 80, **server}]
            self.successResultOf(self.balancer.configure(read_services([plain])))
            self.assertEqual(self.carried(), [[], [0]])
            self.successResultOf(self.balancer.configure(()))
        (fault,) = self.kernel.refusals(read_services([{**SERVICE, "host": "0.0.0.0"}]))
        self.assertIn("a wildcard address", str(fault))

    def test_relay_with_itself_as_a_server_is_rejected(self):
        """A relay with itself as a server is rejected, because it would loop forever."""
        for host in (SERVICE["host"], "0.0.0.0"):
            itself = {"host": "127.0.0.1", "port": SERVICE["port"], "forwarder": "r"}
            wanted = read_services([{**SERVICE, "host": host, "servers": [itself]}])
            error = self.assertRaises(InvalidError, self.balancer.check, wanted)
            self.assertIn("would loop", str(error))

    def test_gatewaying_cannot_be_mixed_with_an_app(self):
        """Only the kernel supports gatewaying, so such a server can't be mixed with an app."""
        both = self.services({"app": "shop.example"}, {"host": "10.0.0.9", "port": PORT})
        error = self.assertRaises(InvalidError, self.balancer.check, both)
        self.assertIn("for services that need a relay, the userspace engine", str(error))
        self.balancer.check(self.services({"host": "10.0.0.9", "port": PORT}))
