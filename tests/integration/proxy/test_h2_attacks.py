"""The whole service keeps serving other clients during HTTP/2 attacks over TLS."""

from __future__ import annotations

import contextlib
import socket
import ssl
from collections.abc import Callable, Iterator

from twisted.trial.unittest import SynchronousTestCase

from tests.support import h2frames
from tests.support.apps import nodes
from tests.support.load import SERVER, Load
from tests.support.memory import PeakMemory
from tests.support.ood import RunningOod, wait_until
from tests.support.unverified import unverified

HOST = "site.localhost"
APP = SERVER.replace(
    "let bytes = 0;",
    """let bytes = 0;
  if (request.url === '/hang') return;
  if (request.url === '/big') {
    const block = Buffer.alloc(65536, 'x');
    const more = () => { while (response.write(block)); };
    response.on('drain', more);
    return more();
  }""",
)
GROWTH_BYTES_MAX = 128 << 20
"""Memory allowed for an attack: 100 stalled responses take 38 MiB, for each of two clients."""
PIECE_BYTES = 65_536
SECONDS = 60
STREAMS = 100
ANSWERS = 60
"""Responses that the bystanders must get during an attack."""
FLOODS_PER_QUEUE = 3
"""Each has 1,000 requests; a worker's socket and queue, and an app's waiting list, hold 2,400."""


class Http2AttacksTests(SynchronousTestCase):
    """One app, with HTTP/1.1 and HTTP/2 bystanders running throughout the attacks."""

    def setUp(self) -> None:
        if not nodes():
            self.skipTest("there is no node")
        self.service = RunningOod()
        self.service.start()
        self.addCleanup(self.service.close)
        self.service.add_script("site", APP)
        contexts = unverified("http/1.1"), unverified("h2")
        self.bystanders = Load(self.service.https_port, 2, 1, contexts[0], HOST, 1, contexts[1])
        self.bystanders.start()
        self.addCleanup(self.check)

    def check(self) -> None:
        """Assert that the bystanders saw no failures and the service logged no traceback."""
        self.bystanders.stop()
        self.assertEqual((self.bystanders.failures[:5], self.bystanders.closes), ([], 0))
        self.assertNotIn("Traceback", self.service.log())

    def connect(self) -> ssl.SSLSocket:
        plain = socket.create_connection(("127.0.0.1", self.service.https_port), timeout=SECONDS)
        wire = unverified("h2").wrap_socket(plain, server_hostname=HOST)
        self.addCleanup(wire.close)
        self.assertEqual(wire.selected_alpn_protocol(), "h2")
        return wire

    @contextlib.contextmanager
    def bounded(self, what: str) -> Iterator[None]:
        """Assert that bystanders are served during the block and that memory stays bounded."""
        memory, answered = PeakMemory(self.service), self.bystanders.requests
        yield
        wait_until(
            lambda: self.bystanders.failures or self.bystanders.requests > answered + ANSWERS,
            f"others are served during {what}",
            SECONDS,
        )
        self.assertLess(memory.growth(), GROWTH_BYTES_MAX, what)

    def cut_off(self, flood: Callable[[str], Iterator[bytes]], *, reads: bool) -> bool:
        """Send a flood; return whether the server closed the connection."""
        wire = self.connect()
        waiting = bytearray(h2frames.preface())
        try:
            for one in flood(HOST):
                waiting += one
                if len(waiting) >= PIECE_BYTES:
                    wire.settimeout(SECONDS)
                    wire.sendall(waiting)
                    waiting.clear()
                    if reads and has_ended(wire):
                        return True
            wire.settimeout(SECONDS)
            while wire.recv(PIECE_BYTES):
                pass
        except TimeoutError:
            return False
        except OSError:
            return True
        return True

    def test_flood_gets_only_its_own_connection_closed(self) -> None:
        """Each flood gets only its own connection closed, whether or not the client reads."""
        for flood in h2frames.FLOODS:
            with self.bounded(flood.__name__):
                for reads in (True, False):
                    self.assertTrue(self.cut_off(flood, reads=reads), (flood.__name__, reads))

    def test_visitor_waits_for_a_worker_that_floods_have_left_behind(self) -> None:
        self.bystanders.stop()
        self.service.ood("config", "--set", "edges", "1")  # each edge has its own queues
        wait_until(lambda: len(self.service.edges()) == 1, "one edge is left")
        workers = [one for one in self.service.processes() if "node" in one.exe()]
        self.assertTrue(workers)
        with contextlib.ExitStack() as paused:
            for worker in workers:
                worker.suspend()
                paused.callback(worker.resume)
            for _ in range(FLOODS_PER_QUEUE * len(workers)):
                self.assertTrue(self.cut_off(h2frames.rapid_reset, reads=True))
            wire = self.connect()
            ping = h2frames.frame(h2frames.PING, 0, 0, b"received")
            wire.sendall(h2frames.preface() + h2frames.asked(HOST, 1, "/late") + ping)
            data = b""
            while b"received" not in data:
                data += wire.recv(PIECE_BYTES) or self.fail("closed")
        while b"/late 0" not in data:
            self.assertNotIn(b"try again", data)
            data += wire.recv(PIECE_BYTES) or self.fail("closed")

    def test_stalled_clients_cost_a_bounded_amount_of_memory(self) -> None:
        """Clients with zero windows, or that never read, cost a bounded amount of memory."""
        with self.bounded("stalled clients"):
            for window in (0, None):
                wire = self.connect()
                asked = [
                    h2frames.asked(HOST, stream, "/big") for stream in h2frames.streams()[:STREAMS]
                ]
                wire.sendall(h2frames.preface(window) + b"".join(asked))


def has_ended(wire: ssl.SSLSocket) -> bool:
    """Drain the available data; return whether the connection has closed."""
    wire.setblocking(False)
    with contextlib.suppress(ssl.SSLWantReadError):
        while wire.recv(PIECE_BYTES):
            pass
        return True
    return False
