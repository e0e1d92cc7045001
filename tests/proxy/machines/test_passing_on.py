"""Requests that are passed on to another machine of the cluster."""

from __future__ import annotations

import shutil
import socket
import subprocess
import sys
import tempfile
from base64 import urlsafe_b64encode
from pathlib import Path

import msgspec
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.cluster.features.visitors import new_certificate
from ood.common.clock import wall_time
from ood.interfaces import OnRefused
from ood.model.document import App, Document
from ood.proxy.ipc.state import ClusterState
from ood.proxy.machines import registry
from ood.proxy.machines.client import MachineConnection
from tests.proxy.machines.support import CLOSING, OK, MachinesTestCase

GET = b"GET /a?b HTTP/1.1\r\nHost: site.localhost\r\n\r\n"
POST = b"POST / HTTP/1.1\r\nHost: site.localhost\r\nContent-Length: 5\r\n\r\nhello"
CHUNKED = (
    b"POST / HTTP/1.1\r\nHost: site.localhost\r\nTransfer-Encoding: chunked\r\n\r\n"
    b"5\r\nhello\r\n0\r\n\r\n"
)
UPGRADE = (
    b"GET /chat HTTP/1.1\r\nHost: site.localhost\r\nConnection: Upgrade\r\n"
    b"Upgrade: websocket\r\n\r\n"
)


