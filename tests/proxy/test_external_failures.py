"""Proxying to external servers: failures and health checks."""

from __future__ import annotations

import socket

from twisted.internet import reactor

from ood.errors import WorkerError
from ood.proxy.external.backend import LOOP_REPORTED_SECONDS
from tests.proxy.external import GET, OK, POST, Backend, RemoteTestCase
from tests.proxy.support import LOOPBACK, Server, Wire
from tests.support.ports import free_port


class FailureTests(RemoteTestCase):
    async def test_a_connection_that_is_refused(self) -> None:
        """After a refused connection, a request goes to another server, whatever its method."""
        server, address = self.server()
        self.upstreams(self.nobody() + " weight=1000", address)
        for request in (GET, POST):
            client = await self.client()
            client.send(request)
            await self.answered(server, client)

    async def test_each_refusing_server_is_tried_once_before_502(self) -> None:
        """If all servers refuse, each is tried once and the client gets 502."""
        self.upstreams(self.nobody(), self.nobody(), max_fails=10)
        client = await self.client()
        client.send(GET)
        self.assertIn(b"502 Bad Gateway", await client.response())
        self.assertEqual([1, 1], [one.failures for one in self.external.status().upstreams])

    async def test_upstream_that_is_ood_itself_causes_508(self) -> None:
        """An upstream that is ood itself causes 508 after one pass, and the loop is reported."""
        where = f"{LOOPBACK}:{self.port}"
        self.upstreams(where)
        client = await self.client()
        client.send(GET)
        self.assertIn(b"508 Loop Detected", await client.response())
        self.assertEqual(2, self.proxy.context.counters.proxied)
        self.assertEqual(
            [f"site: upstream {where} lost a request: it leads back to site"], self.lost
        )
        self.assertEqual((f"upstream {where} leads back to site",), self.external.status().trouble)
        self.advance(LOOP_REPORTED_SECONDS)
        self.assertEqual((), self.external.status().trouble)

    async def test_a_reused_connection(self) -> None:
        """A POST doesn't reuse a connection that has been idle, and a lost request is logged."""
        server, address = self.server()
        self.upstreams(address)
        client = await self.client()
        steps = ((0, GET, 1), (0, POST, 1), (1.5, GET, 1), (1.5, POST, 2))
        for pause, request, connections in steps:
            self.advance(pause)
            client.send(request)
            await self.answered(server, client)
            self.assertEqual(connections, len(server.every))
        client.send(POST)
        wire = server.every[-1]
        await wire.until(b"hi")
        wire.close()
        self.assertIn(b"502 Bad Gateway", await client.response())
        why = "it closed the reused connection without a response"
        self.assertEqual([f"site: upstream {address} lost a request: {why}"], self.lost)
        (status,) = self.external.status().upstreams
        self.assertEqual(("online", 1), (status.state, status.failures))

    async def test_chain_of_different_instances_is_not_a_loop(self) -> None:
        """A chain of different ood instances is not a loop; each adds its own CDN-Loop entry."""
        server, address = self.server()
        self.upstreams(address)
        client = await self.client()
        client.send(GET)
        head = await self.answered(server, client)
        _, mark, rest = head.partition(b"\r\nCDN-Loop: ood-")
        self.assertTrue(mark)
        other = b"CDN-Loop: ood-%b\r\n" % bytes(reversed(rest.partition(b"\r")[0]))
        client.send(GET.replace(b"Host:", other + b"Host:"))
        head = await self.answered(server, client)
        self.assertIn(other, head)
        self.assertEqual(2, head.count(b"CDN-Loop"))

    async def test_every_form_of_connect_is_refused(self) -> None:
        """The proxy refuses every form of CONNECT, because a server would close the connection."""
        server, address = self.server()
        self.upstreams(address, max_fails=1)
        for target in (b"/", b"site.localhost:443", b"http://site.localhost/"):
            client = await self.client()
            client.send(GET.replace(b"GET /", b"CONNECT " + target))
            self.assertIn(b"405 Method Not Allowed", await client.end())
        self.assertEqual((0, {address: "online"}), (server.count, self.states()))

    async def first_of_two(self, request: bytes, last: bytes) -> tuple[Wire, Wire, Server]:
        """Send a request; return the client, the first server's connection and the second server.

        :param last: the final bytes of the request.
        """
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams(f"{first} weight=1000", second)
        client = await self.client()
        client.send(request)
        wire = await one.next()
        await wire.until(last)
        return client, wire, two

    async def test_a_lost_request(self) -> None:
        """An idempotent request is retried on the other server if no response had begun."""
        client, wire, two = await self.first_of_two(GET, b"\r\n\r\n")
        wire.close()
        await self.answered(two, client)

    async def test_a_lost_post(self) -> None:
        """A lost POST is not retried."""
        client, wire, two = await self.first_of_two(POST, b"hi")
        wire.close()
        self.assertIn(b"502 Bad Gateway", await client.end())
        self.assertEqual(0, two.count)

    async def test_a_begun_answer(self) -> None:
        """A request is not retried once part of a response has arrived."""
        client, wire, two = await self.first_of_two(GET, b"\r\n\r\n")
        wire.send(b"HTTP/1.1 2")
        await self.settle()
        wire.close()
        self.assertIn(b"502 Bad Gateway", await client.response())
        self.assertEqual(0, two.count)

    async def test_the_log_says_why(self) -> None:
        """The reason for a 502 is logged, with a rate limit on repeated failures."""
        server, address = self.server()
        self.upstreams(address)
        why = f"site: upstream {address} lost a request: the status line is not HTTP/1.1"
        for seconds, told in ((0, 1), (1, 1), (10, 2)):
            self.clock.advance(seconds)
            client = await self.client()
            client.send(GET)
            wire = await server.next()
            await wire.until(b"\r\n\r\n")
            wire.send(b"SSH-2.0-x\r\n")
            self.assertIn(b"502 Bad Gateway", await client.response())
            self.assertEqual([f"{why} STATUS REASON"] * told, self.lost)
            self.external.workers()[0].answered()  # other requests succeed
        self.assertEqual([], self.remarks)

    async def test_out_for_a_time(self) -> None:
        """Consecutive failures disable a server for failTimeout, and the reason is logged."""
        server, address = self.server()
        bad = self.nobody()
        self.upstreams(f"{bad} weight=1000", address, max_fails=2, fail_timeout=10_000)
        for _ in range(3):
            client = await self.client()
            client.send(GET)
            await self.answered(server, client)
            client.close()
        failures = {one.address: one.failures for one in self.external.status().upstreams}
        self.assertEqual({bad: 2, address: 0}, failures)
        self.assertEqual({bad: "errored", address: "online"}, self.states())
        self.assertEqual([f"upstream {bad} gets no requests: it can't be reached"], self.remarks)
        self.assertEqual("online", self.external.status().state)
        self.assertIn(bad, self.external.status().trouble[0])
        self.advance(10)
        self.assertEqual("online", self.states()[bad])

    async def test_backup_gets_requests_only_without_a_primary(self) -> None:
        """A backup server only gets requests while no primary server is available."""
        (one, first), (two, second) = self.server(), self.server()
        self.upstreams(first, f"{second} backup")
        for _ in range(3):
            client = await self.client()
            client.send(GET)
            await self.answered(one, client)
        self.upstreams(self.nobody(), f"{second} backup")
        client = await self.client()
        client.send(GET)
        await self.answered(two, client)

    async def test_server_that_does_not_answer_in_time_counts_as_failing(self) -> None:
        """A server that accepts and does not answer by ``responseTimeout`` counts as failing."""
        server, address = self.server()
        self.upstreams(address, max_fails=1, response_timeout=60_000)
        client = await self.client()
        client.send(GET)
        wire = await server.next()
        await wire.until(b"\r\n\r\n")
        self.advance(61)
        self.assertIn(b"504 Gateway Timeout", await client.until(b"\r\n\r\n"))
        self.assertEqual({address: "errored"}, self.states())


