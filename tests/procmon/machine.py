"""An in-memory machine: fake processes, descriptors that are read on demand, and a Clock.

Workers use Node's cluster channel, and the test plays Node on the child's end.
"""

from __future__ import annotations

import json
import random
import socket
import tempfile
from pathlib import Path
from shutil import rmtree
from typing import Any

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.error import ProcessDone, ProcessTerminated
from twisted.internet.task import Clock
from twisted.python.failure import Failure
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, Document
from ood.procmon.app import NodeApp
from ood.procmon.endpoints.hosts import HostsByApp
from ood.system.command import NodeRuntime
from ood.system.machine import FreeResources as Room
from ood.system.oomkiller import OomKiller
from tests.support.descriptors import all_closed
from tests.support.monitor import make_context
from tests.support.proxy_pool import ProxyPool
from tests.support.readable import readable

FIRST_PID = 1 << 23
"""Above Linux's highest process id, so that a fake pid never refers to a real process."""


class Node:
    """A fake Node process, scripted by the test."""

    def __init__(
        self, protocol: Any, pid: int, env: dict[str, str], channel: socket.socket
    ) -> None:
        self.protocol = protocol
        self.pid = pid
        self.env = env
        self.channel = channel
        self.seq = 0
        self.heard: list[dict[str, Any]] = []
        self.got: list[int] = []

    def say(self, message: Any) -> None:
        self.channel.sendall(json.dumps(message).encode() + b"\n")

    def act(self, act: str, **more: Any) -> None:
        self.seq += 1
        self.say({"cmd": "NODE_CLUSTER", "act": act, "seq": self.seq, **more})

    def report(self, *lines: str) -> None:
        """Report the use of files, as ``files.cjs`` does."""
        with Path(self.env["OOD_FILES"]).open("a") as file:
            file.writelines(f"{line}\n" for line in lines)

    def listen(self) -> None:
        self.report("listens")
        server = {"address": None, "port": 3000, "addressType": 6, "index": 0}
        self.act("queryServer", data=None, **server)
        self.act("listening", **server)

    def hear(self) -> list[dict[str, Any]]:
        """Read all pending messages; return the connection hand-offs among them."""
        while readable([self.channel]):
            data, descriptors, _, _ = socket.recv_fds(self.channel, 65536, 16)
            if not data:
                break
            self.got += descriptors
            self.heard += [json.loads(line) for line in data.splitlines()]
        messages = [one.get("msg", {}) for one in self.heard if isinstance(one, dict)]
        return [one for one in messages if one.get("act") == "newconn"]

    def exit(self, code: int | None = 0, signal: int | None = None) -> None:
        """Report the process's exit, as the reactor would."""
        self.channel.close()
        ended = ProcessTerminated(code, signal) if code or signal else ProcessDone(0)
        self.protocol.processExited(Failure(ended))
        self.protocol.processEnded(Failure(ended))


class Machine:
    """A fake reactor."""

    def __init__(self) -> None:
        self.readers: set[Any] = set()
        self.writers: set[Any] = set()
        self.nodes: list[Node] = []
        self.pipes: dict[int, Any] = {}
        self.addReader = self.readers.add
        self.removeReader = self.readers.discard
        self.addWriter = self.writers.add
        self.removeWriter = self.writers.discard

    def spawnProcess(self, protocol: Any, *args: Any, **options: Any) -> Any:
        ipc = options["childFDs"].get(3)  # one-off commands have no channel
        channel = socket.socket() if ipc is None else socket.socket(fileno=socket.dup(ipc))
        node = Node(protocol, FIRST_PID + len(self.nodes), options["env"], channel)
        self.nodes.append(node)
        self.pid = node.pid
        protocol.makeConnection(self)
        return self

    def loseConnection(self) -> None:
        """Do nothing: a fake process has no pipes to close."""

    def pump(self) -> None:
        """Flush pending writes, then read all readable descriptors."""
        for writer in list(self.writers):
            writer.doWrite()
        for _ in range(20):
            all_closed()
            ready = readable(self.readers)
            if not ready:
                return
            for reader in ready:
                if reader in self.readers:
                    reader.doRead()


