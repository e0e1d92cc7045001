"""Real workers: how connections reach them, and what happens when they fail."""

from __future__ import annotations

import json
import os
import pwd
import socket
import subprocess
from pathlib import Path
from typing import Any

from ood.errors import UnavailableError, WorkerError
from tests.integration.processes.workers import WorkersTestCase, run
from tests.procmon.support import SERVER, Client, alive, get, in_thread, node_runtimes, until
from tests.support.ports import free_port


class HandOffTests(WorkersTestCase):
    """Connections reach workers through each kind of endpoint."""

    if not node_runtimes():
        skip = "there is no node"

    async def check(self, via: str, **changes: Any) -> None:
        await self.run_app(instances=2, **changes)
        said = await self.answers()
        self.assertEqual({one["instance"] for one in said}, {"0", "1"})
        workers = self.node_app.status().workers
        self.assertEqual([worker.via for worker in workers], [via, via])
        self.assertEqual(self.edge.backends.takes_sockets(), via == "guard")

    @run
    async def test_workers_join_and_get_requests_without_binding_port(self) -> None:
        """Both workers join and get requests, and neither binds PORT."""
        await self.check("guard")
        with socket.socket() as sock:
            self.assertNotEqual(sock.connect_ex(("127.0.0.1", self.app.port)), 0)

    @run
    async def test_workers_without_the_guard_use_the_cluster_channel(self) -> None:
        """Workers without the guard get connections over Node's cluster channel."""
        await self.check("cluster", handoff="cluster")

    @run
    async def test_worker_under_npm_joins_and_stops_with_its_tree(self) -> None:
        """A worker under ``npm start`` joins too, and its whole process tree stops with it."""
        self.write("package.json", json.dumps({"scripts": {"start": "node server.js"}}))
        await self.check("guard", interpreter="npm", script=None)
        pids = [one["pid"] for one in await self.answers()]
        await self.run_app(running=False)
        self.assertFalse([pid for pid in pids if alive(pid)])

    @run
    async def test_permission_model_falls_back_to_the_cluster_channel(self) -> None:
        """Under the permission model the guard can't work, so the cluster channel is used."""
        known = subprocess.run(["node", "--help"], capture_output=True, text=True, check=True)
        flag = "--permission" if " --permission" in known.stdout else "--experimental-permission"
        await self.check("cluster", node_args=(flag, "--allow-fs-read=*"))

    @run
    async def test_permission_in_guard(self) -> None:
        """If the guard reports that it can't work, the cluster channel is used instead."""
        self.write("break.cjs", "process.binding = () => { throw new Error('no bindings'); };")
        options = f"--require {self.cwd}/break.cjs"
        await self.check("cluster", env={"NODE_OPTIONS": options})
        self.assertIn("preload module doesn't work", self.texts())

    @run
    async def test_pipe_to_a_joined_worker_carries_requests(self) -> None:
        await self.run_app()
        upstream = self.node_app.connect()
        assert upstream is not None
        self.addCleanup(upstream.sock.close)
        self.assertTrue(upstream.pipe)
        self.assertTrue(upstream.worker.accepting)
        upstream.sock.setblocking(True)
        upstream.sock.settimeout(60)
        upstream.sock.sendall(b"GET / HTTP/1.1\r\nHost: app.localhost\r\n\r\n")
        answer = await in_thread(upstream.sock.recv, 65536)
        self.assertIn(b" 200 ", answer)
        await self.run_app(running=False)
        self.assertFalse(upstream.worker.accepting)

    @run
    async def test_own_cluster_is_one_worker_with_several_members(self) -> None:
        """An app that forks its own cluster is one worker with several members."""
        self.write(
            "forks.js",
            "const cluster = require('cluster');\n"
            "if (cluster.isPrimary) { cluster.fork(); cluster.fork(); }\n"
            "else { require('./server.js'); }",
        )
        await self.run_app(script="forks.js")
        await until(lambda: len(self.node_app.pool.sockets) == 2)
        pids = {one["pid"] for one in await self.answers()}
        self.assertEqual(len(pids), 2)
        await self.run_app(running=False)
        self.assertFalse([pid for pid in pids if alive(pid)])

    @run
    async def test_second_server_is_reached_on_its_own_port(self) -> None:
        """A second server is reached on its own port of the loopback address."""
        extra = free_port()
        self.write(
            "two.js",
            "const http = require('http');\n"
            "const own = (q, r) => r.setHeader('Content-Length', 5).end('extra');\n"
            f"http.createServer(own).listen({extra});" + SERVER.replace("const http", "var h2"),
        )
        await self.run_app(script="two.js")
        await until(lambda: self.node_app.extra_ports.ports)
        self.assertEqual(await in_thread(get, extra), "extra")
        self.assertIn("instance", await in_thread(get, self.edge.port))

    @run
    async def test_free_port_that_an_app_picks_for_itself_answers_at_once(self) -> None:
        picking = (
            "const http = require('http'), pick = (then) => { const probe = http.createServer();"
            "probe.listen(0, () => { const { port } = probe.address(); probe.close();"
            "then(port) }) };"
        )
        self.write(
            "render.js",
            f"{picking} pick((port) => http.createServer((q, r) => r.end(q.socket.localAddress))"
            ".listen(port, '0.0.0.0', () => process.send(port)));",
        )
        self.write(
            "front.js",
            f"{picking} require('child_process').fork('render.js').on('message', (port) =>"
            " http.get({ host: '127.0.0.1', port }, (answer) => answer.once('data', (page) =>"
            " pick((own) => http.createServer((q, r) => r.end(page)).listen(own)))));",
        )
        await self.run_app(script="front.js", listen_timeout=5000)
        self.assertEqual(await in_thread(get, self.edge.port), "127.0.0.1")
        site = self.node_app.port_history.known.hard_coded
        self.assertEqual(self.node_app.extra_ports.ports, {site})

    @run
    async def test_http_clients_wait_for_the_http_server_among_others(self) -> None:
        """HTTP clients wait for the HTTP server; ``openPorts`` exposes the app's other server."""
        port = free_port()
        self.write(
            "mail.js",
            f"const hello = (socket) => socket.end('220 mail');\n"
            f"require('net').createServer(hello).listen({port}, () => setTimeout(() => {{\n"
            f"{SERVER}\n}}, 500));",
        )
        await self.run_app(script="mail.js")
        self.assertIn("instance", await in_thread(get, self.edge.port))
        (advice,) = self.node_app.status().advice
        self.assertEqual((advice.key, advice.value), ("openPorts", str(port)))

        def said(address: str) -> bytes:
            with socket.create_connection((address, port), timeout=60) as mail:
                return mail.recv(100)

        self.assertEqual(await in_thread(said, "127.0.0.1"), b"220 mail")
        with self.assertRaises(ConnectionRefusedError):
            await in_thread(said, "127.0.0.2")
        await self.run_app(script="mail.js", open_ports=(port,))
        self.assertEqual(await in_thread(said, "127.0.0.2"), b"220 mail")
        self.assertEqual(self.node_app.status().advice, ())

    @run
    async def test_other_program_is_reached_on_a_port_of_its_own(self) -> None:
        self.write(
            "serve",
            "#!/usr/bin/env python3\n"
            "import http.server, os\n"
            "http.server.HTTPServer(('127.0.0.1', int(os.environ['PORT'])),"
            " http.server.SimpleHTTPRequestHandler).serve_forever()\n",
            0o755,
        )
        await self.run_app(script="serve", interpreter="none", instances=2)
        self.assertFalse(self.edge.backends.takes_sockets())
        upstream = self.node_app.connect()
        assert upstream is not None
        self.addCleanup(upstream.sock.close)
        self.assertFalse(upstream.pipe)
        upstream.sock.settimeout(60)
        upstream.sock.sendall(b"GET /serve HTTP/1.0\r\n\r\n")
        self.assertIn(b"200", await in_thread(upstream.sock.recv, 100))

    @run
    async def test_only_the_intended_variables_arrive(self) -> None:
        """PORT, NODE_ENV, NODE_APP_INSTANCE and the app's own variables arrive; others don't."""
        os.environ["OOD_TEST_SECRET"] = "1"
        self.addCleanup(os.environ.pop, "OOD_TEST_SECRET")
        self.write("server.js", "console.log(JSON.stringify(process.env));" + SERVER)
        await self.run_app(env={"COLOR": "blue"})
        env = json.loads((await self.logs.tail("app", 10, "out"))[0].text)
        self.assertEqual(env["PORT"], str(self.app.port))
        self.assertEqual((env["NODE_ENV"], env["NODE_APP_INSTANCE"]), ("production", "0"))
        self.assertEqual(env["COLOR"], "blue")
        self.assertNotIn("OOD_TEST_SECRET", env)

    @run
    async def test_symlinked_directory_is_resolved_again_at_each_start(self) -> None:
        for name in ("one", "two"):
            (self.cwd / name).mkdir()
            self.write(f"{name}/server.js", f"console.log('release {name}');" + SERVER)
        link = self.home / "current"
        link.symlink_to(self.cwd / "one")
        await self.run_app(cwd=str(link))
        link.unlink()
        link.symlink_to(self.cwd / "two")
        await self.node_app.restart()
        self.assertIn("release two", self.texts())


