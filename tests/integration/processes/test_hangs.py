"""ood captures the stack and open requests of a hung worker before ending it."""

from __future__ import annotations

import os
import signal
from pathlib import Path
from typing import Any

from ood.model.death import DeathReport
from ood.procmon.crashes import stacks
from tests.integration.processes.test_why import WhyTestCase
from tests.integration.processes.workers import run
from tests.procmon.support import (
    PATIENCE_SECONDS,
    MonitorTestCase,
    alive,
    get,
    in_thread,
    node_runtimes,
    until,
)

HANGING = """
const http = require('http');
function burn(path) {
  if (path === '/regex') /^(a+)+$/.test('a'.repeat(60) + 'b');
  if (path === '/sync') require('child_process').execSync('sleep 60');
  if (path === '/loop') for (;;) ;
}
http.createServer(function handler(request, response) {
  const path = request.url.split('?')[0];
  if (path !== '/wait') setImmediate(() => { console.log('burns'); burn(path); });
  if (path === '/') response.setHeader('Content-Length', 2).end('ok');
}).listen(process.env.PORT);
"""


class HangTestCase(WhyTestCase):
    """An app that hangs on request."""

    def setUp(self) -> None:
        super().setUp()
        self.write("server.js", HANGING)

    async def hang(self, path: str, **changes: Any) -> DeathReport:
        """Make a worker hang and mark it as hung; return its death report."""
        await self.run_app(running=True, **changes)
        before = self.texts().count("burns")
        self.send("/wait?secret")
        (worker,) = self.node_app.launcher.workers
        await until(lambda: worker.joined()[0].stats.in_flight == 1)
        self.send(f"{path}?secret")
        await until(lambda: self.texts().count("burns") > before)
        (member,) = worker.joined()
        worker.hangs("hangs: no response")
        worker.hangs("hangs: no response")
        self.assertFalse(self.edge.backends.takes_sockets())
        death = await self.died()
        await until(lambda: not alive(member.pid))
        return death

    async def check(self, path: str, **changes: Any) -> None:
        self.patch(stacks, "TIMEOUT_SECONDS", PATIENCE_SECONDS)
        death = await self.hang(path, **changes)
        self.assertEqual((death.cause, death.reason), ("hang", "hangs: no response"))
        self.assertRegex(death.stack[0], rf"^burn \({self.cwd}/server.js:\d+:\d+\)$")
        self.assertTrue(any("Immediate" in call for call in death.stack), death.stack)
        self.assertEqual(sorted(one.path for one in death.requests), sorted((path, "/wait")))
        self.assertIn(f"it hangs in burn ({self.cwd}/server.js:", self.texts())


class HangTests(HangTestCase):
    """Processes that stay busy forever."""

    if not node_runtimes():
        skip = "there is no node"

    @run
    async def test_report_of_an_infinite_loop_has_stack_and_requests(self) -> None:
        """The report of an infinite loop has the stack and the open requests."""
        await self.check("/loop")

    @run
    async def test_stack_of_a_backtracking_regular_expression_is_captured(self) -> None:
        """The stack of a backtracking regular expression is captured, also under npm."""
        self.write("package.json", '{"scripts": {"start": "node server.js"}}')
        await self.check("/regex", interpreter="npm", script=None)

    @run
    async def test_cannot_be_asked(self) -> None:
        """A worker blocked in a system call yields no stack, but is still ended."""
        death = await self.hang("/sync")
        self.assertEqual((death.cause, death.stack), ("hang", ()))

    @run
    async def test_root_captures_the_stack_of_another_user(self) -> None:
        """As root, ood captures the stack of another user's worker."""
        if os.getuid() != 0:
            self.skipTest("only root can run workers as another user")
        await self.check("/loop", user="nobody")

    @run
    async def test_worker_stopped_by_sigstop_is_reported_as_such(self) -> None:
        await self.run_app()
        (pid,) = self.pids()
        os.kill(pid, signal.SIGSTOP)
        await until(lambda: "State:\tT" in Path(f"/proc/{pid}/status").read_text())
        self.node_app.launcher.workers[0].hangs("hangs: no response")
        death = await self.died()
        self.assertEqual(death.stack, ("(stopped by a signal such as SIGSTOP)",))

    @run
    async def test_app_with_its_own_sigusr1_handler_is_still_ended(self) -> None:
        """A hung app with its own SIGUSR1 handler yields no stack, but is still ended."""
        self.write("server.js", "process.on('SIGUSR1', () => {});" + HANGING)
        death = await self.hang("/loop")
        self.assertEqual((death.cause, death.stack), ("hang", ()))


class EveryNodeTests(HangTestCase):
    """Hangs on other versions of Node."""

    if len(node_runtimes()) < 2:
        skip = "OOD_TEST_NODES names no other node"

    @run
    async def test_stack_is_captured_on_every_node_version(self) -> None:
        for runtime in node_runtimes()[1:]:
            self.context.runtime = runtime
            await self.check("/loop")
            await self.run_app(running=False)
            self.node_app.crashes.forget()


class QuietTests(MonitorTestCase):
    """Other local processes can't attach to a worker's inspector."""

    if not node_runtimes():
        skip = "there is no node"

    @run
    async def test_inspector_reveals_its_url_only_on_stderr(self) -> None:
        """The inspector reveals its WebSocket URL only on stderr, not over HTTP."""
        await self.run_app()
        os.kill(self.pids()[0], signal.SIGUSR1)
        await until(lambda: "Debugger listening" in self.texts())
        line = next(one for one in self.texts().splitlines() if "Debugger listening" in one)
        port = int(line.split(":")[2].split("/")[0])
        self.assertNotEqual(port, 9229)
        try:
            answer = await in_thread(get, port, "/json/list")
        except (OSError, AssertionError, IndexError) as error:
            answer = str(error)
        self.assertNotIn("ws://", answer)