class PassingOnTests(MachinesTestCase):
    """The first machine has no workers."""

    async def test_worker_on_another_machine_answers_and_sees_the_client(self) -> None:
        """A worker on another machine answers the request and gets the client's address."""
        client = await self.one.client()
        client.send(GET)
        head, answer = await self.answer(self.two.servers[0], client)
        self.assertEqual(answer, OK)
        self.assertIn(b"GET /a?b HTTP/1.1\r\nHost: site.localhost\r\n", head)
        self.assertIn(b"X-Forwarded-For: 127.0.0.1\r\n", head)
        self.assertIn(b"X-Forwarded-Port: 80\r\n", head)
        self.assertNotIn(b"X-Ood", head)

    async def test_what_a_visitor_claims(self) -> None:
        """A client can't pose as another machine with forged headers."""
        told = {"app": "site", "address": "10.9.9.9", "port": 1, "scheme": "https", "local_port": 1}
        claim = b"X-Ood-Passed-On: %b\r\n" % urlsafe_b64encode(msgspec.msgpack.encode(told))
        client = await self.one.client()
        client.send(GET[:-2] + claim + b"X-Forwarded-For: 10.9.9.9\r\n\r\n")
        head, _ = await self.answer(self.two.servers[0], client)
        self.assertIn(b"X-Forwarded-For: 127.0.0.1\r\n", head)
        self.assertNotIn(b"10.9.9.9", head)

    async def test_body_is_passed_on_with_either_framing(self) -> None:
        """A body is passed on with either Content-Length or chunked framing."""
        client = await self.one.client()
        for request, body in ((POST, b"hello"), (CHUNKED, b"5\r\nhello\r\n0\r\n\r\n")):
            client.send(request)
            wire = await self.two.servers[0].next()
            await wire.until(b"\r\n\r\n")
            self.assertEqual(await wire.take(len(body)), body)
            wire.send(CLOSING)
            self.assertIn(b"\r\n\r\nok", await client.response())

    async def test_a_client_that_asks_first(self) -> None:
        """The worker's 100 (Continue) reaches the client, which then sends the body."""
        client = await self.one.client()
        client.send(POST.replace(b"\r\n\r\nhello", b"\r\nExpect: 100-continue\r\n\r\n"))
        wire = await self.two.servers[0].next()
        self.assertIn(b"Expect: 100-continue\r\n", await wire.until(b"\r\n\r\n"))
        wire.send(b"HTTP/1.1 100 Continue\r\n\r\n")
        self.assertTrue((await client.until(b"\r\n\r\n")).startswith(b"HTTP/1.1 100 "))
        client.send(b"hello")
        self.assertEqual(await wire.take(5), b"hello")
        wire.send(OK)
        self.assertEqual(await client.response(), OK)

    async def test_a_machine_that_starts_anew(self) -> None:
        """Requests wait for a restarting machine as they would for a worker."""
        self.one.app.why_none = None
        self.two.proxy.unlisten(self.two.door)
        client = await self.one.client()
        client.send(POST)
        known = self.one.proxy.context.machines
        assert known is not None
        await self.eventually(lambda: not known.can_serve("site"))
        self.two.open_door()
        self.tell()
        wire = await self.two.servers[0].next()
        await wire.until(b"hello")
        wire.send(OK)
        self.assertEqual(await client.response(), OK)

    async def test_request_outlasts_the_refusals_of_a_slow_upgrade_but_not_forever(self) -> None:
        self.one.app.why_none = None
        self.two.proxy.unlisten(self.two.door)
        client = await self.one.client()
        client.send(POST)
        known, refusals = self.one.proxy.context.machines, 0
        response = Deferred.fromCoroutine(client.response())
        while not response.called:
            await self.eventually(lambda: response.called or not known.can_serve("site"))
            refusals += 1
            self.two.has = refusals + 1  # a new state ends the pause
            self.tell()
        self.assertIn(b"503 Service Unavailable", await response)
        self.assertGreater((refusals - 2) * registry.REFUSED_SECONDS, 15)

    async def test_an_upload_that_is_declined(self) -> None:
        """An upload that a machine without workers declines is later delivered in full."""
        self.two.lose_workers()
        self.one.app.why_none = None  # wait for a worker
        client = await self.one.client()
        client.send(POST)
        await self.eventually(lambda: not self.one.proxy.context.machines.can_serve("site"))
        server = self.two.add_worker()
        wire = await server.next()
        await wire.until(b"\r\n\r\n")
        self.assertEqual(await wire.take(5), b"hello")
        wire.send(OK)
        self.assertEqual(await client.response(), OK)

    async def test_websocket_carries_data_both_ways(self) -> None:
        """A WebSocket carries data both ways, and the client's close reaches the worker."""
        client = await self.one.client()
        client.send(UPGRADE)
        wire = await self.two.servers[0].next()
        await wire.until(b"\r\n\r\n")
        switched = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\n"
        wire.send(switched + b"Upgrade: websocket\r\n\r\nhello")
        self.assertIn(b"Upgrade: websocket\r\n", await client.until(b"hello"))
        client.send(b"how do you do")
        await wire.until(b"do you do")
        client.close()
        await wire.end()

    async def test_workers_that_are_back(self) -> None:
        """Requests are served locally again as soon as there is a local worker."""
        client = await self.one.client()
        client.send(GET)
        await self.answer(self.two.servers[0], client)
        server = self.one.add_worker()
        client.send(GET)
        await self.answer(server, client)

    async def test_where_it_is_counted(self) -> None:
        """A request is counted where it was answered, and logged where the client connected."""
        client = await self.one.client()
        client.send(GET)
        await self.answer(self.two.servers[0], client)
        one, two = (machine.traffic.of("site") for machine in (self.one, self.two))
        await self.eventually(lambda: "tcp" in two.tallies)
        self.assertEqual(sum(two.tallies["tcp"].classes), 1)
        self.assertEqual([*one.tallies], [])
        self.assertEqual((one.in_flight, two.in_flight), (0, 0))
        (record,) = self.one.log.records
        self.assertEqual((record.via, record.target, record.worker), ("machine", "/a?b", None))
        self.assertEqual(self.two.log.records, [])

    async def test_rules_are_applied_only_on_the_first_machine(self) -> None:
        """Rules are applied on the machine that the client connected to, and only there."""
        self.converge(rate_limit="1/m")
        client = await self.one.client()
        client.send(GET)
        _, answer = await self.answer(self.two.servers[0], client)
        self.assertEqual(answer, OK)
        client.send(GET)
        self.assertIn(b"429 Too Many Requests", await client.response())

    async def test_client_gets_503_if_no_machine_has_a_worker(self) -> None:
        """If no machine has a worker, the client gets 503 without any internal headers."""
        self.two.lose_workers()
        client = await self.one.client()
        client.send(GET)
        answer = await client.response()
        self.assertIn(b"503 Service Unavailable", answer)
        self.assertNotIn(b"X-Ood", answer)

    async def test_a_new_certificate(self) -> None:
        """Connections with the old certificate finish and close, and new ones use the new one."""
        client = await self.one.client()
        client.send(GET)
        wire = await self.two.servers[0].next()
        await wire.until(b"\r\n\r\n")
        self.certificate = new_certificate(wall_time())
        self.tell()
        wire.send(CLOSING)
        self.assertEqual(await client.response(), OK)
        known = self.two.proxy.context.live
        await self.eventually(lambda: not any(isinstance(it, MachineConnection) for it in known))
        client.send(GET)
        _, answer = await self.answer(self.two.servers[0], client)
        self.assertEqual(answer, OK)

    async def test_machine_with_the_wrong_certificate_cannot_pass_requests_on(self) -> None:
        client = await self.one.client()
        stranger = new_certificate(wall_time())
        states = {one.name: one.state for one in self.machines}
        self.one.proxy.join(ClusterState("one", stranger, states))
        client.send(GET)
        self.assertIn(b"503 Service Unavailable", await client.response())
        self.assertEqual(self.two.servers[0].count, 0)


