"""A real site's code stays out of its reach through restarts, restores and changes of settings."""

from __future__ import annotations

import os
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.sharedservice import shared_service

HOST = f"sealed-{os.getpid()}.test"
SERVER = """
const fs = require('fs');
if (fs.existsSync('rewrites')) fs.appendFileSync('lib.js', '');
const book = fs.existsSync('holds') && fs.openSync('guestbook.html', 'a');
require('http').createServer((request, response) => {
  if (request.url !== '/') fs.appendFileSync('db.json', request.url);
  if (book && request.url !== '/') fs.writeSync(book, request.url);
  let writable = true;
  try { fs.appendFileSync('lib.js', ''); } catch { writable = false; }
  response.end(JSON.stringify({ writable, data: fs.readFileSync('db.json', 'utf8') }));
}).listen(process.env.PORT);
"""


class SealedReleaseTests(SynchronousTestCase):
    if not nodes() or os.geteuid() != 0:
        skip = "it needs node, and root"

    def setUp(self) -> None:
        self.service = shared_service(self)
        site = self.service.directory / "site"
        site.mkdir()
        for name, text in {"server.js": SERVER, "lib.js": "// a library", "db.json": ""}.items():
            (site / name).write_text(text)
        (site / "guestbook.html").touch()
        self.service.ood("init", HOST, str(site))
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        self.service.ood("start", HOST)

    def assert_site(self, path: str, data: str, *, writable: bool) -> None:
        answer = get(self.service.http_port, HOST, path).json()
        self.assertEqual(answer, {"writable": writable, "data": data})

    def release(self) -> Path:
        return max((self.service.home / "apps" / HOST / "releases").glob("*/"))

    def test_copy_shares_the_code_and_comes_back_as_the_setting_says(self) -> None:
        self.assert_site("/a", "/a", writable=False)
        self.service.ood("update", HOST, "--fresh")
        self.assert_site("/b", "/a/b", writable=False)
        (copied,) = (self.service.home / "copies" / HOST).glob("*/release/lib.js")
        self.assertTrue(copied.samefile(self.release() / "lib.js"))
        self.service.ood("config", "-a", HOST, "-s", "confine", "false")
        self.service.ood("rollback", HOST, "--data", "--yes")
        self.assert_site("/c", "/a/c", writable=True)
        self.assertEqual(copied.owner(), "root")

    def test_site_that_cannot_run_sealed_keeps_its_files(self) -> None:
        self.service.ood("config", "-a", HOST, "-s", "confine", "false")
        self.service.ood("restart", HOST)
        self.assert_site("/a", "/a", writable=True)
        (self.release() / "rewrites").touch()
        self.service.ood("config", "-a", HOST, "-s", "confine", "true")
        self.assertNotEqual(self.service.run("restart", HOST).returncode, 0)
        self.assert_site("/b", "/a/b", writable=True)
        (self.release() / "rewrites").unlink()
        self.service.ood("restart", HOST)
        self.assert_site("/c", "/a/b/c", writable=False)

    def test_file_that_a_worker_holds_open_is_not_replaced(self) -> None:
        self.service.ood("config", "-a", HOST, "-s", "confine", "false")
        (self.release() / "holds").touch()
        self.service.ood("restart", HOST)
        self.service.ood("config", "-a", HOST, "-s", "confine", "true")
        refusal = self.service.run("restart", HOST).stderr
        self.assert_site("/a", "/a", writable=True)
        self.assertEqual((self.release() / "guestbook.html").read_text(), "/a")
        self.assertIn("'guestbook.html' open for writing", refusal)
        self.service.ood("config", "-a", HOST, "-s", "shared", "guestbook.html")
        self.service.ood("update", HOST, "--fresh")
        self.assert_site("/b", "/a/b", writable=False)
        self.assertEqual((self.release() / "guestbook.html").read_text(), "/a/b")
