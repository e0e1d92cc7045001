"""Death reports of real workers that die in various ways."""

from __future__ import annotations

import json
import os
import signal
import socket
import sys
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from ood.errors import WorkerError
from ood.model.death import DeathReport
from ood.procmon.crashes.history import CrashHistory
from ood.system.machine import KernelOomCounter
from tests.integration.processes.workers import WorkersTestCase, run
from tests.procmon.support import Client, in_thread, node_runtimes, until
from tests.support.cgroup import memory_limit
from tests.support.ports import free_port

MEMORY_BYTES = 200 << 20
"""Enough for Node itself, and too little for an app that grows."""

CRASHING = """
const http = require('http');
console.log('begins');
const kept = [];
http.createServer((request, response) => {
  const path = request.url.split('?')[0];
  if (path === '/throw') null.length;
  if (path === '/exit') process.exit(3);
  if (path === '/own') fail();
  if (path === '/reject') Promise.reject(new Error('password wrong'));
  if (path === '/heap') for (;;) kept.push(new Array(1000).fill({}));
  if (path === '/grow') for (;;) kept.push(Buffer.alloc(1 << 20, 1));
  if (path === '/abort') process.abort();
  if (path === '/end') process.kill(process.pid, 'SIGTERM');
  if (path === '/') response.setHeader('Content-Length', 2).end('ok');
}).listen(process.env.PORT);
function fail() {
  process.once('uncaughtException', (error) => { console.error('!', error); process.exit(1); });
  throw new RangeError('of my own');
}
"""


class WhyTestCase(WorkersTestCase):
    """An app that dies on request."""

    def setUp(self) -> None:
        super().setUp()
        self.clients: list[Client] = []
        self.write("server.js", CRASHING)

    def tearDown(self) -> Any:
        for client in self.clients:
            client.close()
        return super().tearDown()

    def send(self, path: str) -> Client:
        """Send a request without waiting for its response."""
        client = Client(self.edge.port)
        self.clients.append(client)
        client.send(path)
        return client

    def deaths(self) -> tuple[DeathReport, ...]:
        return self.node_app.deaths().deaths

    async def died(self, count: int = 1) -> DeathReport:
        """Wait for ``count`` deaths and a new online worker; return the latest death."""
        await until(lambda: len(self.deaths()) == count)
        await until(lambda: self.node_app.status().workers[0].state == "online")
        return self.deaths()[0]


