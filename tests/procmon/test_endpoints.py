"""Smaller parts of the process monitor: join listener, returned connections, endpoints, hosts."""

from __future__ import annotations

import errno
import os
import socket
import tempfile
from pathlib import Path
from shutil import rmtree
from typing import Any

from twisted.internet.task import Clock
from twisted.internet.testing import MemoryReactor
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import WorkerError
from ood.interfaces import Backend, ReservedRequests
from ood.model.document import App, Document, Settings, app_urls
from ood.model.http.rules import Maintenance, Redirect
from ood.net.fdchannel import FdChannel
from ood.net.handoff import REST_SECONDS
from ood.net.returned import is_unread, verify_returned_socket
from ood.procmon.core.join import Hello, RoutingConfig
from ood.procmon.endpoints.hosts import HostsByApp
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.procmon.endpoints.joinlistener import REFUSAL_SECONDS, JoinListener, socket_directory_name
from ood.system import accounts
from ood.traffic.traffic import AppRequestStats
from tests.procmon.machine import Machine


class TemporaryTestCase(SynchronousTestCase):
    """Provides a temporary directory."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-part-"))
        self.directory.chmod(0o755)
        self.addCleanup(rmtree, self.directory)


class JoinListenerTests(TemporaryTestCase):
    """The socket on which processes join."""

    def setUp(self) -> None:
        super().setUp()
        self.machine = Machine()
        self.clock = Clock()
        self.admitted: list[tuple[Hello, int]] = []
        self.heard: list[tuple[bytes, list[int]]] = []
        self.remarks: list[str] = []
        self.refusal = ""

    def admit(self, channel: FdChannel, hello: Hello, pid: int) -> str:
        self.admitted.append((hello, pid))
        self.channel = channel
        channel.received = lambda data, descriptors: self.heard.append((data, descriptors))
        return self.refusal

    def misrouted_requests(self, sock: socket.socket, pid: int) -> bool:
        return False

    def log(self, text: str) -> None:
        self.remarks.append(text)

    def join_listener(self, directory: Path | None = None, uid: int | None = None) -> JoinListener:
        account = accounts.find_account(None, None)
        if uid is not None:
            account = accounts.SystemUser("x", "/", uid, 0, frozenset(), other=False)
        machine: Any = self.machine
        where = directory or self.directory / "app.0"
        join_listener = JoinListener(
            machine, self.clock, directory=where, account=account, handler=self
        )
        join_listener.open()
        self.addCleanup(join_listener.close)
        return join_listener

    def knock(self, join_listener: JoinListener, data: bytes) -> socket.socket:
        sock = socket.socket(socket.AF_UNIX)
        self.addCleanup(sock.close)
        sock.connect(str(join_listener.join_path))
        sock.setblocking(False)
        sock.sendall(data)
        self.machine.pump()
        sock.setblocking(True)
        return sock

    def test_process_is_admitted_with_its_hello_and_real_pid(self) -> None:
        """A process is admitted with its hello and the pid that the kernel reports."""
        self.knock(self.join_listener(), b'{"ood":"hello","v":1,"token":"t","pid":1}\n')
        self.addCleanup(self.channel.close)
        self.assertEqual(self.admitted, [(Hello(1, "t", 1), os.getpid())])
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_data_that_arrives_with_the_hello_is_not_lost(self) -> None:
        """Data and descriptors that arrive together with the hello are not lost."""
        sock = self.knock(self.join_listener(), b"")
        hello = b'{"ood":"hello","v":1,"token":"t","pid":1}\n'
        socket.send_fds(sock, [hello + b"more"], [sock.fileno()])
        self.machine.pump()
        self.addCleanup(self.channel.close)
        [(data, [descriptor])] = self.heard
        os.close(descriptor)
        self.assertEqual(data, b"more")

    def test_rejected_process_is_disconnected_and_the_log_says_why(self) -> None:
        self.refusal = "no"
        sock = self.knock(self.join_listener(), b'{"ood":"hello","v":1,"token":"t","pid":1}\n')
        self.assertEqual(sock.recv(1), b"")
        self.assertIn("was rejected: no", self.remarks[0])

    def test_repeated_rejections_do_not_flood_the_log(self) -> None:
        self.refusal = "no"
        join_listener = self.join_listener()
        hello = b'{"ood":"hello","v":1,"token":"t","pid":1}\n'
        for _ in range(5):
            self.knock(join_listener, hello)
        self.assertEqual(len(self.remarks), 1)
        self.clock.advance(REFUSAL_SECONDS)
        self.knock(join_listener, hello)
        self.assertIn("was rejected: no (and 4 before it)", self.remarks[1])

    def test_process_that_sends_no_hello_first_is_disconnected(self) -> None:
        """A process whose first message isn't a hello is disconnected."""
        for data in (b"GET / HTTP/1.1\r\n\r\n", b'{"ood":"ack","n":1}\n', b"x" * 66_000):
            sock = self.knock(self.join_listener(self.directory / f"d{len(data)}"), data)
            self.assertRaises((ConnectionError, AssertionError), self.nothing, sock)
        self.assertEqual(self.admitted, [])

    def nothing(self, sock: socket.socket) -> None:
        self.assertNotEqual(sock.recv(1), b"")

    def test_in_the_way(self) -> None:
        """The error names a directory in the socket's place; the listener opens once it is gone."""
        obstacle = self.directory / "app.0" / "back.sock"
        (obstacle / "full").mkdir(parents=True)
        error = self.assertRaises(WorkerError, self.join_listener)
        self.assertIn(str(obstacle), error.message)
        self.assertIn("remove it", error.hint)
        (obstacle / "full").rmdir()
        obstacle.rmdir()
        self.join_listener()

    def test_silent_process_is_disconnected_after_a_timeout(self) -> None:
        """A process that sends nothing is disconnected after a timeout."""
        sock = self.knock(self.join_listener(), b"")
        self.clock.advance(60)
        self.assertEqual(sock.recv(1), b"")

    def test_process_of_another_user_is_disconnected_at_once(self) -> None:
        """A process of another user is disconnected before it sends anything."""
        sock = self.knock(self.join_listener(uid=4_000_000), b"")
        self.assertEqual(sock.recv(1), b"")

    def test_path_too_long(self) -> None:
        """A path too long for a Unix socket is an error that states the limit."""
        directory = self.directory / ("x" * 100)
        error = self.assertRaises(WorkerError, self.join_listener, directory)
        self.assertIn("at most 107 bytes", str(error))

    def test_long_app_names_map_to_short_distinct_directories(self) -> None:
        names = {socket_directory_name("a" * 99 + end, 1) for end in "bc"}
        self.assertEqual(len(names), 2)
        self.assertTrue(all(len(name) < 60 for name in names))


