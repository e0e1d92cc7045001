"""Each site runs on the Node version that it requests, under the real service."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.nodewheel import only_wheels, real_wheel
from tests.support.ood import RunningOod

SERVER = """
const below = require('child_process').execSync('node --version').toString().trim();
const built = require('fs').existsSync('built') ? require('fs').readFileSync('built', 'utf8') : '';
require('http').createServer((request, response) =>
  response.end(JSON.stringify([process.version, below, built]))).listen(process.env.PORT);
"""
OWN_START = "node server.js; true"
"""A start script that only npm can run."""


class NodeVersionTests(SynchronousTestCase):
    """A machine with the oldest Node of the tests, and a package index with the newest."""

    if len(nodes()) < 2:
        skip = "there is one Node only"

    def setUp(self) -> None:
        machine, *others = nodes().values()
        self.service = RunningOod(machine)
        self.addCleanup(self.service.close)
        self.index = self.service.directory / "index"
        self.index.mkdir()
        self.service.environment.update(only_wheels(self.index))
        self.machine = self.version(machine)
        self.newest = self.version(others[-1])
        self.major = self.newest.partition(".")[0]
        real_wheel(self.index, self.newest, Path(others[-1]))
        self.service.start()

    @staticmethod
    def version(node: str) -> str:
        done = subprocess.run([node, "--version"], capture_output=True, text=True, check=True)
        return done.stdout.strip().removeprefix("v")

    def site(self, name: str, **package: object) -> Path:
        directory = self.service.directory / name
        directory.mkdir()
        (directory / "server.js").write_text(SERVER)
        (directory / "package.json").write_text(json.dumps(package))
        return directory

    def runs(self, name: str) -> list[str]:
        """Return the Node versions of an app, its child process, and its build."""
        answer = get(self.service.http_port, f"{name}.localhost")
        self.assertEqual(answer.status, 200)
        versions: list[str] = json.loads(answer.body)
        return [version.removeprefix("v") for version in versions]

    def test_each_its_own(self) -> None:
        """The worker, its children and the build all use the Node that the site requests."""
        engines = {"node": f"^{self.major}"}
        build = "node -p process.version | tr -d '\\n' > built"
        scripts = {"start": OWN_START, "build": build}
        new = self.site("new", engines=engines, scripts=scripts)
        user = ("--user", "nobody") if os.geteuid() == 0 else ()
        added = self.service.json("init", "new", "--cwd", str(new), *user)
        self.assertEqual(added["nodeChoice"]["version"], self.newest)
        self.service.ood("start", "new")
        self.assertEqual(self.runs("new"), [self.newest, self.newest, ""])
        self.service.ood("deploy", "new", "--build")
        self.assertEqual(self.runs("new"), [self.newest] * 3)

        self.service.add("old", self.site("old"))
        self.assertEqual(self.runs("old"), [self.machine, self.machine, ""])
        self.service.ood("config", "-a", "old", "-s", "node", self.major)
        self.assertEqual(self.runs("old")[0], self.machine)
        self.service.ood("restart", "old")
        self.assertEqual(self.runs("old")[0], self.newest)
        apps = {one["version"]: one["apps"] for one in self.service.json("node")["versions"]}
        self.assertEqual(apps, {"system": [], self.newest: ["new", "old"]})

        self.service.ood("delete", "new", "--purge")
        self.service.ood("config", "-a", "old", "-s", "node", "system")
        self.service.ood("restart", "old")
        self.assertEqual(self.runs("old")[0], self.machine)
        self.service.ood("node", "--update")  # removes unused versions
        self.assertEqual(os.listdir(self.service.home / "nodes"), [])

    def test_site_in_a_subdirectory_gets_its_requested_node_at_once(self) -> None:
        """A site in a subdirectory of its source gets its requested Node in the first release."""
        (self.service.directory / "sources").mkdir()
        build = "node -p process.version | tr -d '\\n' > built"
        scripts = {"start": OWN_START, "build": build}
        self.site("sources/web", engines={"node": f"^{self.major}"}, scripts=scripts)
        self.addCleanup(self.service.run, "delete", "web", "--purge")
        self.service.ood("init", "web", str(self.service.directory / "sources"))
        self.service.ood("start", "web")
        self.assertEqual(self.runs("web"), [self.newest] * 3)