class CrashTests(WhyTestCase):
    """Deaths in the middle of requests."""

    if not node_runtimes():
        skip = "there is no node"

    @run
    async def test_report_has_the_exception_and_the_open_requests(self) -> None:
        """The report has the exception, its location, and open requests without their queries."""
        await self.run_app(instances=1, release="r1")
        self.send("/waits/for?token=secret")
        await self.answers(1)
        self.send("/throw?password=secret")
        death = await self.died()
        self.assertEqual((death.cause, death.exit_code, death.release), ("exception", 1, "r1"))
        self.assertIn("TypeError: Cannot read propert", death.error)
        self.assertIn(f" at {self.cwd}/server.js:7:", death.error)
        paths = [f"{one.method} {one.path}" for one in death.requests]
        self.assertEqual(sorted(paths), ["GET /throw", "GET /waits/for"])
        self.assertIn("begins", death.log)
        self.assertTrue(any("TypeError" in line for line in death.log))
        self.assertGreater(death.uptime_ms, 0)
        self.assertEqual(list((self.home / "run").glob("app.*/last-*")), [])

    @run
    async def test_rejections_exits_and_signals_are_distinguished(self) -> None:
        """Rejections, errors that the app handles, plain exits and signals are distinguished."""
        await self.run_app()
        seen = []
        for number, path in enumerate(("/reject", "/own", "/exit", "/end"), 1):
            self.send(path)
            death = await self.died(number)
            seen.append((death.cause, death.error.split(" at ")[0]))
            self.assertEqual([one.path for one in death.requests][:1], [path][: path != "/end"])
        self.assertEqual(
            seen,
            [
                ("exception", "Error: password wrong"),
                ("exception", "RangeError: of my own"),
                ("exit", ""),
                ("killed", ""),
            ],
        )

    @run
    async def test_request_common_to_several_crashes_is_pointed_out(self) -> None:
        """A request that was in flight in several consecutive crashes is pointed out."""
        await self.run_app()
        for number in (1, 2, 3):
            self.send(f"/throw?attempt={number}")
            await self.died(number)
        pattern = self.node_app.deaths().pattern
        self.assertEqual(pattern, "GET /throw was in progress in the last 3 crashes")

    @run
    async def test_heap_exhaustion_is_recognised(self) -> None:
        """V8 heap exhaustion is recognised, and the advice mentions ``nodeArgs``."""
        await self.run_app(node_args=("--max-old-space-size=30",))
        self.send("/heap")
        death = await self.died()
        self.assertEqual((death.cause, death.signal), ("heap", "SIGABRT"))
        self.assertIn("nodeArgs", death.advice)

    @run
    async def test_oom_kill_is_reported_as_such(self) -> None:
        """A kill by the kernel's OOM killer is reported as such."""
        self.context.oom = KernelOomCounter()
        stack = ExitStack()
        self.addCleanup(stack.close)
        members = stack.enter_context(memory_limit(MEMORY_BYTES))
        await self.run_app()
        (worker,) = self.node_app.launcher.workers
        assert worker.pid is not None
        members.write_text(str(worker.pid))
        self.send("/grow")
        death = await self.died()
        self.assertEqual((death.cause, death.signal), ("oom-kill", "SIGKILL"))
        self.assertIn("the kernel killed it because memory was exhausted", death.explanation)
        self.assertIn("maxMemoryRestart", death.advice)

    @run
    async def test_requests_are_recorded_after_a_death_without_details(self) -> None:
        """After a death without details, requests are recorded, so the next report has them."""
        await self.run_app()
        self.send("/abort")
        first = await self.died(1)
        self.assertEqual((first.cause, first.requests), ("abort", ()))
        await self.answers(1)
        self.send("/abort?secret")
        second = await self.died(2)
        self.assertEqual([one.path for one in second.requests], ["/abort"])

    async def answers(self, count: int = 8) -> list[dict[str, Any]]:
        """Send requests that the app answers with "ok"."""
        client = Client(self.edge.port)
        try:
            return [{"body": await in_thread(client.get)} for _ in range(count)]
        finally:
            client.close()

    @run
    async def test_report_of_a_killed_worker_includes_its_slow_requests(self) -> None:
        await self.run_app()
        self.send("/takes/long?secret")
        (worker,) = self.node_app.launcher.workers
        await until(lambda: worker.joined()[0].stats.slow)
        assert worker.pid is not None
        os.kill(worker.pid, signal.SIGKILL)
        death = await self.died()
        self.assertEqual((death.cause, death.signal), ("killed", "SIGKILL"))
        (request,) = death.requests
        self.assertEqual(request.path, "/takes/long")
        self.assertGreater(request.age_ms or 0, 1000)
        self.assertGreater(death.memory_bytes, 10 << 20)

    @run
    async def test_report_covers_the_node_process_under_npm(self) -> None:
        """The report has the error and requests of the Node process under npm."""
        self.write("package.json", json.dumps({"scripts": {"start": "node server.js"}}))
        await self.run_app(interpreter="npm", script=None)
        self.send("/throw")
        death = await self.died()
        self.assertIn("TypeError", death.error)
        self.assertEqual([one.path for one in death.requests], ["/throw"])


class StopTests(WhyTestCase):
    """Deaths of workers that are being stopped."""

    if not node_runtimes():
        skip = "there is no node"

    async def stopped(self, handler: str) -> None:
        """Run and stop an app with this SIGTERM handler."""
        # Keep the event loop alive after the servers close, as a database connection would.
        kept = "setInterval(() => {}, 1000);"
        self.write("server.js", f"{CRASHING}{kept}process.on('SIGTERM', () => {{ {handler} }});")
        await self.run_app()
        self.converge(running=False)
        await self.node_app.settled()

    @run
    async def test_shutdown_handler_that_throws_counts_as_a_death(self) -> None:
        """A shutdown handler that throws counts as a death, since unsaved data is lost."""
        await self.stopped("throw new Error('disk full');")
        (death,) = self.deaths()
        self.assertEqual(death.reason, "exited with status 1 while it was being stopped")
        self.assertIn("Error: disk full at ", death.error)

    @run
    async def test_nonzero_exit_after_a_stop_request_is_not_a_death(self) -> None:
        """A non-zero exit after a stop request is not a death."""
        await self.stopped("process.exit(1);")
        self.assertEqual(self.deaths(), ())


