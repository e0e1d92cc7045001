"""An npm script whose server binds the PORT that the administrator has set."""

from __future__ import annotations

import json

from twisted.internet.defer import Deferred

from tests.procmon.support import SERVER, MonitorTestCase, until
from tests.support.ports import free_port


class ScriptPortTests(MonitorTestCase):
    def test_script_has_its_own_port_only_while_its_server_binds_one(self) -> Deferred[None]:
        async def scene() -> None:
            self.write("server.js", SERVER)
            python = "python3 -m http.server -b 127.0.0.1 $PORT"
            scripts = {"python": python, "node": "node server.js"}
            self.write("package.json", json.dumps({"scripts": scripts}))
            env = {"PORT": str(free_port())}
            for script, mode in (("python", "port"), ("node", "guard")):
                await self.run_app(running=True, interpreter="npm", script=script, env=env)
                online = (worker for worker in self.node_app.workers if worker.state == "online")
                self.assertEqual({worker.mode for worker in online}, {mode})
                self.converge(running=False)
                await until(lambda: not self.node_app.workers)

        return Deferred.fromCoroutine(scene())
