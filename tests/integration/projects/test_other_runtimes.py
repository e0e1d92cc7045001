"""Servers that bind PORT themselves start from an npm script, and restart without losses."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from tests import FOR_REGISTRY
from tests.integration.projects.test_projects import BUILD_SECONDS
from tests.support.apps import require_registry
from tests.support.http import get
from tests.support.ood import RunningOod
from tests.support.ports import free_port
from tests.support.sharedservice import SHORT_WAITS
from tests.support.sources import write_sources

APP = "runtime.example"
BUN = "Bun.serve({ port: %s, fetch: () => new Response('ok') })"
FRAMEWORKS = {
    "hono": "import { Hono } from 'hono'; export default new Hono().all('/', (c) => c.text('ok'))",
    "elysia": "import { Elysia } from 'elysia'; new Elysia().all('/', 'ok').listen(Bun.env.PORT)",
    "express": "require('express')().all('/', (_, r) => r.send('ok')).listen(process.env.PORT)",
}


class OtherRuntimeTests(SynchronousTestCase):
    def setUp(self) -> None:
        require_registry()
        self.service = RunningOod(environment={**SHORT_WAITS, **FOR_REGISTRY})
        self.addCleanup(self.service.close)
        self.service.start()
        self.source = self.service.directory / "source"

    def start(self, files: dict[str, Any], *options: str) -> None:
        write_sources(self.source, files)
        made = self.service.run("init", APP, str(self.source), *options, seconds=BUILD_SECONDS)
        self.assertEqual(made.returncode, 0, made.stdout + made.stderr)
        self.service.ood("start", APP)

    def assert_serves_during(self, *command: str) -> None:
        with ThreadPoolExecutor() as pool:
            running = pool.submit(self.service.ood, *command)
            while not running.done():
                self.assertEqual(get(self.service.http_port, APP).body, b"ok")
            running.result()

    def test_bun_is_fetched_for_build_start_and_commands(self) -> None:
        scripts = {"build": "bun build index.ts --outdir out", "start": "bun run out/index.js"}
        self.start({"package.json": {"scripts": scripts}, "index.ts": BUN % "process.env.PORT"})
        self.assert_serves_during("restart", APP)
        self.assertIn("42", self.service.ood("run", APP, "--", "bun", "-p", "6 * 7"))
        self.service.ood("run", APP, "--", "bunx", "--version")

        port = free_port()
        write_sources(self.source, {"index.ts": BUN % port})
        self.service.ood("config", "-a", APP, "-s", "listenTimeout", "3s")
        failed = self.service.run("deploy", APP)
        self.assertIn(f"listens on {port}, not on the port in PORT", failed.stderr)

    def test_frameworks_on_bun(self) -> None:
        package = {
            "packageManager": "bun@1.5.0",
            "dependencies": dict.fromkeys(FRAMEWORKS, "latest"),
            "scripts": {"start": "bun run $FRAMEWORK.server.ts"},
        }
        files = {f"{name}.server.ts": code for name, code in FRAMEWORKS.items()}
        self.start({"package.json": package, **files}, "--env", "FRAMEWORK=express")
        for name in FRAMEWORKS:
            self.service.ood("config", "-a", APP, "-s", "env.FRAMEWORK", name)
            self.assert_serves_during("restart", APP)

    def test_python_is_replaced_by_node(self) -> None:
        scripts = {"start": "/usr/bin/python3 -m http.server $PORT"}
        self.start({"package.json": {"scripts": scripts}, "index.html": "ok"})
        self.assert_serves_during("restart", APP)

        server = "require('http').createServer((_, r) => r.end('ok')).listen(process.env.PORT)"
        package = {"scripts": {"start": "true; node server.js"}}
        write_sources(self.source, {"package.json": package, "server.js": server})
        self.assert_serves_during("deploy", APP)
