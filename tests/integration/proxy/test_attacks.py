"""The whole service keeps serving other clients while it is under attack."""

from __future__ import annotations

import contextlib
import json
import re
import resource
import socket
import threading
from collections.abc import Iterator

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.memory import PeakMemory
from tests.support.ood import RunningOod, wait_until
from tests.support.readable import readable

APP = """
const http = require('http');
let open = 0;
const block = Buffer.alloc(65536, 'x');
http.createServer((request, response) => {
  if (request.url === '/open') return response.end(JSON.stringify(open));
  if (request.url === '/hang') {
    open++;
    response.on('close', () => open--);
    return;
  }
  if (request.url === '/big') {
    const more = () => { while (response.write(block)); };
    response.on('drain', more);
    return more();
  }
  request.resume().on("end", () => response.end("ok"));
}).listen(process.env.PORT);
"""
GET = b"GET /%b HTTP/1.1\r\nHost: %b.localhost\r\n%b\r\n"
HALF_OPEN_PER_CLIENT = 256
IDLE = 10_000
SLOW_READERS = 40
GROWTH_BYTES_MAX = 64 << 20
"""Memory allowed for slow readers: a quarter of a megabyte each, plus Python's overhead."""
FEW_FILES = 260


class AttacksTestCase(SynchronousTestCase):
    """A service with two apps: ``handed`` uses hand-off and ``proxied`` doesn't."""

    def setUp(self) -> None:
        if not nodes():
            self.skipTest("there is no node")
        self.service = self.make_service()
        self.service.home.mkdir(mode=0o700)
        document = {"schema": 1, "settings": {"edges": 1}}  # limits are per edge
        (self.service.home / "config.json").write_text(json.dumps(document))
        self.service.start()
        self.addCleanup(self.service.close)
        self.addCleanup(self.check_log)
        for name in ("handed", "proxied"):
            self.service.add_script(name, APP)
        self.service.ood("config", "-a", "proxied", "-s", "handoff", "never")
        self.service.ood("restart", "proxied")

    def make_service(self) -> RunningOod:
        return RunningOod()

    def check_log(self) -> None:
        """Assert that no client caused an unexpected error in the service."""
        self.assertNotIn("Traceback", self.service.log())

    def connect(self, data: bytes = b"", source: str = "127.0.0.1") -> socket.socket:
        """Open a connection and send ``data`` on it."""
        where = ("127.0.0.1", self.service.http_port)
        sock = socket.create_connection(where, timeout=60, source_address=(source, 0))
        self.addCleanup(sock.close)
        sock.sendall(data)
        return sock

    def served(self) -> None:
        """Assert that both apps still answer other clients."""
        for name in ("handed", "proxied"):
            self.assertEqual(200, get(self.service.http_port, f"{name}.localhost").status)

    def answers(self, request: bytes) -> bytes:
        """Send a request and return everything received until the connection closes."""
        sock = self.connect(request)
        return b"".join(iter(lambda: sock.recv(65536), b""))


class SlowTests(AttacksTestCase):
    def test_trickling_heads_get_408_at_the_deadline(self) -> None:
        """Request heads that trickle in get 408 at the deadline, even if bytes keep coming."""
        socks = {
            self.connect(GET[:4] + b"/ HTTP/1.1\r\nHost: %b.localhost\r\nX: " % name)
            for name in (b"handed", b"proxied")
            for _ in range(50)
        }
        got: list[bytes] = []
        pause = threading.Event()
        while socks:
            for sock in readable(socks):
                got.append(sock.recv(65536))
                socks.discard(sock)
            for sock in socks:
                with contextlib.suppress(OSError):
                    sock.send(b"x")
            self.served()
            pause.wait(0.5)
        self.assertEqual({b"HTTP/1.1 408"}, {one[:12] for one in got})

    def test_slow_readers_cost_little_memory_and_block_no_app(self) -> None:
        """Clients that read a large response very slowly cost little memory and block no app."""
        memory = PeakMemory(self.service)
        socks = []
        for number in range(SLOW_READERS):
            sock = socket.socket()
            sock.settimeout(60)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            self.addCleanup(sock.close)
            sock.connect(("127.0.0.1", self.service.http_port))
            sock.sendall(GET % (b"big", (b"proxied", b"handed")[number % 2], b""))
            socks.append(sock)
        pause = threading.Event()
        for _ in range(6):
            for sock in socks:
                self.assertEqual(1, len(sock.recv(1)))
            self.served()
            pause.wait(0.5)
        self.assertLess(memory.growth(), GROWTH_BYTES_MAX)


