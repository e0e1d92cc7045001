"""The relay over real sockets: bulk transfer, half-close, resets and cleanup."""

from __future__ import annotations

import contextlib
import errno
import hashlib
import os
import resource
import socket
import struct

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread
from twisted.logger import capturedLogs, formatEvent
from twisted.trial.unittest import SkipTest, TestCase

from ood.balancer import direction, relay_tcp
from ood.balancer.core.plan import RemoveServer, RemoveService, make_plan
from ood.balancer.core.state import desired_state, server_key, virtual_key
from ood.balancer.direction import BUFFER_BYTES
from ood.balancer.relay import RelayTimeouts
from ood.balancer.userspace import UserspaceEngine
from ood.common.clock import MonotonicClock
from ood.model.schema.services import read_services
from ood.proxy.core.proxyheader import read_proxy_header
from tests.integration.balancer.bench import Bench
from tests.support.turns import settled

BULK_BYTES = 30_000_000
SECONDS = 60
RESET = struct.pack("ii", 1, 0)
IP_LOCAL_PORT_RANGE = 51


def pattern(size):
    """Return pseudo-random bytes, so that loss, duplication or reordering is detected."""
    return hashlib.shake_128(b"pattern").digest(size)


class RelayCase(TestCase):
    async def setUp(self):
        self.timeouts = RelayTimeouts()
        self.engine = UserspaceEngine(reactor, MonotonicClock(reactor), self.timeouts)
        self.addCleanup(self.engine.close)
        self.listener = socket.create_server(("127.0.0.1", self.port()))
        self.listener.settimeout(SECONDS)
        self.addCleanup(self.listener.close)
        self.front = self.port()
        await self.run_service()

    def port(self):
        return Bench.free_port(self, ["127.0.0.1"])

    @property
    def random(self):
        import random

        return random.Random(os.urandom(8))

    async def run_service(self, **fields):
        back = self.listener.getsockname()[1]
        server = {"host": "127.0.0.1", "port": back, "forwarder": "m"}
        document = {"host": "127.0.0.1", "port": self.front, "scheduler": "rr"}
        self.services = read_services([{**document, "servers": [server], **fields}])
        desired = desired_state(self.services)
        actual = await self.engine.read()
        plan = make_plan(desired, actual, dict.fromkeys(actual, 0), {}, 0.0)
        self.assertEqual(await self.engine.execute(plan.steps), ())

    async def pair(self):
        """Return a client and the server's end of its connection."""

        def meet():
            client = socket.create_connection(("127.0.0.1", self.front), SECONDS)
            server, _ = self.listener.accept()
            server.settimeout(SECONDS)
            return client, server

        client, server = await deferToThread(meet)
        self.addCleanup(client.close)
        self.addCleanup(server.close)
        return client, server

    async def carried(self):
        (actual,) = (await self.engine.read()).values()
        return actual

    async def until(self, question):
        end = reactor.seconds() + SECONDS
        while reactor.seconds() < end:
            if await question():
                return
            waiting: Deferred[None] = Deferred()
            reactor.callLater(0.02, waiting.callback, None)
            await waiting
        self.fail("it did not come about")

    async def idle(self):
        (server,) = (await self.carried()).servers.values()
        return server.counts.active == 0


def descriptors():
    """Return the targets of this process's open descriptors."""
    found = set()
    for number in os.listdir("/proc/self/fd"):
        with contextlib.suppress(FileNotFoundError):  # listdir's own descriptor
            found.add(os.readlink(f"/proc/self/fd/{number}"))
    return found


def send_all(sock, data):
    sock.sendall(data)
    sock.shutdown(socket.SHUT_WR)


def receive(sock, size):
    got = b""
    while len(got) < size:
        got += sock.recv(size - len(got))
    return got


def receive_all(sock):
    parts = []
    while part := sock.recv(1 << 16):
        parts.append(part)
    return b"".join(parts)