class EveryNodeTests(WorkersTestCase):
    """Endpoints on every available Node."""

    if not node_runtimes():
        skip = "there is no node"

    @run
    async def test_handoff_and_rolling_restart_work_on_each_node(self) -> None:
        """The guard, the cluster channel and a rolling restart work on each Node."""
        for runtime in node_runtimes():
            self.context.runtime = runtime
            for handoff, via in (("auto", "guard"), ("cluster", "cluster")):
                await self.run_app(running=True, handoff=handoff)
                self.assertEqual(self.node_app.status().workers[0].via, via, runtime.node())
                await self.answers(2)
                await self.node_app.restart()
                await self.answers(2)
                await self.run_app(running=False)


class StartTests(WorkersTestCase):
    """Starts that fail say why."""

    if not node_runtimes():
        skip = "there is no node"

    async def failure(self, **changes: Any) -> WorkerError:
        try:
            await self.run_app(**changes)
        except WorkerError as error:
            return error
        raise AssertionError("it started")

    @run
    async def test_syntax_error_fails_the_start_at_once(self) -> None:
        """A syntax error fails the start at once, with the exit status and the log lines."""
        self.write("server.js", "const a = ;\n")
        error = await self.failure()
        self.assertIn("exited with status 1", str(error))
        self.assertIn("SyntaxError", "\n".join(error.log))
        unavailable = self.edge.backends.when_available()
        self.converge(running=False)
        await self.assertFailure(unavailable, UnavailableError)

    @run
    async def test_app_that_never_listens_fails_after_the_timeout(self) -> None:
        self.write("server.js", "setInterval(() => {}, 1000);")
        error = await self.failure(listen_timeout=400)
        self.assertIn("did not listen", str(error))

    @run
    async def test_listening_is_not_enough_with_wait_ready(self) -> None:
        """With waitReady, listening alone is not enough."""
        error = await self.failure(listen_timeout=5000, wait_ready=True)
        self.assertIn("did not report that it is ready", str(error))

    @run
    async def test_ready_message_works_directly_and_under_npm(self) -> None:
        """process.send('ready') works from a direct child and from one under npm."""
        self.write("server.js", SERVER + "setTimeout(() => process.send('ready'), 100);")
        self.write("package.json", json.dumps({"scripts": {"start": "node server.js"}}))
        await self.run_app(wait_ready=True)
        await self.run_app(running=False)
        await self.run_app(running=True, interpreter="npm", script=None)

    @run
    async def test_missing_script_is_named_in_the_error(self) -> None:
        error = await self.failure(script="nothing.js")
        self.assertIn("nothing.js", str(error))
        self.assertIn("No such file", str(error))

    @run
    async def test_restart_of_a_broken_app_fails_and_old_workers_keep_serving(self) -> None:
        """A restart with a broken app fails with the reason; the old workers keep serving."""
        await self.run_app(instances=2)
        before = self.pids()
        self.write("server.js", "throw new Error('broken release');")
        try:
            await self.node_app.restart()
        except WorkerError as error:
            self.assertIn("broken release", "\n".join(error.log))
        else:
            self.fail("the restart went well")
        self.assertEqual(self.pids(), before)
        self.assertEqual({one["pid"] for one in await self.answers()}, set(before))

    @run
    async def test_roll_keeps_connections(self) -> None:
        """A restart moves idle keep-alive connections to the new workers without closing any."""
        patient = "createServer({ keepAliveTimeout: 600_000 }, "  # Node closes them after 5 s
        self.write("server.js", SERVER.replace("createServer(", patient))
        await self.run_app(instances=2)
        clients = [await in_thread(Client, self.edge.port) for _ in range(10)]
        before = {json.loads(await in_thread(client.get))["pid"] for client in clients}
        await self.node_app.restart()
        after = {json.loads(await in_thread(client.get))["pid"] for client in clients}
        self.assertFalse(before & after)
        self.assertGreaterEqual(self.edge.adopted, 10)
        for client in clients:
            client.close()

    @run
    async def test_roll_finishes_requests(self) -> None:
        """A request in flight when its worker is replaced still gets its response."""
        await self.run_app()
        client = await in_thread(Client, self.edge.port)
        await in_thread(client.get)
        slow = in_thread(client.get, "/?slow=700")
        await self.node_app.restart()
        self.assertIn("pid", await slow)
        client.close()

    @run
    async def test_scaling_down_stops_the_newest_workers(self) -> None:
        """Scaling down stops the newest workers and leaves the others running."""
        await self.run_app(instances=3)
        before = self.pids()
        await self.run_app(instances=1)
        self.assertEqual(self.pids(), before[:1])
        await until(lambda: len(self.node_app.status().workers) == 1)
        self.assertEqual([pid for pid in before if alive(pid)], before[:1])