class ConnectionTestCase(SynchronousTestCase):
    """Provides a client's TCP connection."""

    def setUp(self) -> None:
        with socket.socket() as listener:
            listener.bind(("127.0.0.1", 0))
            listener.listen()
            self.port = listener.getsockname()[1]
            self.client = socket.create_connection(("127.0.0.1", self.port))
            self.ours, _ = listener.accept()
        self.addCleanup(self.client.close)
        self.addCleanup(self.ours.close)


class ReturnedTests(ConnectionTestCase):
    """Connections that workers give back."""

    def test_returned_connection_is_untouched_until_it_is_read_again(self) -> None:
        """A returned connection is accepted, and counts as untouched until it is read again."""
        self.client.sendall(b"first request")
        self.ours.recv(100)
        self.assertFalse(is_unread(self.ours))
        returned = verify_returned_socket(self.ours, {self.port})
        assert returned is not None
        self.addCleanup(returned.close)
        self.assertTrue(is_unread(returned))
        self.client.sendall(b"second request")
        self.assertTrue(is_unread(returned))
        returned.recv(3)
        self.assertFalse(is_unread(returned))

    def test_fin_does_not_make_the_connection_count_as_read(self) -> None:
        self.client.sendall(b"request")
        self.client.shutdown(socket.SHUT_WR)
        self.assertTrue(is_unread(self.ours))

    def test_sockets_that_are_not_client_connections_are_refused(self) -> None:
        """Connections on other ports, listeners, and Unix and UDP sockets are refused."""
        self.assertIsNone(verify_returned_socket(self.ours, {1}))
        left, right = socket.socketpair()
        listener = socket.create_server(("127.0.0.1", 0))
        with left, right, listener, socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.bind(("127.0.0.1", 0))
            udp.connect(udp.getsockname())
            ports = {listener.getsockname()[1], udp.getsockname()[1]}
            for sock in (left, listener, udp):
                self.assertIsNone(verify_returned_socket(sock, ports))


