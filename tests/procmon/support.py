"""Shared fixtures for process monitor tests: a minimal edge, a client and a test case."""

from __future__ import annotations

import shutil
import socket
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import Any

import msgspec
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThread
from twisted.python.failure import Failure
from twisted.trial import unittest

from ood.common.clock import MonotonicClock
from ood.interfaces import ReservedRequests
from ood.model.document import App, Document, Settings
from ood.procmon.app import NodeApp
from ood.procmon.logs import Logs
from ood.procmon.monitor import ProcessMonitor
from ood.system import processes
from ood.system.command import NodeRuntime
from ood.system.machine import KernelOomCounter
from tests.support.apps import every_node
from tests.support.monitor import make_context, make_monitor
from tests.support.ports import free_port
from tests.support.proxy_pool import ProxyPool

CLIENT_SECONDS = 60.0
"""Client timeout, so that a lost connection fails the test instead of hanging it."""
PATIENCE_SECONDS = 60.0
"""Generous timeout for slow, busy machines."""


def node_runtimes() -> list[NodeRuntime]:
    """Return the system's Node, followed by the versions listed in OOD_TEST_NODES."""
    return [NodeRuntime(path) for path in every_node()]


class Edge:
    """A minimal proxy that hands off every new or returned connection, or else pipes it."""

    def __init__(self, monitor: ProcessMonitor, app: str) -> None:
        clock = MonotonicClock(reactor)
        self._workers = ProxyPool(reactor, clock, monitor.endpoints, app, wake=monitor.wake)
        self.workers_changed = self._workers.workers_changed
        self.backends: Any = self._workers.backends(app)
        self.adopted = 0
        self.refusals = 0
        self.misrouted_sockets: list[socket.socket] = []
        self._sock = socket.socket()
        self._sock.bind(("127.0.0.1", free_port()))
        self._sock.listen(512)
        self._sock.setblocking(False)
        self.port = self._sock.getsockname()[1]
        reactor.addReader(self)

    def reserved(self, app: str) -> ReservedRequests:
        return ReservedRequests()

    def fileno(self) -> int:
        return self._sock.fileno()

    def logPrefix(self) -> str:
        return "edge"

    def connectionLost(self, reason: Failure) -> None:
        self.close()

    def doRead(self) -> None:
        while True:
            try:
                sock, _ = self._sock.accept()
            except OSError:
                return
            self._give(sock)

    def _give(self, sock: socket.socket) -> None:
        if self.backends.hand_off(sock, self.refused):
            return
        upstream = self.backends.connect()
        if upstream is None:
            available = self.backends.when_available()
            available.addCallbacks(lambda _: self._give(sock), lambda _: sock.close())
        else:
            upstream.worker.pipes += 1
            for source, target in ((sock, upstream.sock), (upstream.sock, sock)):
                Thread(target=pass_on, args=(source, target), daemon=True).start()

    @property
    def unacknowledged(self) -> list[int]:
        """The number of unacknowledged hand-offs for each worker that has a channel."""
        return [len(one.channel.pending) for one in self.backends.all if one.channel]

    def refused(self, app: str, sock: socket.socket) -> None:
        self.refusals += 1
        self._give(sock)

    def adopt(self, app: str, sock: Any) -> None:
        self.adopted += 1
        sock.preferred_worker = (
            None
            if sock.preferred_worker is None
            else self._workers.worker(sock.preferred_worker.number)
        )
        self._give(sock)

    def misrouted_requests(self, app: str, sock: socket.socket) -> None:
        self.misrouted_sockets.append(sock)

    def close(self) -> None:
        if self._sock.fileno() >= 0:
            reactor.removeReader(self)
            self._sock.close()
            self._workers.close()
        for sock in self.misrouted_sockets:
            sock.close()


def pass_on(source: socket.socket, target: socket.socket) -> None:
    """Copy data from ``source`` to ``target`` until either is closed."""
    with suppress(OSError):
        for sock in (source, target):
            sock.settimeout(CLIENT_SECONDS)
        while data := source.recv(65_536):
            target.sendall(data)
    for sock in (source, target):
        with suppress(OSError):
            sock.shutdown(socket.SHUT_RDWR)


