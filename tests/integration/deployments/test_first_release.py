"""A site that has run in its own directory gets its first release, while visitors write."""

from __future__ import annotations

import os
from concurrent.futures import ThreadPoolExecutor

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.deployments.test_releases import HOST, Load
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until

SERVER = """
const fs = require('fs');
require('http').createServer((request, response) => {
  if (request.headers['user-agent'] === 'ood') return response.end();
  const count = Number(fs.readFileSync('data/count', 'utf8')) + 1;
  fs.writeFileSync('data/count', String(count));
  response.end(JSON.stringify({text: String(count)}));
}).listen(process.env.PORT);
"""
BROKEN = """
const fs = require('fs');
fs.writeFileSync('GATE', '');
setInterval(() => fs.existsSync('GATE') || process.exit(1), 50);
"""
"""Fails once its file GATE is removed."""


class FirstReleaseTests(SynchronousTestCase):
    def count(self) -> int:
        return int(get(self.service.http_port, HOST, "/").json()["text"])

    def test_rewritten_file_loses_nothing_even_after_a_failed_attempt(self) -> None:
        service = self.service = RunningOod()
        self.addCleanup(service.close)
        service.start()
        site, broken = service.directory / "site", service.directory / "broken"
        gate = service.directory / "gate"
        for directory, script in ((site, SERVER), (broken, BROKEN.replace("GATE", str(gate)))):
            (directory / "data").mkdir(parents=True)
            (directory / "server.js").write_text(script)
        (site / "data/count").write_text("0")
        service.add(HOST, site)
        service.ood("config", "-a", HOST, "-s", "shared", "data")
        with ThreadPoolExecutor() as pool:
            failing = pool.submit(service.run, "deploy", HOST, os.fspath(broken))
            wait_until(gate.exists, "the release starts")
            service.ood("config", "-a", HOST, "-s", "domains", "meanwhile.example")
            wait_until(lambda: gate.unlink(missing_ok=True) or failing.done(), "it fails")
        self.assertEqual(failing.result().returncode, 1)
        self.assertIn("meanwhile.example", service.ood("config", "-a", HOST))
        self.assertEqual(service.json("status", HOST)["release"], "")
        before = self.count()
        with Load(service.http_port) as load:
            service.ood("deploy", HOST)
        self.assertEqual(load.failures, [])
        self.assertEqual(self.count(), before + load.answers + 1)
        in_release = service.home / "apps" / HOST / "data/data/count"
        self.assertEqual(self.count(), int(in_release.read_text()))
        self.assertLess(int((site / "data/count").read_text()), int(in_release.read_text()))
        before = self.count()
        with Load(service.http_port) as load:
            service.ood("rollback", HOST, "cwd")
        self.assertEqual(load.failures, [])
        self.assertEqual(self.count(), before + load.answers + 1)