class CongestedSocket(socket.socket):
    """Fails as the kernel does while too many descriptors are in flight."""

    congested = True

    def sendmsg(self, *arguments: Any) -> int:
        if self.congested:
            raise OSError(errno.ETOOMANYREFS, "Too many references: cannot splice")
        return super().sendmsg(*arguments)


class BlockedTests(ConnectionTestCase):
    """A channel whose other end doesn't read."""

    def test_too_many_in_flight(self) -> None:
        """A send is retried shortly after ETOOMANYREFS."""
        machine: Any = Machine()
        clock = Clock()
        plain, theirs = socket.socketpair()
        self.addCleanup(theirs.close)
        ours = CongestedSocket(fileno=plain.detach())
        channel = FdChannel(machine, clock, ours, lambda _d, _f: None, lambda: None)
        self.addCleanup(channel.close)
        self.assertTrue(channel.send(b"ab", self.ours.fileno()))
        self.assertTrue(channel.blocked)
        self.assertEqual(machine.writers, set())
        clock.advance(1)
        channel.doWrite()
        self.assertTrue(channel.blocked)
        ours.congested = False
        clock.advance(1)
        self.assertEqual(machine.writers, {channel})
        channel.doWrite()
        self.assertEqual(theirs.recv(10), b"ab")