class ManyTests(AttacksTestCase):
    def test_connections_without_a_request_are_limited_per_address(self) -> None:
        """Connections without a request are limited per address; other clients still get in."""
        socks = [self.connect(b"G", "127.0.0.2") for _ in range(HALF_OPEN_PER_CLIENT + 40)]
        over: set[socket.socket] = set()

        def refused() -> bool:
            over.update(readable(set(socks) - over))
            return len(over) >= 40

        wait_until(refused, "those beyond the limit are closed")
        self.assertEqual(40, len(over))
        self.served()

    def test_idle_connections_do_not_lock_other_clients_out(self) -> None:
        """Ten thousand idle keep-alive connections don't lock other clients out."""
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        if hard < IDLE + 2000:
            self.skipTest(f"this user may open only {hard} files (ulimit -Hn)")
        resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        socks = []
        for number in range(IDLE):
            source = f"127.0.1.{1 + number % 250}"
            socks.append(self.connect(GET % (b"", b"proxied", b""), source))
            if number % 100 == 99:
                for sock in socks[-100:]:
                    self.assertTrue(sock.recv(4096).startswith(b"HTTP/1.1 200 "))
        for _ in range(20):
            self.served()
        self.assertEqual("online", self.service.json("status")["apps"][0]["state"])
        for sock in socks[:: IDLE // 100]:
            sock.sendall(GET % (b"", b"proxied", b""))
            self.assertTrue(sock.recv(4096).startswith(b"HTTP/1.1 200 "))

    def test_oversized_head_gets_431(self) -> None:
        """An oversized request head gets 431, whichever part of it is too large."""
        for bomb in (
            b"X: " + b"a" * 17_000,
            b"X" * 17_000 + b": a",
            b"\r\n".join(b"X-%d: a" % number for number in range(101)),
            b"\r\n".join([b"a: "] * 4000),
            b"Cookie: " + b"a=b; " * 4000,
        ):
            for name in (b"handed", b"proxied"):
                answer = self.answers(GET % (b"", name, bomb + b"\r\n"))
                self.assertEqual(b"HTTP/1.1 431 ", answer[:13], bomb[:20])
        target = b"GET /" + b"a" * 20_000 + b" HTTP/1.1\r\nHost: handed.localhost\r\n\r\n"
        self.assertEqual(b"HTTP/1.1 431 ", self.answers(target)[:13])
        self.served()


class FewFiles(RunningOod):
    """A service with a low limit on open files."""

    def command(self) -> list[str]:
        limited = f'ulimit -n {FEW_FILES} && exec "$@"'
        return ["sh", "-c", limited, "sh", *super().command()]


class ExhaustionTests(AttacksTestCase):
    def make_service(self) -> RunningOod:
        return FewFiles()

    @contextlib.contextmanager
    def exhausted(self) -> Iterator[list[socket.socket]]:
        """Open more connections than the service has descriptors; the excess ones wait."""
        socks = [self.connect(GET % (b"hang", b"proxied", b"")) for _ in range(FEW_FILES)]
        wait_until(lambda: "can't accept" in self.service.log(), "it is told")
        yield socks
        for sock in socks:
            sock.close()

    def test_accepting_pauses_without_descriptors_and_resumes_later(self) -> None:
        """Without descriptors, accepting pauses but commands work; later it resumes."""
        with self.exhausted():
            late = self.connect(GET % (b"", b"proxied", b""))
            late.settimeout(2)
            with self.assertRaises(TimeoutError):
                late.recv(1)
            self.assertEqual(2, len(self.service.json("status")["apps"]))
            self.service.ood("restart", "handed")
            late.settimeout(60)
        self.assertTrue(late.recv(4096).startswith(b"HTTP/1.1 200 "))
        self.served()
        wait_until(lambda: self.open_requests() == 0, "the app is told of all that went away")

    def open_requests(self) -> int:
        answer = get(self.service.http_port, "proxied.localhost", "/open")
        return int(json.loads(answer.body))

    def test_again_and_again(self) -> None:
        """The service recovers from repeated exhaustion without leaking descriptors."""
        (edge,) = self.service.edges()
        for _ in range(3):
            with self.exhausted():
                pass
            wait_until(lambda: self.open_requests() == 0, "all are gone")
            wait_until(lambda: edge.num_fds() < FEW_FILES // 2, "the edge has closed them")
        self.assertLessEqual(len(re.findall("can't accept", self.service.log())), 6)