class UserTests(WorkersTestCase):
    """Workers that run as another user."""

    if not node_runtimes():
        skip = "there is no node"
    elif os.getuid() != 0:
        skip = "only root can run workers as another user"

    @staticmethod
    def somebody() -> pwd.struct_passwd:
        """Return a user with supplementary groups if there is one, else nobody."""
        others = [entry for entry in pwd.getpwall() if entry.pw_uid not in (0, 65534)]
        several = (one for one in others if len(os.getgrouplist(one.pw_name, one.pw_gid)) > 1)
        return next(several, pwd.getpwnam("nobody"))

    @run
    async def test_worker_has_only_the_ids_and_groups_of_its_user(self) -> None:
        """The worker has the user's ids and only that user's groups, and can still join."""
        user = self.somebody()
        await self.run_app(user=user.pw_name)
        (pid,) = self.pids()
        status = Path(f"/proc/{pid}/status").read_text()
        fields = dict(line.split(":", 1) for line in status.splitlines())
        self.assertEqual(fields["Uid"].split(), [str(user.pw_uid)] * 4)
        self.assertEqual(fields["Gid"].split(), [str(user.pw_gid)] * 4)
        groups = {int(number) for number in fields["Groups"].split()}
        self.assertEqual(groups, set(os.getgrouplist(user.pw_name, user.pw_gid)))
        await self.answers(2)

    @run
    async def test_directory_of_another(self) -> None:
        """A directory that the user can't enter is named before anything is started."""
        self.cwd.chmod(0o700)
        try:
            await self.run_app(user="nobody")
        except WorkerError as error:
            self.assertIn(f"can't enter {self.cwd}", str(error))
        else:
            self.fail("it started")

    @run
    async def test_sockets_belong_to_user(self) -> None:
        """Only the app's user can reach its sockets."""
        await self.run_app(user="nobody")
        (directory,) = (self.home / "run").glob("app.*")
        status = directory.stat()
        self.assertEqual((status.st_uid, status.st_mode & 0o777), (65534, 0o700))