class AcknowledgementTests(ConnectionTestCase):
    """A joined process's messages about connections."""

    def setUp(self) -> None:
        super().setUp()
        self.complaints: list[str] = []
        self.remarks: list[str] = []
        self.clock = Clock()
        self.reactor: Any = MemoryReactor()
        ours, theirs = socket.socketpair()
        self.addCleanup(theirs.close)
        self.channel = FdChannel(self.reactor, self.clock, ours, lambda _d, _f: None, lambda: None)
        self.channel.start()
        owner: Any = self
        worker = Backend(app="app", instance=0)
        self.endpoint = JoinedEndpoint(
            worker,
            owner,
            1,
            channel=self.channel,
            pid=1,
            clock=self.clock,
            traffic=AppRequestStats("a"),
        )
        self.addCleanup(self.endpoint.close)
        self.say(b'{"ood":"listening","id":0,"port":1}\n')
        for _ in range(3):
            self.endpoint.give(self.ours.dup())

    def endpoint_changed(self) -> None:
        pass

    def endpoint_lost(self, endpoint: JoinedEndpoint) -> None:
        for sock, _, _ in endpoint.handoffs.take_all():
            sock.close()

    def refused(self, endpoint: JoinedEndpoint, entry: Any) -> None:
        entry[0].close()

    def misbehaved(self, why: str) -> None:
        self.complaints.append(why)

    def log(self, text: str) -> None:
        self.remarks.append(text)

    def say(self, data: bytes) -> None:
        self.channel.received(data, [])

    def test_ack_covers_all_earlier_handoffs_except_refused_ones(self) -> None:
        """An ack covers all earlier hand-offs except the refused ones."""
        self.say(b'{"ood":"nack","n":2}\n{"ood":"ack","n":2}\n')
        self.assertEqual(list(self.endpoint.handoffs.pending), [3])
        self.assertEqual(self.endpoint.handoffs.load // (1 << 20), 1)
        self.assertEqual(self.complaints, [])

    def test_saved_in_a_message(self) -> None:
        """Saving an endpoint for the next service doesn't lose a partly received message."""
        self.say(b'{"ood":"ack","n":3}\n{"ood":"lis')
        for _ in range(2):
            saved = self.endpoint.saved()
            assert saved is not None
            self.assertEqual(saved.rest, b'{"ood":"lis')
        self.say(b'tening","id":1,"port":2}\n')
        self.assertEqual(([], 2), (self.complaints, len(self.endpoint.servers.ports())))

    def test_process_that_is_out_of_descriptors_gets_a_rest(self) -> None:
        """A process that is out of descriptors gets a rest, which is logged once."""
        for number in (b"1", b"2"):
            self.say(b'{"ood":"nack","n":%b,"full":true}\n' % number)
        self.assertEqual([3], list(self.endpoint.handoffs.pending))
        self.assertEqual((True, 2), (self.endpoint.out_of_descriptors, self.endpoint.dropped))
        self.clock.advance(REST_SECONDS)
        self.assertFalse(self.endpoint.out_of_descriptors)
        self.say(b'{"ood":"nack","n":3,"full":true}\n')
        self.assertTrue(self.endpoint.out_of_descriptors)
        self.assertEqual(1, len(self.remarks), self.remarks)
        self.assertEqual([], self.complaints)
        self.endpoint.close()
        self.assertEqual([], self.clock.getDelayedCalls())

    def test_refusing_makes_no_room(self) -> None:
        """Refusals never make a process look less busy than an idle one."""
        self.say(b'{"ood":"stats","connections":0}\n{"ood":"nack","n":1}\n{"ood":"ack","n":3}\n')
        self.assertEqual(self.endpoint.handoffs.load, 0)
        self.say(b'{"ood":"stats","connections":5}\n')
        self.assertEqual(self.endpoint.handoffs.load, 5)

    def test_process_that_reports_an_unknown_connection_is_disconnected(self) -> None:
        """A process that acks, refuses or returns a connection it never got is disconnected."""
        for lie in (b'{"ood":"ack","n":4}\n', b'{"ood":"nack","n":4}\n', b'{"ood":"back"}\n'):
            self.setUp()
            self.say(lie)
            self.assertEqual(len(self.complaints), 1)
            self.assertFalse(self.channel.open)

    def test_returning_something_other_than_a_connection_is_a_violation(self) -> None:
        """Returning a descriptor that isn't a connection is a violation, and it is closed."""
        reader, writer = os.pipe()
        self.channel.received(b'{"ood":"back"}\n', [writer])
        self.assertEqual(os.read(reader, 1), b"")
        os.close(reader)
        self.assertEqual(len(self.complaints), 1)

    def test_flood_of_reports_is_read_more_slowly(self) -> None:
        line = b'{"ood":"access","lines":[]}'.ljust(65_535) + b"\n"
        for _ in range(4200):
            self.say(line)
        self.assertEqual(([], []), (self.complaints, self.reactor.getReaders()))
        self.clock.advance(1)
        self.assertEqual([self.channel], self.reactor.getReaders())

    def test_invalid_report_is_only_a_sign_of_life(self) -> None:
        self.say(b'{"ood":"stats","requests":7}\n')
        for line in (
            b'{"ood":"stats","inFlight":-1}',
            b'{"ood":"stats","handed":{"bytes":null}}',
            b'{"ood":"stats","slow":[["GET","\\ud800",1]]}',
            b'{"ood":"access","lines":[[]]}',
            b'{"ood":"access","lines":["%b"]}' % (b"x" * 200_000),
            b'{"ood":"work","idle":-1}',
            b'{"ood":"drained","left":-1}',
            b"undefined",
        ):
            self.clock.advance(60)
            self.say(line + b"\n")
            self.assertEqual(([], 0), (self.complaints, self.endpoint.silent_seconds()))
        self.say(b'{"ood":"ack","n":3}\n')
        self.assertEqual(({}, 7), (self.endpoint.handoffs.pending, self.endpoint.stats.requests))
        self.assertEqual(1, len(self.remarks), self.remarks)

    def test_error_in_counting_a_report_keeps_the_channel_open(self) -> None:
        self.patch(self.endpoint.request_stats, "count", lambda *_: 1 / 0)
        self.say(b'{"ood":"stats"}\n{"ood":"ack","n":3}\n')
        self.assertEqual(({}, []), (self.endpoint.handoffs.pending, self.complaints))

    def test_decreasing_ack_is_a_protocol_violation(self) -> None:
        self.say(b'{"ood":"ack","n":2}\n{"ood":"ack","n":1}\n')
        self.assertEqual(len(self.complaints), 1)


class HostsTests(SynchronousTestCase):
    """The host names that each app's guard is told."""

    def document(self, **apps: App) -> Document:
        return Document(apps=apps)

    @staticmethod
    def hosts_of(name: str, document: Document) -> RoutingConfig:
        return HostsByApp(document).of(name)

    def test_only_app_is_not_the_default(self) -> None:
        hosts = self.hosts_of("a", self.document(a=App(cwd="/", port=1, domains=("a.example",))))
        self.assertEqual((hosts.own, hosts.default), (("a.example", "a.localhost"), False))

    def test_only_the_default_app_is_told_the_names_of_others(self) -> None:
        """The default app is told all other apps' names; other apps are told none."""
        apps = {"a": App(cwd="/", port=1, default=True), "b": App(cwd="/", port=2)}
        document = self.document(**apps)
        self.assertEqual(self.hosts_of("a", document).foreign, ("b.localhost",))
        self.assertEqual(self.hosts_of("b", document).foreign, ())
        self.assertFalse(self.hosts_of("b", document).default)

    def test_guard_returns_every_request_if_a_rule_must_see_it(self) -> None:
        """If a rule must see every request, the guard is told to return them all."""
        app = App(cwd="/", port=1, headers={"A": "b"})
        self.assertTrue(self.hosts_of("a", self.document(a=app)).every)
        self.assertFalse(self.hosts_of("a", self.document(a=App(cwd="/", port=1))).every)

    def test_ending_in_maintenance(self) -> None:
        """An app stopping in maintenance answers its connections instead of returning them."""
        for running, headers, every in (
            (True, {}, True),
            (False, {}, False),
            (False, {"A": "b"}, True),
        ):
            app = App(cwd="/", port=1, maintenance=Maintenance(), running=running, headers=headers)
            self.assertEqual(self.hosts_of("a", self.document(a=app)).every, every)

    def test_guard_is_told_reserved_requests_and_trusted_proxies(self) -> None:
        """The guard is told which requests are reserved for the proxy, and the trusted proxies."""
        document = Document(
            settings=Settings(trusted_proxies=("10.0.0.0/8",)), apps={"a": App(cwd="/", port=1)}
        )
        hosts = HostsByApp(document, lambda app: ReservedRequests((app,), ("/b",))).of("a")
        self.assertEqual((("a",), ("/b",)), (hosts.schemes, hosts.paths))
        self.assertEqual(("10.0.0.0/8",), hosts.proxies)

    def test_wildcard_app_is_told_matching_names_of_other_apps(self) -> None:
        apps = {
            "a": App(cwd="/", port=1, domains=("*.example.com",)),
            "b": App(cwd="/", port=2, domains=("www.example.com", "other.example")),
        }
        self.assertEqual(self.hosts_of("a", self.document(**apps)).foreign, ("www.example.com",))


class AddressTests(SynchronousTestCase):
    """An app's URLs."""

    def addresses(self, tls: str = "terminate", **ports: int) -> tuple[str, ...]:
        app = App(cwd="/", port=3001, domains=("a.org", "*.a.org"), tls=tls)
        document = Document(settings=Settings(**ports), apps={"shop": app})
        return app_urls("shop", document, False)

    def test_urls_are_each_name_and_the_own_port(self) -> None:
        """The URLs are each name over HTTP, plus the app's own port."""
        own = ("http://127.0.0.1:3001",)
        found = self.addresses(http_port=80, https_port=443)
        self.assertEqual(found, ("http://a.org", "http://shop.localhost", *own))
        self.assertEqual(self.addresses(http_port=8000)[0], "http://a.org:8000")
        self.assertEqual(self.addresses(http_port=0), own)

    def test_name_that_only_redirects_is_not_listed(self) -> None:
        redirects = {"www.a.org": Redirect(to="a.org")}
        app = App(cwd="/", port=3001, domains=("a.org",), redirects=redirects)
        found = app_urls("shop", Document(apps={"shop": app}), False)
        self.assertFalse([url for url in found if "www." in url], found)

    def test_app_with_tls_passthrough_has_only_https_urls(self) -> None:
        own = ("https://127.0.0.1:3001",)
        found = self.addresses("passthrough", http_port=80, https_port=443)
        self.assertEqual(found, ("https://a.org", "https://shop.localhost", *own))
        self.assertEqual(self.addresses("passthrough", https_port=8443)[0], "https://a.org:8443")
        self.assertEqual(self.addresses("passthrough", https_port=0), own)
