"""Probation ends early only for a worker that can no longer fail by waiting."""

from __future__ import annotations

import json
import os
from typing import Any, NamedTuple

from twisted.internet import reactor
from twisted.internet.protocol import DatagramProtocol, Factory, Protocol
from twisted.internet.task import LoopingCall

from ood.errors import WorkerError
from ood.procmon.rolling import restart
from tests.integration.processes.workers import WorkersTestCase, run
from tests.procmon.support import PATIENCE_SECONDS, get, in_thread, node_runtimes
from tests.support.ports import free_port

PROBATION_SECONDS = 20.0
"""Long enough that no load on the machine decides a test."""
FAILURE_SECONDS = 0.6

APP = """
const [fs, net, LATER] = [require('fs'), require('net'), %(later)d];
const fail = () => process.exit(1);
const talk = (text) => {
  const socket = net.connect(%(port)d, '127.0.0.1').on('close', fail).resume();
  socket.write(text, 'latin1');
};
const server = require('http').createServer((request, response) => response.end(String(%(page)s)));
server.listen(process.env.PORT, () => { %(code)s });
"""
PG_LOGIN, PG_QUERY = "\0\0\0\x09\0\x03\0\0\0", "Q\0\0\0\x06;\0"
PG_READY, PG_NOTICE = "Z\0\0\0\x05I", "N\0\0\0\x05\0"
REDIS_PING = "*1\r\n$4\r\nPING\r\n"
HTTP_HEAD = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n"
GET = "require('http').get('http://127.0.0.1:PEER', (r) => r.resume().on('error', fail))"


class Case(NamedTuple):
    """What an app does once it listens, and what the server that it connects to replies."""

    code: str
    reply: str = ""


def talk(request: str, reply: str) -> Case:
    return Case(f"talk({json.dumps(request)})", reply)


FAILING = {
    "timer": Case("setTimeout(fail, LATER)"),
    "unreferenced timer": Case("setTimeout(fail, LATER).unref()"),
    "interval": Case("let n = 0; setInterval(() => ++n > 3 && fail(), LATER / 4)"),
    "promise timer": Case("require('timers/promises').setTimeout(LATER).then(fail)"),
    "abort signal": Case("(global.signal = AbortSignal.timeout(LATER)).onabort = fail"),
    "atomics": Case(
        "Atomics.waitAsync(new Int32Array(new SharedArrayBuffer(4)), 0, 0, LATER).value.then(fail)"
    ),
    "refused after retries": Case(
        "let n = 0; (function again() { net.connect('/nowhere').on('error',"
        " () => (++n > 3 ? fail() : setTimeout(again, LATER / 4))); })()"
    ),
    "no greeting": talk("", ""),
    "unknown protocol": talk("hello", "hello"),
    "query after a notice": talk(PG_LOGIN + PG_QUERY, PG_READY + PG_NOTICE),
    "open transaction": talk(PG_LOGIN + PG_QUERY, PG_READY + PG_READY.replace("I", "T")),
    "session timeout": talk(PG_LOGIN + "Q\0\0\0\x19idle_session_timeout\0", 2 * PG_READY),
    "second of two commands": talk(2 * REDIS_PING, "+PONG\r\n"),
    "half a response": Case(GET, HTTP_HEAD + "o"),
    "dns": Case(
        "const dns = new (require('dns').Resolver)({ timeout: LATER, tries: 1 });"
        "dns.setServers(['127.0.0.1:PEER']); dns.resolve4('a.test', fail)"
    ),
    "file": Case("fs.open('fifo', fail)"),
    "hash": Case("require('crypto').pbkdf2('a', 'b', 1e6, 64, 'sha512', fail)"),
    "child": Case("require('child_process').exec(`sleep ${LATER / 1000}`, fail)"),
    "thread": Case(
        "new (require('worker_threads').Worker)(`setTimeout(() => {}, ${LATER})`, { eval: true })"
        ".on('exit', fail)"
    ),
}
HEALTHY = {
    "nothing": Case(""),
    "finished work": Case("fs.promises.readFile(__filename).then(() => setTimeout(() => {}, 50))"),
    "distant timer": Case("setInterval(fail, 3600e3)"),
    "postgres": talk(PG_LOGIN + PG_QUERY, PG_READY + PG_NOTICE + PG_READY),
    "redis": talk(2 * REDIS_PING, "+PONG\r\n*2\r\n$3\r\n\r\n*\r\n$-1\r\n"),
}


class Peer(Protocol):
    """Replies once, and hangs up later if the app is to fail."""

    factory: Any
    transport: Any

    def connectionMade(self) -> None:
        self.transport.write(self.factory.reply.encode("latin-1"))
        self._closing = self.factory.clock.callLater(
            self.factory.seconds, self.transport.loseConnection
        )

    def connectionLost(self, reason: object = None) -> None:
        if self._closing.active():
            self._closing.cancel()


