"""Deployed, sandboxed apps do what they would do if they were run by hand."""

import json
import os

from twisted.trial.unittest import SynchronousTestCase

from tests import FOR_REGISTRY
from tests.runner.retries import retried
from tests.support.apps import nodes, require_registry
from tests.support.http import get
from tests.support.ood import RunningOod
from tests.support.ports import free_port
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

SERVER = "require('http').createServer((_, out) => out.end(process.env.OOD_APP)).listen(%s);"


class AsByHandTests(SynchronousTestCase):
    if os.geteuid() != 0:
        skip = "the sandbox needs root"

    def test_app_and_its_clone_share_a_hard_coded_port_but_never_meet(self):
        service, port = shared_service(self), free_port()
        app, clone = "fixed.example", "fixed-clone.example"
        source = service.directory / "fixed"
        write_sources(source, {"package.json": "{}", "server.js": SERVER % port})
        service.ood("init", app, str(source))
        service.ood("start", app)
        self.assertRegex(service.ood("plan", app, "--current"), rf"port\W+{port}")
        service.ood("clone", app, clone)

        def reached_by(name):
            command = ("curl", "-s", "--noproxy", "*", f"localhost:{port}")
            return service.run("run", name, "--", *command).stdout

        self.assertEqual([reached_by(app), reached_by(clone)], [app, clone])
        service.ood("stop", clone)
        self.assertEqual(reached_by(clone), "")
        service.ood("config", "-a", app, "-s", "port", str(port))
        self.assertEqual(get(port, app).body.decode(), app)

    @retried("npm's registry can fail")
    def test_pnpm_runs_a_script_without_reinstalling(self):
        require_registry()
        service = RunningOod(nodes()[max(nodes())], environment=FOR_REGISTRY)
        self.addCleanup(service.close)
        service.start()
        manifest = {
            "packageManager": "pnpm@11.20.0",
            "scripts": {"job": "node -p \"require('ms')(60000)\""},
            "dependencies": {"ms": "2.1.3"},
        }
        source = service.directory / "source"
        write_sources(source, {"package.json": json.dumps(manifest), "server.js": SERVER % 3000})
        service.ood("init", "pnpm.example", str(source))
        self.assertIn("1m\n", service.ood("run", "pnpm.example", "--", "pnpm", "run", "job"))