class Client:
    """A blocking client with one keep-alive connection. Use it from a thread."""

    def __init__(self, port: int, host: str = "app.localhost") -> None:
        self._host = host
        self._sock = socket.create_connection(("127.0.0.1", port), CLIENT_SECONDS)
        self._file = self._sock.makefile("rb")

    def send(self, path: str = "/") -> None:
        head = f"GET {path} HTTP/1.1\r\nHost: {self._host}\r\n\r\n"
        self._sock.sendall(head.encode())

    def answer(self) -> str:
        status = self._file.readline().split()
        length = 0
        while True:
            line = self._file.readline()
            if not line:
                raise ConnectionError("the connection was closed without an answer")
            if line == b"\r\n":
                break
            name, _, value = line.partition(b":")
            if name.lower() == b"content-length":
                length = int(value)
        body = self._file.read(length).decode()
        if status[1] != b"200":
            raise AssertionError(f"{status}: {body}")
        return body

    def get(self, path: str = "/") -> str:
        self.send(path)
        return self.answer()

    def close(self) -> None:
        self._file.close()
        self._sock.close()


def get(port: int, path: str = "/") -> str:
    """Make one request on a new connection."""
    client = Client(port)
    try:
        return client.get(path)
    finally:
        client.close()


async def wait(seconds: float) -> None:
    """Sleep without blocking the reactor."""
    done: Deferred[None] = Deferred()
    reactor.callLater(seconds, done.callback, None)
    await done


async def until(true: Callable[[], Any], seconds: float = PATIENCE_SECONDS) -> None:
    """Wait until ``true()`` holds; fail after ``seconds``."""
    clock = MonotonicClock(reactor)
    deadline = clock.seconds() + seconds
    while not true():
        if clock.seconds() > deadline:
            raise AssertionError("it did not become true")
        await wait(0.02)


def in_thread(function: Callable[..., Any], *args: Any) -> Deferred[Any]:
    """Call a blocking function without blocking the reactor."""
    return deferToThread(function, *args)


SERVER = """
const http = require('http');
http.createServer((request, response) => {
  const answer = JSON.stringify({ instance: process.env.NODE_APP_INSTANCE, pid: process.pid });
  const slow = /slow=(\\d+)/.exec(request.url);
  const send = () => response.setHeader('Content-Length', answer.length).end(answer);
  if (slow) setTimeout(send, +slow[1]); else send();
}).listen(process.env.PORT, () => console.log('listening on', process.env.PORT));
"""


class MonitorTestCase(unittest.TestCase):
    """Runs real workers in a directory that any user can enter."""

    timeout = 240
    runtime: NodeRuntime | None = None

    def setUp(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="ood-", dir="/tmp"))
        self.home.chmod(0o755)
        self.addCleanup(shutil.rmtree, self.home, True)
        self.cwd = self.home / "app"
        self.cwd.mkdir()
        self.clock = MonotonicClock(reactor)
        self.logs = Logs(self.home / "logs", self.clock, deferToThread)
        self.context = make_context(self.clock, self.home / "run", self.logs, self.runtime)
        # The kernel's OOM count is machine-wide, and another test runs out of memory.
        self.context.oom = KernelOomCounter(self.home / "nowhere")
        self.monitor = make_monitor(self.context)
        self.edge = Edge(self.monitor, "app")
        self.monitor.set_proxy(self.edge)
        self.monitor.startService()
        self.app = App(
            cwd=str(self.cwd), port=free_port(), script="server.js", running=True, kill_timeout=5000
        )
        self.write("server.js", SERVER)

    async def _tear_down(self) -> None:
        roots = {worker.pid for app in self.monitor.apps.values() for worker in app.workers}
        await self.monitor.stopService()
        await self.logs.stopService()
        self.edge.close()
        left = processes.family(processes.read_table(), roots)
        self.assertEqual(left, [], "processes are left behind")

    def tearDown(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._tear_down())

    def write(self, name: str, text: str, mode: int = 0o644) -> Path:
        path = self.cwd / name
        path.write_text(text)
        path.chmod(mode)
        return path

    def converge(self, **changes: Any) -> None:
        """Change the app's settings and converge the monitor."""
        self.app = msgspec.structs.replace(self.app, **changes)
        settings = Settings(http_port=self.edge.port)
        self.monitor.converge(Document(settings=settings, apps={"app": self.app}))

    @property
    def node_app(self) -> NodeApp:
        return self.monitor.apps["app"]

    async def run_app(self, **changes: Any) -> None:
        """Change the app's settings and wait until the app has settled."""
        self.converge(**changes)
        await self.node_app.settled()

    def texts(self) -> str:
        """Return the app's log."""
        return "\n".join(self.logs.last("app", 200))

    def pids(self) -> list[int]:
        """Return the root pids of the online workers."""
        workers = self.node_app.status().workers
        return [worker.pid for worker in workers if worker.pid and worker.state == "online"]


def alive(pid: int) -> bool:
    """Return whether a process is running. A zombie is not."""
    try:
        text = Path(f"/proc/{pid}/stat").read_text()
    except OSError:
        return False
    return text[text.rindex(")") + 2] not in "ZX"
