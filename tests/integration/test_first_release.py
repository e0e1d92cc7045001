"""A site that has run in its own directory gets its first release, while visitors write."""

from __future__ import annotations

import os

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.test_releases import HOST, Load
from tests.support.http import get
from tests.support.ood import RunningOod

SERVER = """
const fs = require('fs');
require('http').createServer((request, response) => {
  const count = Number(fs.readFileSync('data/count', 'utf8')) + 1;
  fs.writeFileSync('data/count', String(count));
  response.end(JSON.stringify({text: String(count)}));
}).listen(process.env.PORT);
"""


class FirstReleaseTests(SynchronousTestCase):
    def count(self) -> int:
        return int(get(self.service.http_port, HOST, "/").json()["text"])

    def test_rewritten_file_loses_nothing_even_after_a_failed_attempt(self) -> None:
        service = self.service = RunningOod()
        self.addCleanup(service.close)
        service.start()
        site, broken = service.directory / "site", service.directory / "broken"
        for directory, script in ((site, SERVER), (broken, "throw new Error('broken');")):
            (directory / "data").mkdir(parents=True)
            (directory / "server.js").write_text(script)
        (site / "data/count").write_text("0")
        service.add(HOST, site)
        service.ood("config", "-a", HOST, "-s", "shared", "data")
        self.assertEqual(service.run("deploy", HOST, os.fspath(broken)).returncode, 1)
        self.assertEqual(service.json("status", HOST)["release"], "")
        before = self.count()
        with Load(service.http_port) as load:
            service.ood("deploy", HOST)
        self.assertEqual(load.failures, [])
        self.assertEqual(self.count(), before + load.answers + 1)
        in_release = service.home / "apps" / HOST / "data/data/count"
        self.assertEqual(self.count(), int(in_release.read_text()))
        self.assertLess(int((site / "data/count").read_text()), int(in_release.read_text()))
        self.assertIn("stays in its data directory", service.ood("rollback", HOST, "cwd"))