class AloneTests(SynchronousTestCase):
    def test_nothing_is_loaded(self) -> None:
        """A standalone machine doesn't import the cluster modules."""
        look = "import sys, ood.proxy.process.main; print(*sys.modules)"
        done = subprocess.run([sys.executable, "-c", look], capture_output=True, check=True)
        loaded = done.stdout.decode().split()
        self.assertIn("ood.proxy.forwarding.exchange", loaded)
        strange = ("ood.proxy.machines", "ood.cluster")
        self.assertEqual([name for name in loaded if name.startswith(strange)], [])


class FilesTests(MachinesTestCase):
    """A static app whose files exist only on the second machine."""

    workers = (0, 0)

    async def test_file_is_served_by_the_machine_that_has_it(self) -> None:
        directory = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, directory)
        (directory / "a.txt").write_text("hello")
        site = msgspec.structs.replace(self.site, type="static", cwd=str(directory), running=True)
        self.two.proxy.converge(Document(apps={"site": site}))
        self.two.has = 1
        self.tell()
        client = await self.one.client()
        client.send(b"GET /a.txt HTTP/1.1\r\nHost: site.localhost\r\n\r\n")
        self.assertIn(b"\r\n\r\nhello", await client.response())


class HandOffTests(MachinesTestCase):
    """The first machine's workers accept hand-offs."""

    site = App(cwd="/")

    async def test_workers_that_are_gone(self) -> None:
        """A connection that no local worker takes is served by another machine."""
        offered: list[socket.socket] = []

        def take(sock: socket.socket, refused: OnRefused) -> bool:
            offered.append(sock)
            reactor.callLater(0, refused, "site", sock)
            return True

        self.one.app.sockets = take
        client = await self.one.client()
        client.send(GET)
        await self.answer(self.two.servers[0], client)
        self.assertEqual(len(offered), 1)

    async def test_clients_of_other_machines(self) -> None:
        """A connection is not handed off if its address maps to another machine."""
        self.converge(sticky="ip")
        self.one.app.sockets = lambda _sock, _refused: self.fail("handed off")
        self.one.add_worker()
        self.two.has = 1_000_000  # nearly all addresses map to it
        self.tell()
        client = await self.one.client()
        client.send(GET)
        await self.answer(self.two.servers[0], client)


class ThreeTests(MachinesTestCase):
    """Two other machines to choose from."""

    workers = (0, 1, 1)

    async def test_a_machine_that_is_gone(self) -> None:
        """Requests for an unreachable machine, including uploads, go to the next one."""
        two, three = self.machines[1:]
        await two.proxy.stopService()
        client = await self.one.client()
        for request in (GET, POST, GET, POST):
            client.send(request)
            _, answer = await self.answer(three.servers[0], client)
            self.assertEqual(answer, OK)

    async def test_concurrent_requests_go_to_different_machines(self) -> None:
        clients = [await self.one.client() for _ in range(2)]
        for client in clients:
            client.send(GET)
        wires = [await machine.servers[0].next() for machine in self.machines[1:]]
        for wire in wires:
            await wire.until(b"\r\n\r\n")
            wire.send(OK)
        for client in clients:
            self.assertEqual(await client.response(), OK)

    async def test_request_is_never_passed_on_twice(self) -> None:
        """A request that was already passed on is never passed on again."""
        two, three = self.machines[1:]
        three.lose_workers()
        self.tell()
        two.lose_workers()
        three.add_worker()
        states = {one.name: one.state for one in self.machines}
        two.proxy.join(ClusterState("two", self.certificate, states))
        client = await self.one.client()
        client.send(GET)
        self.assertIn(b"503 Service Unavailable", await client.response())
        self.assertEqual(three.servers[-1].count, 0)
