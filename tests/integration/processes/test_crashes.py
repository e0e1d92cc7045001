"""Real workers that crash, are killed, or refuse to stop."""

from __future__ import annotations

import json
import os
import signal
import socket
from typing import Any

from twisted.internet.defer import Deferred, gatherResults

from ood.errors import WorkerError
from ood.procmon.workers.worker import Worker
from ood.system import processes
from tests.integration.processes.workers import WorkersTestCase, run
from tests.procmon.support import SERVER, Client, alive, in_thread, node_runtimes, until


class DeathTests(WorkersTestCase):
    """The effects of a worker's death."""

    if not node_runtimes():
        skip = "there is no node"

    @run
    async def test_kill_under_load(self) -> None:
        """Killing one worker fails no request on the other worker's connections."""
        await self.run_app(instances=2)
        await self._until_two_answer()
        clients = [await in_thread(Client, self.edge.port) for _ in range(8)]
        pids = [json.loads(await in_thread(client.get))["pid"] for client in clients]
        victim = pids[0]
        others = [client for client, pid in zip(clients, pids, strict=True) if pid != victim]
        self.assertTrue(others)
        load = gatherResults([in_thread(self._ask, client, 200) for client in others])
        os.kill(victim, signal.SIGKILL)
        self.assertEqual(await load, [200] * len(others))
        await until(lambda: self.node_app.status().state == "online")
        self.assertIn("SIGKILL", self.texts())
        self.assertNotIn(victim, await self._until_two_answer())
        for client in clients:
            client.close()

    async def _until_two_answer(self) -> set[int]:
        """Wait until the proxy knows both workers, and return their pids."""
        while len(pids := {one["pid"] for one in await self.answers()}) < 2:
            pass
        return pids

    @staticmethod
    def _ask(client: Client, times: int) -> int:
        for _ in range(times):
            client.get()
        return times

    @run
    async def test_unacknowledged_connections_go_to_the_other_worker(self) -> None:
        """Connections that a stopped worker never acknowledged go to the other worker."""
        await self.run_app(instances=2)
        await until(lambda: len(self.edge.unacknowledged) == 2)
        first, second = self.pids()
        os.kill(first, signal.SIGSTOP)
        os.kill(second, signal.SIGSTOP)
        clients = [await in_thread(Client, self.edge.port) for _ in range(40)]
        for client in clients:
            client.send()
        await until(lambda: sum(self.edge.unacknowledged) == 40)
        self.assertGreater(min(self.edge.unacknowledged), 10)
        os.kill(second, signal.SIGCONT)
        os.kill(first, signal.SIGKILL)
        texts = await gatherResults([in_thread(client.answer) for client in clients])
        self.assertEqual(len(texts), 40)
        self.assertNotIn(str(first), {str(json.loads(text)["pid"]) for text in texts})
        for client in clients:
            client.close()

    @run
    async def test_only_worker_stopped(self) -> None:
        """If the only worker is killed, its unacknowledged connections go to its replacement."""
        await self.run_app()
        await until(lambda: self.edge.unacknowledged)
        (pid,) = self.pids()
        os.kill(pid, signal.SIGSTOP)
        clients = [await in_thread(Client, self.edge.port) for _ in range(5)]
        for client in clients:
            client.send()
        await until(lambda: self.edge.unacknowledged == [5])
        os.kill(pid, signal.SIGKILL)
        texts = await gatherResults([in_thread(client.answer) for client in clients])
        self.assertEqual(len(texts), 5)
        self.assertEqual(self.edge.refusals, 5)
        for client in clients:
            client.close()

    @run
    async def test_child_in_its_own_session_is_stopped_with_its_worker(self) -> None:
        self.write(
            "server.js",
            "const child = require('child_process').spawn('sleep', ['600'], {detached: true});\n"
            "console.log('child', child.pid);" + SERVER,
        )
        await self.run_app()
        line = next(line for line in self.texts().splitlines() if line.startswith("child"))
        pid = int(line.split()[1])
        self.assertTrue(alive(pid))
        await self.run_app(running=False)
        self.assertFalse(alive(pid))

    @run
    async def test_children_of_the_killed(self) -> None:
        """A killed worker's child is terminated even if it never joined."""
        self.write(
            "server.js",
            "const child = require('child_process').spawn('sleep', ['600']);\n"
            "console.log('child', child.pid);" + SERVER,
        )
        await self.run_app()
        line = next(line for line in self.texts().splitlines() if line.startswith("child"))
        os.kill(self.pids()[0], signal.SIGKILL)
        await until(lambda: not alive(int(line.split()[1])))

    @run
    async def test_killing_only_npm_also_ends_its_child(self) -> None:
        """Killing only npm also ends its child, and a new worker takes over."""
        self.write("package.json", json.dumps({"scripts": {"start": "node server.js"}}))
        await self.run_app(interpreter="npm", script=None)
        (launcher,) = self.pids()
        (said,) = await self.answers(1)
        os.kill(launcher, signal.SIGKILL)
        await until(lambda: not alive(said["pid"]))
        await until(lambda: self.pids() not in ([], [launcher]))
        self.assertNotEqual((await self.answers(1))[0]["pid"], said["pid"])

    @run
    async def test_ignores_stop_signal(self) -> None:
        """A worker that ignores SIGTERM is killed after killTimeout."""
        self.write("server.js", "process.on('SIGTERM', () => {});" + SERVER)
        await self.run_app(kill_timeout=600)
        pids = self.pids()
        await self.run_app(running=False)
        self.assertFalse([pid for pid in pids if alive(pid)])

    @run
    async def test_protocol_violation_affects_only_its_own_worker(self) -> None:
        """A process that breaks the join protocol affects only its own worker."""
        self.write(
            "server.js",
            "const net = require('net');\n"
            "if (process.env.NODE_APP_INSTANCE === '1') setTimeout(() => {\n"
            "  const socket = net.connect(process.env.OOD_JOIN);\n"
            "  const hello = {ood: 'hello', v: 1, token: process.env.OOD_TOKEN, pid: 1};\n"
            '  socket.write(JSON.stringify(hello) + \'\\n\' + \'{"ood":"ack","n":99}\\n\');\n'
            "}, 200);" + SERVER,
        )
        await self.run_app(instances=2)
        first = self.pids()[0]
        await until(lambda: "broke the join protocol" in self.texts())
        self.assertEqual((await self.answers(1))[0]["pid"], first)

    @run
    async def test_foreign_process_cannot_join_even_with_a_valid_token(self) -> None:
        """A process outside the worker's tree can't join, even with a valid token."""
        await self.run_app()
        container = self.node_app
        (worker,) = container.launcher.workers
        with socket.socket(socket.AF_UNIX) as sock:
            sock.connect(processes.environment(worker.pid)["OOD_JOIN"])
            sock.sendall(b'{"ood":"hello","v":1,"token":"%s","pid":1}\n' % worker.token.encode())
            sock.settimeout(60)
            self.assertEqual(await in_thread(sock.recv, 10), b"")
        self.assertIn("it isn't a process of worker 0", self.texts())