class StartTests(WhyTestCase):
    """Deaths during startup."""

    if not node_runtimes():
        skip = "there is no node"

    async def fails(self, source: str, **changes: Any) -> DeathReport:
        """Start an app that fails; return its first death."""
        self.write("server.js", source)
        try:
            await self.run_app(**{"listen_timeout": 60_000, **changes})
        except WorkerError:
            return self.deaths()[-1]
        raise AssertionError("it started")

    @run
    async def test_missing_package_is_named(self) -> None:
        death = await self.fails("require('not-installed');")
        self.assertEqual(death.cause, "module-not-found")
        self.assertIn("missing: not-installed", death.explanation)
        self.assertIn("-- npm install not-installed && ood restart", death.advice)

    @run
    async def test_package_missing_from_an_es_module_is_named(self) -> None:
        self.write("server.mjs", "import 'not-installed';")
        death = await self.fails("", script="server.mjs")
        self.assertEqual(death.cause, "module-not-found")
        self.assertIn("missing: not-installed", death.explanation)

    @run
    async def test_taken_port_is_named(self) -> None:
        port = free_port()
        server = f"require('net').createServer().listen({port});"
        death = await self.fails(server + server)
        self.assertEqual(death.cause, "address-in-use")
        self.assertRegex(death.explanation, f"(::|0.0.0.0):{port}")

    @run
    async def test_syntax_error_is_recognised(self) -> None:
        death = await self.fails("const = 1;")
        self.assertEqual(death.cause, "syntax")
        self.assertIn("SyntaxError: Unexpected token", death.error)

    @run
    async def test_unknown_node_option_is_named(self) -> None:
        death = await self.fails("", node_args=("--no-such-thing",))
        self.assertEqual(death.cause, "bad-option")
        self.assertIn("--no-such-thing", death.explanation)

    @run
    async def test_app_that_never_listens_is_reported_as_silent(self) -> None:
        death = await self.fails("setInterval(() => {}, 1000);", listen_timeout=1500)
        self.assertEqual((death.cause, death.exit_code), ("silent", None))

    @run
    async def test_dependency_that_refuses_connections_is_named(self) -> None:
        with socket.socket() as sock:
            sock.bind(("127.0.0.1", 0))
            port = sock.getsockname()[1]
            death = await self.fails(f"require('net').connect({port}, '127.0.0.1');")
        self.assertEqual(death.cause, "refused")
        self.assertIn(f"127.0.0.1:{port}", death.explanation)

    @run
    async def test_exception_of_a_python_program_is_reported(self) -> None:
        self.write("server.py", "raise ValueError('no such table')")
        death = await self.fails("", script="server.py", interpreter=sys.executable)
        self.assertEqual(death.error, "ValueError: no such table")


class KeptTests(WhyTestCase):
    """Death reports outlive the service."""

    if not node_runtimes():
        skip = "there is no node"

    @property
    def file(self) -> Path:
        (path,) = (self.home / "run" / "deaths").iterdir()
        return path

    @run
    async def test_reports_are_reloaded_from_a_private_file(self) -> None:
        """Reports are reloaded from a private file, and a damaged file is ignored."""
        await self.run_app()
        self.send("/exit")
        before = await self.died()
        self.assertEqual(self.file.stat().st_mode & 0o777, 0o600)
        app = self.node_app
        app.crashes = CrashHistory(self.file)  # as a new service would
        self.assertEqual(self.deaths(), (before,))
        self.file.write_text("[{")
        app.crashes = CrashHistory(self.file)
        self.assertEqual(self.deaths(), ())
        self.send("/exit")
        await self.died()
        self.assertEqual(len(json.loads(self.file.read_text())), 1)

    @run
    async def test_deleting_the_app_removes_its_reports(self) -> None:
        from ood.model.document import Document

        await self.run_app()
        self.send("/exit")
        await self.died()
        self.monitor.converge(Document())
        await until(lambda: "app" not in self.monitor.apps)
        self.assertEqual(list((self.home / "run" / "deaths").iterdir()), [])