class ProbationTests(WorkersTestCase):
    if not node_runtimes():
        skip = "there is no node"

    def setUp(self) -> None:
        super().setUp()
        self.patch(restart, "FIRST_PROBATION_SECONDS", PROBATION_SECONDS)
        self.patch(restart, "PROBATION_SECONDS_MAX", PROBATION_SECONDS)
        self.peer: Any = Factory.forProtocol(Peer)
        self.peer.clock, self.port = self.clock, free_port()
        listening = reactor.listenTCP(self.port, self.peer, interface="127.0.0.1")
        self.addCleanup(listening.stopListening)

    async def update(self, case: Case, *, hangs_up: bool = False, page: str = "0") -> float:
        """Restart the app with new code; return the share of the probation that this took."""
        self.peer.reply, self.peer.seconds = case.reply, FAILURE_SECONDS if hangs_up else 3600
        code = case.code.replace("PEER", str(self.port))
        values = {"later": 1000 * FAILURE_SECONDS, "port": self.port, "code": code, "page": page}
        self.write("server.js", APP % values)
        began = self.clock.seconds()
        await self.node_app.rolling_restart()
        return (self.clock.seconds() - began) / PROBATION_SECONDS

    async def is_refused(self, case: Case) -> bool:
        """Whether the old worker stays, and never gave way."""
        before = self.pids()
        try:
            await self.update(case, hangs_up=True)
        except WorkerError:
            return self.pids() == before
        return False

    @run
    async def test_app_that_fails_after_it_listens_gets_no_visitor(self) -> None:
        silent = reactor.listenUDP(self.port, DatagramProtocol(), interface="127.0.0.1")
        self.addCleanup(silent.stopListening)
        fifo = self.cwd / "fifo"
        os.mkfifo(fifo)

        def open_fifo() -> None:
            os.close(os.open(fifo, os.O_RDWR))

        opening = LoopingCall(open_fifo)
        opening.start(2 * FAILURE_SECONDS)
        self.addCleanup(opening.stop)
        await self.run_app(overlap=True)
        for name, case in FAILING.items():
            self.assertTrue(await self.is_refused(case), name)

    @run
    async def test_app_with_nothing_left_to_do_is_not_kept_waiting(self) -> None:
        await self.run_app(overlap=True)
        for name, case in HEALTHY.items():
            self.assertLess(await self.update(case), 1, name)
        self.converge(overlap=False)
        self.assertLess(await self.update(Case("")), 1, "a single-instance app")

    @run
    async def test_start_script_settles_unless_it_runs_something_else(self) -> None:
        def start_with(command: str) -> None:
            self.write("package.json", json.dumps({"scripts": {"start": command}}))

        start_with("node server.js")
        await self.run_app(overlap=True, interpreter="npm", script="start")
        self.assertLess(await self.update(Case("")), 1)
        start_with("node server.js & sleep 2; exit 1")
        self.assertTrue(await self.is_refused(Case("")))
        self.write("early.js", "setTimeout(() => process.exit(1), 1500)")
        start_with('NODE_OPTIONS="--require ./early.js $NODE_OPTIONS" node server.js')
        self.assertTrue(await self.is_refused(Case("")))

    @run
    async def test_raised_min_uptime_is_waited_for(self) -> None:
        self.patch(restart, "PROBATION_SECONDS_MAX", 2.0)
        await self.run_app(overlap=True, min_uptime=2000)
        await self.update(Case(""))
        [worker] = self.node_app.workers
        self.assertGreaterEqual(self.clock.seconds(), worker.answered + 2)

    @run
    async def test_nothing_of_the_watch_is_left(self) -> None:
        await self.run_app(overlap=True)
        left = (
            "[process.env.OOD_PROBATION, process.dlopen.name,"
            " Object.hasOwn(net.Socket.prototype, 'write'), net.Socket.prototype.connect.name]"
        )
        await self.update(Case(""), page=left)
        self.assertEqual(await in_thread(get, self.edge.port), ",dlopen,false,")

    @run
    async def test_others_start_beside_the_probation_but_after_the_migration(self) -> None:
        """The interval keeps the first worker on probation until the second one has started."""
        await self.run_app(instances=2)
        code = """
        if (process.env.NODE_APP_INSTANCE === '1') {
          fs.writeFileSync('second', String(fs.existsSync('migrated')));
        } else {
          setTimeout(() => fs.writeFileSync('migrated', ''), LATER);
          const waiting = setInterval(() => fs.existsSync('second') && clearInterval(waiting), 100);
        }"""
        self.assertLess(await self.update(Case(code)), 1)
        self.assertEqual((self.cwd / "second").read_text(), "true")

    @run
    async def test_others_get_no_visitor_if_the_first_then_fails(self) -> None:
        await self.run_app(instances=2)
        code = """
        if (process.env.NODE_APP_INSTANCE === '1') fs.writeFileSync('second', '');
        else setInterval(() => fs.existsSync('second') && setTimeout(fail, LATER), 100);"""
        self.assertTrue(await self.is_refused(Case(code)))
        self.assertEqual(self.node_app.rolling.pending, [])
        self.assertTrue(
            await self.node_app.changes.until(
                lambda: len(self.node_app.workers) == 2, self.clock.seconds() + PATIENCE_SECONDS
            )
        )

    @run
    async def test_later_worker_is_watched_as_long_as_a_first_that_has_settled(self) -> None:
        await self.run_app(instances=2)
        code = "if (process.env.NODE_APP_INSTANCE === '1') setTimeout(fail, 4 * LATER)"
        with self.assertRaises(WorkerError):
            await self.update(Case(code))

    @run
    async def test_worker_that_dies_of_its_head_start_is_tried_again_alone(self) -> None:
        await self.run_app(instances=2)
        code = """
        if (process.env.NODE_APP_INSTANCE === '0') {
          const waiting = setInterval(() => fs.existsSync('tried') && clearInterval(waiting), 100);
        } else if (!fs.existsSync('tried')) {
          fs.writeFileSync('tried', '');
          fail();
        }"""
        await self.update(Case(code))
        self.assertIn("continuing with one worker at a time", self.texts())


class NewestNodeTests(ProbationTests):
    """The preload module reads internals of Node's timers and sockets."""

    if len(node_runtimes()) < 2:
        skip = "OOD_TEST_NODES names no other Node"
    else:
        runtime = node_runtimes()[-1]