class KillTests(WorkersTestCase):
    """SIGKILL at awkward moments leaves nothing of the worker behind and nothing waiting."""

    if not node_runtimes():
        skip = "there is no node"

    def setUp(self) -> None:
        super().setUp()
        self.clients: list[Client] = []

    def tearDown(self) -> Any:
        for client in self.clients:
            client.close()
        return super().tearDown()

    def occupy(self) -> Client:
        """Start a request that outlasts the test."""
        client = Client(self.edge.port)
        self.clients.append(client)
        client.send("/?slow=60000")
        return client

    def worker(self) -> Worker:
        """Return the only serving worker."""
        worker = self.node_app.slots[0].worker
        assert worker is not None and worker.pid is not None
        return worker

    async def draining(self) -> tuple[Worker, Deferred[None]]:
        """Restart the app during a request; return the draining worker and the restart."""
        self.occupy()
        old = self.worker()
        await until(lambda: old.joined()[0].stats.in_flight == 1)
        restarted = self.node_app.restart()
        await until(lambda: old.state == "draining")
        return old, restarted

    async def check_gone(self, old: Worker) -> None:
        """Assert that the worker is completely gone and the app no longer waits for it."""
        container = self.node_app
        await until(lambda: old not in container.launcher.leaving)
        assert old.pid is not None
        self.assertEqual(processes.family(processes.read_table(), {old.pid}), [])
        self.assertEqual((old.state, old.endpoints.all), ("stopped", []))
        self.assertFalse(container.rolling and container.rolling.pending)
        await until(lambda: not container.restarting)
        ours = [member.backend.instance for member in container.pool.all]
        self.assertEqual(ours, [0])
        names = {path.name for path in (self.home / "run").glob("app.*/*")}
        watched = {f"last-{member.pid}" for member in container.joined()}
        watched.add(self.worker().files.path.name)
        self.assertEqual(names - watched, {"back.sock", "join.sock"})
        self.assertNotEqual((await self.answers(1))[0]["pid"], old.pid)

    @run
    async def test_in_a_drain(self) -> None:
        """A worker killed while draining is reported as a death, with its open requests."""
        await self.run_app(kill_timeout=30_000)
        old, restarted = await self.draining()
        await until(lambda: old.joined()[0].stats.slow)
        assert old.pid is not None
        os.kill(old.pid, signal.SIGKILL)
        await restarted
        await self.check_gone(old)
        (death,) = self.node_app.deaths().deaths
        self.assertEqual(death.reason, "was killed by SIGKILL while it was being stopped")
        self.assertEqual((death.cause, death.pid), ("killed", old.pid))
        self.assertEqual([one.path for one in death.requests], ["/"])
        self.assertIn(death.reason, self.texts())

    @run
    async def test_launcher_in_a_drain(self) -> None:
        """If npm is killed while draining, its child is terminated too."""
        self.write("package.json", json.dumps({"scripts": {"start": "node server.js"}}))
        await self.run_app(interpreter="npm", script=None, kill_timeout=3000)
        old, restarted = await self.draining()
        (child,) = [member.pid for member in old.joined()]
        assert old.pid is not None
        os.kill(old.pid, signal.SIGKILL)
        await restarted
        await self.check_gone(old)
        self.assertFalse(alive(child))

    @run
    async def test_processes_that_ignore_sigterm_are_killed_after_the_timeout(self) -> None:
        """A worker and child that ignore SIGTERM are killed after killTimeout, mid-request."""
        self.write(
            "server.js",
            "process.on('SIGTERM', () => {});\n"
            "const command = \"trap '' TERM; while :; do sleep 1; done\";\n"
            "require('child_process').spawn('sh', ['-c', command], {detached: true});" + SERVER,
        )
        await self.run_app(kill_timeout=1000)
        old, restarted = await self.draining()
        await restarted
        await self.check_gone(old)
        self.assertEqual(self.node_app.deaths().deaths, ())
        self.assertIn("did not exit within killTimeout (1 s) after SIGTERM", self.texts())

    @run
    async def test_the_new_one(self) -> None:
        """If the new worker is killed, the restart fails and the old worker keeps serving."""
        await self.run_app()
        old = self.worker()
        self.write("server.js", f"setTimeout(() => {{ {SERVER} }}, 5000);")
        restarted = self.node_app.restart()
        (replacement,) = self.node_app.rolling.pending
        fresh = replacement.worker
        assert fresh is not None and fresh.pid is not None
        os.kill(fresh.pid, signal.SIGKILL)
        try:
            await restarted
        except WorkerError as error:
            self.assertIn("was killed by SIGKILL", str(error))
        else:
            self.fail("it was restarted")
        await until(lambda: fresh not in self.node_app.launcher.workers)
        self.assertEqual(self.node_app.rolling.pending, [])
        self.assertEqual((await self.answers(1))[0]["pid"], old.pid)
        self.assertEqual(self.node_app.deaths().deaths[0].cause, "killed")

    @run
    async def test_in_a_stop(self) -> None:
        """If a worker is killed while the app is stopping, the stop completes at once."""
        await self.run_app(kill_timeout=30_000)
        self.occupy()
        old = self.worker()
        await until(lambda: old.joined()[0].stats.in_flight == 1)
        self.converge(running=False)
        stopped = self.node_app.settled()
        await until(lambda: old.state == "draining")
        assert old.pid is not None
        os.kill(old.pid, signal.SIGKILL)
        await stopped
        self.assertFalse(alive(old.pid))
        (death,) = self.node_app.deaths().deaths
        self.assertEqual(death.signal, "SIGKILL")
        self.assertEqual(list((self.home / "run").glob("app.*")), [])