class TcpTests(RelayCase):
    async def test_bulk_both_ways(self):
        """Tens of megabytes sent in both directions at once arrive intact."""
        client, server = await self.pair()
        sent = pattern(BULK_BYTES)
        work = [
            deferToThread(send_all, client, sent),
            deferToThread(send_all, server, sent[::-1]),
            deferToThread(receive_all, client),
            deferToThread(receive_all, server),
        ]
        _, _, back, forth = [await part for part in work]
        self.assertTrue(forth == sent, "client to server")
        self.assertTrue(back == sent[::-1], "server to client")
        await self.until(self.idle)
        traffic = (await self.carried()).traffic
        self.assertEqual((traffic.connections, traffic.bytes_in), (1, BULK_BYTES))

    async def test_a_slow_reader(self):
        """A stalled reader applies back pressure to the writer, and no data is lost."""
        client, server = await self.pair()
        sent = pattern(BULK_BYTES)
        sending = deferToThread(send_all, server, sent)
        first = await deferToThread(client.recv, 1000)
        self.assertFalse(sending.called)
        release_pipe = await deferToThread(receive_all, client)
        await sending
        self.assertTrue(first + release_pipe == sent)

    async def test_a_slow_reader_without_splice(self):
        """Back pressure also loses no data when the relay copies instead of splicing."""
        self.patch(direction, "BULK_READS", 10**9)
        await self.test_a_slow_reader()

    async def test_a_client_that_speaks_first(self):
        """Data sent before the relay has connected to the server is forwarded."""
        # Connect in the reactor's thread, so the relay can't accept before the data is sent.
        client = socket.create_connection(("127.0.0.1", self.front), SECONDS)
        self.addCleanup(client.close)
        client.sendall(b"early")
        server, _ = await deferToThread(self.listener.accept)
        self.addCleanup(server.close)
        server.settimeout(SECONDS)
        self.assertEqual(await deferToThread(receive, server, 5), b"early")

    async def test_sizes_around_the_buffer(self):
        """Writes at and around the buffer size are forwarded immediately."""
        client, server = await self.pair()
        for size in (1, BUFFER_BYTES - 1, BUFFER_BYTES, BUFFER_BYTES + 1, 3 * BUFFER_BYTES):
            data = pattern(size)
            await deferToThread(client.sendall, data)
            got = await deferToThread(receive, server, size)
            self.assertTrue(got == data, size)

    async def test_half_closed_client_still_gets_the_answer(self):
        """A client that has shut down its sending side still gets the answer."""
        client, server = await self.pair()
        await deferToThread(send_all, client, b"question")
        self.assertEqual(await deferToThread(receive_all, server), b"question")
        await deferToThread(send_all, server, b"answer")
        self.assertEqual(await deferToThread(receive_all, client), b"answer")
        await self.until(self.idle)

    async def test_reset_is_propagated_to_the_other_side(self):
        """A reset is propagated to the other side, even after a half-close."""
        for half in (False, True):
            client, server = await self.pair()
            if half:
                client.shutdown(socket.SHUT_WR)
                self.assertEqual(await deferToThread(server.recv, 1), b"")
            client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, RESET)
            client.close()
            await self.until(self.idle)
            error = server.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
            self.assertEqual(error, errno.EPIPE if half else errno.ECONNRESET)

    def ask(self):
        with socket.create_connection(("127.0.0.1", self.front), SECONDS) as client:
            return client.recv(1)

    async def test_a_server_that_refuses(self):
        """The client's connection is reset, not left waiting."""
        self.listener.close()
        with self.assertRaises(ConnectionResetError):
            await deferToThread(self.ask)
        await self.until(self.idle)

    async def test_the_next_server(self):
        """If a server refuses, the relay transparently tries the next one."""
        dead = [{"host": "127.0.0.1", "port": self.port(), "forwarder": "m"} for _ in range(2)]
        live = {"host": "127.0.0.1", "port": self.listener.getsockname()[1], "forwarder": "m"}
        for fields in ({}, {"persistence": 300}):
            await self.run_service(servers=[*dead, live], **fields)
            for _ in range(3):
                client, server = await self.pair()
                client.sendall(b"first")
                self.assertEqual(await deferToThread(receive, server, 5), b"first")

    async def test_a_server_that_does_not_answer(self):
        """If connecting to a server times out, the relay tries the next one."""
        self.timeouts.connect_seconds = 0.1
        full = socket.create_server(("127.0.0.1", self.port()), backlog=0)
        self.addCleanup(full.close)
        for _ in range(2):  # fill the backlog, so the kernel ignores further SYNs
            client = socket.socket()
            client.setblocking(False)
            client.connect_ex(full.getsockname())
            self.addCleanup(client.close)
        silent = {"host": "127.0.0.1", "port": full.getsockname()[1], "forwarder": "m"}
        live = {"host": "127.0.0.1", "port": self.listener.getsockname()[1], "forwarder": "m"}
        await self.run_service(servers=[live, silent])
        for _ in range(2):
            client, server = await self.pair()
            client.sendall(b"first")
            self.assertEqual(await deferToThread(receive, server, 5), b"first")

    async def test_server_gets_the_client_address_ahead_of_the_data(self):
        """The server receives the client's address ahead of the client's first byte."""
        for version in (1, 2):
            await self.run_service(proxy_protocol=version)
            client, server = await self.pair()
            client.sendall(b"GET /")
            data = await deferToThread(server.recv, 1000)
            while not data.endswith(b"GET /"):
                data += await deferToThread(server.recv, 1000)
            header = read_proxy_header(data)
            self.assertEqual((header.address, header.port), client.getsockname())
            self.assertEqual(data[header.length :], b"GET /")

    async def test_idle_connections_end(self):
        """A connection that is idle in both directions is reset after the timeout."""
        self.timeouts.tcp_seconds = 0.1
        client, _ = await self.pair()
        with self.assertRaises(ConnectionResetError):
            await deferToThread(client.recv, 1)

    async def test_a_removed_server(self):
        """Removing a server resets its connections, and the service keeps listening."""
        client, _ = await self.pair()
        key = virtual_key(self.services[0])
        await self.engine.execute([RemoveServer(key, server_key(self.services[0].servers[0]))])
        with self.assertRaises(ConnectionResetError):
            await deferToThread(client.recv, 1)
        await self.run_service()
        await self.pair()

    async def test_out_of_descriptors(self):
        """When descriptors run out, the relay logs it and serves waiting clients later."""
        self.patch(relay_tcp, "REPORT_SECONDS", 0)
        await self.engine.execute([RemoveService(virtual_key(self.services[0]))])
        await self.run_service()
        await self.pair()  # warm up, so the reactor has opened all its own descriptors
        _, most = limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)

        async def logged():
            return any("raise the limit of open files" in formatEvent(one) for one in events)

        for left in (0, 1):  # no descriptor for the client, then none for its server
            client = socket.create_connection(("127.0.0.1", self.front), SECONDS)
            self.addCleanup(client.close)
            resource.setrlimit(resource.RLIMIT_NOFILE, (client.fileno() + 1 + left, most))
            with capturedLogs() as events:
                await self.until(logged)
            resource.setrlimit(resource.RLIMIT_NOFILE, limits)
            server, _ = await deferToThread(self.listener.accept)
            server.sendall(b"served")
            self.assertEqual(await deferToThread(receive, client, 6), b"served")
            server.close()

    async def test_client_is_reset_if_no_server_is_available(self):
        await self.run_service(servers=[])
        with self.assertRaises(ConnectionResetError):
            await deferToThread(self.ask)

    async def test_looping_connection_is_forwarded_only_once(self):
        """A service that is its own server forwards each connection only once."""
        for count, host in enumerate(("127.0.0.1", "0.0.0.0"), 1):
            await self.run_service(servers=[{"host": host, "port": self.front, "forwarder": "r"}])
            with self.assertRaises(ConnectionResetError):
                await deferToThread(self.ask)
            self.assertEqual((await self.carried()).traffic.connections, count)

    async def test_a_shared_source_port(self):
        """A client isn't mistaken for a loop if it has the same port as an outgoing connection."""
        _, server = await self.pair()
        source = server.getpeername()
        client = socket.socket()
        self.addCleanup(client.close)
        client.settimeout(SECONDS)
        try:
            only = struct.pack("=HH", source[1], source[1])
            client.setsockopt(socket.IPPROTO_IP, IP_LOCAL_PORT_RANGE, only)
        except OSError:
            raise SkipTest("choosing a shared source port needs Linux 6.3") from None
        client.connect(("127.0.0.1", self.front))
        self.assertEqual(client.getsockname(), source)
        await self.pair()  # the relay accepts in order
        self.assertEqual((await self.carried()).traffic.connections, 3)

    async def test_nothing_is_left(self):
        """Removing a service closes all its descriptors."""
        await self.pair()  # warm up, so the reactor has opened all its own descriptors
        with_it = descriptors()
        await self.engine.execute([RemoveService(virtual_key(self.services[0]))])
        without = descriptors()
        self.assertEqual((len(with_it - without), without - with_it), (3, set()))

    async def test_an_address_that_is_taken(self):
        """Binding a taken or non-local address fails with a hint."""
        taken = self.listener.getsockname()[1]
        foreign = read_services([{"host": "127.0.0.1", "port": taken}])
        away = read_services([{"host": "192.0.2.1", "port": self.port()}])
        for services, hint in ((foreign, "another program listens"), (away, "add the address")):
            plan = make_plan(desired_state(services), {}, {}, {}, 0.0)
            (failure,) = await self.engine.execute(plan.steps)
            self.assertIn(hint, failure.reason)