class WebSocketTests(WorkersTestCase):
    """Long-lived connections, which can't be drained."""

    if not node_runtimes():
        skip = "there is no node"

    UPGRADE = (
        b"GET / HTTP/1.1\r\nHost: app.localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
    )

    async def connect(self) -> socket.socket:
        """Start an app that upgrades connections; return an upgraded connection."""
        self.write(
            "server.js",
            "const http = require('http');\n"
            "const server = http.createServer((q, r) => r.end('x'));\n"
            "server.on('upgrade', (q, s) => { s.on('data', (d) => s.write(d));\n"
            "  s.write('HTTP/1.1 101 Go\\r\\nUpgrade: websocket\\r\\nConnection: Upgrade\\r\\n"
            "\\r\\n'); });\n"
            "server.listen(process.env.PORT);",
        )
        await self.run_app(kill_timeout=4000)
        sock = socket.create_connection(("127.0.0.1", self.edge.port), 60)
        self.addCleanup(sock.close)
        sock.sendall(self.UPGRADE)
        self.assertIn(b"101", await in_thread(sock.recv, 1000))
        return sock

    @run
    async def test_websocket_stays_with_its_old_worker_in_a_restart(self) -> None:
        """In a restart, a WebSocket stays with its old worker until killTimeout."""
        sock = await self.connect()
        done = self.node_app.restart()
        await until(lambda: "draining" in {one.state for one in self.node_app.status().workers})
        sock.sendall(b"echo")
        self.assertEqual(await in_thread(sock.recv, 1000), b"echo")
        await done
        self.assertEqual(await in_thread(self.until_end, sock), b"\x88\x02\x03\xf4")

    @run
    async def test_stop_closes_a_websocket_without_waiting(self) -> None:
        """A stop closes a WebSocket without waiting, since no worker will take over."""
        sock = await self.connect()
        self.converge(kill_timeout=60_000)
        await self.run_app(running=False)
        self.assertEqual(await in_thread(self.until_end, sock), b"\x88\x02\x03\xf4")

    @staticmethod
    def until_end(sock: socket.socket) -> bytes:
        data = b""
        while piece := sock.recv(1000):
            data += piece
        return data