class CheckTests(RemoteTestCase):
    async def checked(self, server: Backend, answer: bytes) -> bytes:
        """Answer the next health check and return its request head."""
        wire = await server.next()
        head = await wire.until(b"\r\n\r\n")
        wire.send(answer)
        await wire.end()
        await self.settle()
        return head

    async def test_status_of_the_health_path_decides(self) -> None:
        """healthPath is requested at each interval, and its status decides a server's health."""
        server, address = self.server()
        self.upstreams(address, health_path="/well", health_interval=1000, max_fails=2)
        settled = self.external.when_settled()
        self.assertEqual("launching", self.external.status().state)
        head = await self.checked(server, OK)
        self.assertTrue(head.startswith(b"GET /well HTTP/1.1\r\nHost: site.localhost\r\n"))
        await settled
        self.assertEqual("online", self.external.status().state)
        bad = b"HTTP/1.1 500 No\r\nContent-Length: 0\r\n\r\n"
        for _ in range(2):
            self.assertEqual("online", self.external.status().state)
            self.advance(1)
            await self.checked(server, bad)
        status = self.external.status()
        self.assertEqual("errored", status.state)
        self.assertIn("it responds to /well with 500", status.trouble[0])
        client = await self.client()
        client.send(GET)
        self.assertIn(b"503 Service Unavailable", await client.response())
        for _ in range(2):
            self.advance(1)
            await self.checked(server, OK)
        self.assertEqual("online", self.external.status().state)
        self.assertEqual([f"upstream {address} gets requests again"], self.remarks[1:])

    async def test_check_only_connects_without_a_health_path(self) -> None:
        """Without healthPath a check only connects; a start fails if no server is listening."""
        address = f"{LOOPBACK}:{free_port()}"
        self.upstreams(address, health_interval=1000)
        error = await self.assertFailure(self.external.when_settled(), WorkerError)
        self.assertIn("Connection refused", str(error))
        await self.settle()
        self.assertEqual("errored", self.external.status().state)
        server = Backend()
        port = int(address.rpartition(":")[2])
        self.addCleanup(reactor.listenTCP(port, server, interface=LOOPBACK).stopListening)
        for count in (1, 2):
            self.advance(1)
            await self.eventually(lambda count=count: server.count == count)
            await self.settle()
        self.assertEqual("online", self.external.status().state)

    async def test_turned_on_later(self) -> None:
        """Checks begin when healthInterval is set for a running app."""
        address = self.nobody()
        self.upstreams(address)
        self.upstreams(address, health_interval=1000, max_fails=1)
        await self.settle()
        self.assertEqual("errored", self.external.status().state)

    async def test_turning_checks_off_brings_back_a_failed_server(self) -> None:
        """Turning health checks off brings back a server that had failed them."""
        address = self.nobody()
        self.upstreams(address, health_interval=1000)
        await self.assertFailure(self.external.when_settled(), WorkerError)
        await self.settle()
        self.upstreams(address)
        self.assertEqual("online", self.external.status().state)

    async def test_check_fails_after_its_timeout(self) -> None:
        server, address = self.server()
        self.upstreams(address, health_path="/", health_interval=1000, health_timeout=2000)
        wire = await server.next()
        await wire.until(b"\r\n\r\n")
        self.advance(2)
        await wire.end()
        self.assertIn("n't respond within 2 s", self.external.status().trouble[0])

    async def test_check_times_out_if_the_connection_is_never_accepted(self) -> None:
        """A check also times out if the connection is never accepted, and checks continue."""
        full = socket.socket()
        self.addCleanup(full.close)
        full.bind((LOOPBACK, 0))
        full.listen(0)
        for _ in range(3):
            sock = socket.socket()
            self.addCleanup(sock.close)
            sock.setblocking(False)
            sock.connect_ex(full.getsockname())
        address = f"{LOOPBACK}:{full.getsockname()[1]}"
        self.upstreams(address, health_interval=1000, health_timeout=2000)
        await self.settle()
        self.advance(2)
        self.assertIn("n't respond within 2 s", self.external.status().trouble[0])
        full.close()
        await self.settle()
        self.advance(1)
        await self.eventually(lambda: "refused" in self.external.status().trouble[0])

    async def test_check_fails_if_the_response_is_not_http(self) -> None:
        server, address = self.server()
        self.upstreams(address, health_path="/", health_interval=1000)
        await self.checked(server, b"SSH-2.0-OpenSSH\r\n\r\n")
        self.assertIn("not HTTP", self.external.status().trouble[0])