class UdpTests(RelayCase):
    async def setUp(self):
        await super().setUp()
        self.server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.server.bind(self.listener.getsockname())
        self.server.settimeout(SECONDS)
        self.addCleanup(self.server.close)

    def client(self):
        client = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        client.connect(("127.0.0.1", self.front))
        client.settimeout(SECONDS)
        self.addCleanup(client.close)
        return client

    async def exchange(self, client, data):
        client.send(data)
        got, address = await deferToThread(self.server.recvfrom, 65536)
        self.assertEqual(got, data)
        self.server.sendto(got[::-1], address)
        self.assertEqual(await deferToThread(client.recv, 65536), data[::-1])
        return address

    async def test_datagrams_arrive_whole_and_flows_keep_their_port(self):
        """Datagrams of any size arrive whole, and each flow keeps its own source port."""
        await self.run_service(type="udp")
        client = self.client()
        ways = {await self.exchange(client, pattern(size)) for size in (0, 1, 1400, 60000)}
        self.assertEqual(len(ways), 1)
        self.assertNotIn(await self.exchange(self.client(), b"other"), ways)

    async def test_looping_datagram_is_forwarded_only_once(self):
        """A service that is its own server forwards each datagram only once."""
        itself = {"host": "127.0.0.1", "port": self.front, "forwarder": "r"}
        await self.run_service(type="udp", servers=[itself])
        self.client().send(b"x")

        async def passed_on():
            return (await self.carried()).traffic.packets_in == 1

        await self.until(passed_on)
        await settled()
        self.assertEqual((await self.carried()).traffic.connections, 1)

    async def test_idle_flow_expires(self):
        """An idle flow expires and is no longer counted."""
        await self.run_service(type="udp")
        await self.exchange(self.client(), b"x")
        self.timeouts.udp_seconds = 0.1

        async def over():
            (server,) = (await self.carried()).servers.values()
            return server.counts == (0, 0, 0)

        await self.until(over)

    async def test_one_packet_schedules_each_datagram_separately(self):
        """With one-packet, each datagram is scheduled separately and leaves no connection."""
        await self.run_service(type="udp", flags=["one-packet"])
        client = self.client()
        for data in (b"one", b"two"):
            await self.exchange(client, data)
        actual = await self.carried()
        (server,) = actual.servers.values()
        self.assertEqual((server.counts.inactive, actual.traffic.connections), (0, 2))

    async def test_a_server_that_refuses(self):
        """ICMP errors from a closed server port do not break the relay."""
        await self.run_service(type="udp")
        client = self.client()
        address = self.server.getsockname()
        self.server.close()
        for _ in range(3):
            client.send(b"lost")
        self.server = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        self.server.bind(address)
        self.server.settimeout(SECONDS)
        self.addCleanup(self.server.close)

        def ask():
            client.send(b"found")
            return self.server.recv(100)

        self.assertIn(await deferToThread(ask), {b"found", b"lost"})