class Remarks:
    """An in-memory app log."""

    def __init__(self) -> None:
        self.texts: list[str] = []

    def lines(self, app: str, instance: int, stream: str, texts: list[str]) -> None:
        self.texts += texts

    def notice(self, app: str, text: str) -> None:
        self.texts.append(text)

    def last(self, app: str, lines: int) -> tuple[str, ...]:
        return tuple(self.texts[-lines:])


class MachineTestCase(SynchronousTestCase):
    """An in-memory machine with an app directory."""

    def setUp(self) -> None:
        self.home = Path(tempfile.mkdtemp(prefix="ood-app-"))
        self.addCleanup(rmtree, self.home)
        # Outside the app directory, which some tests watch.
        run = Path(tempfile.mkdtemp(prefix="ood-run-"))
        self.addCleanup(rmtree, run)
        (self.home / "server.js").write_text("")
        self.clock = Clock()
        self.machine = Machine()
        self.room = Room(cores=2, free_bytes=8 << 30)
        self.logs = Remarks()
        machine: Any = self.machine
        self.context = make_context(
            reactor=machine,
            clock=self.clock,
            logs=self.logs,
            runtime=NodeRuntime("/bin/true"),
            memory=OomKiller(self.clock, available=lambda: 1 << 40),
            run=run,
            preload_path="/guard.cjs",
            inherited={},
            rng=random.Random(7),
            machine=lambda: self.room,
        )


class ContainerTestCase(MachineTestCase):
    """One app on an in-memory machine."""

    def setUp(self) -> None:
        super().setUp()
        self.app = App(
            cwd=str(self.home),
            port=3000,
            script="server.js",
            handoff="cluster",
            running=True,
            verify=False,  # a fake process serves no pages
        )
        document = Document(apps={"app": self.app})
        self.dependencies: list[str] = []  # those not online yet
        hosts = HostsByApp(document).of("app")
        self.node_app = NodeApp(
            self.context, "app", self.app, hosts, dependencies=self.dependencies.copy
        )
        self.container = self.node_app
        self.edge: ProxyPool | None = None
        self.woken: list[str] = []
        self.addCleanup(self.end)

    def end(self) -> None:
        """Stop the app and check that nothing leaked."""
        self.converge(running=False)
        for node in self.machine.nodes:
            if node.channel.fileno() >= 0:
                node.exit()
        for _ in range(10):
            self.clock.advance(1)
        self.assertTrue(self.container.gone)
        if self.edge is not None:
            self.edge.close()
        self.assertEqual(self.clock.getDelayedCalls(), [])
        self.assertEqual(self.machine.readers, set())
        self.assertEqual(len(self.context.background), 0)

    def converge(self, **changes: Any) -> None:
        self.app = msgspec.structs.replace(self.app, **changes)
        document = Document(apps={"app": self.app})
        self.node_app.converge(document, HostsByApp(document).of("app"))

    def start(self, count: int = 1) -> list[Node]:
        """Start the app and make all its workers listen."""
        self.converge(instances=count)
        nodes = self.machine.nodes[-count:]
        for node in nodes:
            node.listen()
        self.machine.pump()
        return nodes

    def available(self) -> Deferred[None]:
        """Return the Deferred that a request arriving at an edge now would wait on."""
        if self.edge is None:
            machine: Any = self.machine
            pool = self.container.pool
            wake = self.woken.append
            self.edge = ProxyPool(machine, self.clock, lambda _: pool, "app", wake=wake)
            self.context.proxy = self.edge
            self.edge.workers_changed("app")
        return self.edge.backends("app").when_available()

    def states(self) -> list[str]:
        slots = self.container.slots
        return [slot.worker.state if slot.worker else slot.state for slot in slots.values()]
