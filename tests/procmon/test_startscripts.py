"""Apps whose start script runs more than Node."""

from __future__ import annotations

import signal

from twisted.internet.defer import Deferred

from ood.errors import ConflictError, WorkerError
from tests.procmon.support import SERVER, MonitorTestCase, get, in_thread, until
from tests.support.ports import free_port

LAUNCHER = "#!/bin/sh\nnode server.js\nexit $?\n"
"""A shell that remains the app's parent, and that most signals would kill."""


LISTENER = "import socket\nwith socket.create_server(('127.0.0.1', {})) as it:\n    it.accept()\n"


class StartScriptTests(MonitorTestCase):
    def test_signal_goes_to_the_app_and_only_if_it_has_a_handler(self) -> Deferred[None]:
        """The signal goes to the app, not its shell, and isn't sent if the app has no handler."""

        async def scene() -> None:
            with self.assertRaisesRegex(ConflictError, "not running"):
                self.converge(running=False)
                await self.node_app.send_signal(signal.SIGUSR2)
            self.write("server.js", f"process.on('SIGUSR2', () => console.log('again')); {SERVER}")
            self.write("start.sh", LAUNCHER, 0o755)
            await self.run_app(running=True, interpreter="none", script="start.sh")
            pids = self.pids()
            await self.node_app.send_signal(signal.SIGUSR2)
            await until(lambda: "again" in self.texts())
            with self.assertRaisesRegex(ConflictError, "no handler for SIGHUP"):
                await self.node_app.send_signal(signal.SIGHUP)
            self.assertEqual(self.pids(), pids)

        return Deferred.fromCoroutine(scene())

    def test_server_on_port_gets_the_visitors_and_the_other_keeps_its_own(self) -> Deferred[None]:
        async def scene() -> None:
            other = free_port()
            server = "require('http').createServer((_, r) => r.end('%s')).listen(%s)"
            self.write("api.js", server % ("api", "process.env.PORT"))
            self.write("web.js", server % ("web", other))
            self.write("package.json", '{"scripts": {"start": "node web.js & node api.js"}}')
            await self.run_app(running=True, interpreter="npm", script="start")
            await until(lambda: self.node_app.extra_ports.ports == {other})
            found = {await in_thread(get, self.edge.port) for _ in range(5)}
            self.assertEqual((found, await in_thread(get, other)), ({"api"}, "web"))

        return Deferred.fromCoroutine(scene())

    def test_error_names_the_port_of_a_program_that_ignores_port(self) -> Deferred[None]:
        """If a program ignores PORT, the error says which port it listens on."""

        async def scene() -> None:
            other = free_port()
            self.write("serve.py", LISTENER.format(other))
            values = {"interpreter": "python3", "script": "serve.py", "listen_timeout": 3000}
            with self.assertRaisesRegex(WorkerError, f"did not listen .*; it listens on {other}"):
                await self.run_app(running=True, **values)

        return Deferred.fromCoroutine(scene())
