"""Uploads survive updates and rollbacks under the real service, wherever a site puts them."""

from __future__ import annotations

import json
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.releases import RELEASES_KEPT
from tests.integration.deployments.test_releases import HOST
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.ood import RunningOod, wait_until
from tests.support.sharedservice import shared_service

SERVER = """
const fs = require('fs');
process.chdir(__dirname);
const places = ['uploads', 'dist/uploads', 'public'];
require('http').createServer(async (request, response) => {
  response.flushHeaders();
  for await (const _ of request);
  const name = request.url.slice(1);
  for (const place of name ? places : []) {
    fs.mkdirSync(place, { recursive: true });
    fs.writeFileSync(`${place}/${name}`, name);
  }
  const files = places.map((place) => (fs.existsSync(place) ? fs.readdirSync(place) : []));
  response.end(JSON.stringify({ version: VERSION, files, key: process.env.SESSION_SECRET }));
}).listen(process.env.PORT);
for (const signal of ['SIGINT', 'SIGTERM']) {
  process.on(signal, () => fs.writeFile('public/last-words-VERSION', '', () => process.exit()));
}
"""
BUILD = """
mkdir -p .next/standalone/dist .next/standalone/public .next/static
cp site.js .next/standalone/server.js
touch .next/BUILD_ID .next/standalone/dist/chunk.js .next/standalone/public/logo.png
"""
"""Stands in for ``next build`` with ``output: 'standalone'``."""
JOB = """
const fs = require('fs');
console.log('waiting');
const timer = setInterval(() => {
  if (!fs.existsSync(process.env.SIGNAL)) return;
  clearInterval(timer);
  fs.writeFileSync('report.csv', 'written');
}, 50);
"""


class UploadTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = shared_service(self)
        self.site = self.service.directory / "site"
        self.site.mkdir()
        scripts = {"build": "sh build.sh", "start": "node .next/standalone/server.js"}
        (self.site / "package.json").write_text(json.dumps({"scripts": scripts}))
        (self.site / ".env.example").write_text("SESSION_SECRET=\n")
        (self.site / "build.sh").write_text(BUILD)
        self.acknowledged: set[str] = set()
        self.write_version(1)
        self.service.ood("init", HOST, str(self.site))
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        self.service.ood("config", "-a", HOST, "-s", "overlap", "true")
        self.service.ood("start", HOST)

    def write_version(self, number: int) -> None:
        (self.site / "site.js").write_text(SERVER.replace("VERSION", str(number)))

    def answer(self) -> Any:
        return get(self.service.http_port, HOST).json()

    def upload(self, name: str) -> int:
        return get(self.service.http_port, HOST, f"/{name}").status

    def run_while_uploading(self, *command: str) -> None:
        stop, failures = threading.Event(), []

        def upload() -> None:
            while not stop.wait(0.05):
                name = f"{len(self.acknowledged)}.png"
                status = self.upload(name)
                (self.acknowledged.add if status == 200 else failures.append)(name)

        client = threading.Thread(target=upload)
        client.start()
        try:
            self.service.ood(*command)
        finally:
            stop.set()
            client.join()
        self.assertEqual(failures, [])

    def test_standalone_server_keeps_every_upload(self) -> None:
        for command, version, ended in (("update", 2, 1), ("rollback", 1, 2), ("update", 3, 1)):
            self.write_version(version)
            self.run_while_uploading(command, HOST)
            answer = self.answer()
            self.assertEqual(answer["version"], version)
            missing = [self.acknowledged - set(files) for files in answer["files"]]
            self.assertEqual(missing, [set()] * 3, command)
            self.assertIn(f"last-words-{ended}", answer["files"][-1])

    def test_slow_upload_that_outlasts_the_update_arrives(self) -> None:
        head = f"POST /slow.png HTTP/1.1\r\nHost: {HOST}\r\nContent-Length: 1\r\n\r\n"
        with socket.create_connection(("127.0.0.1", self.service.http_port)) as client:
            client.sendall(head.encode())
            self.assertIn(b" 200 ", client.recv(4096))
            self.write_version(2)
            self.service.ood("update", HOST)
            client.sendall(b"x")
            wait_until(
                lambda: all("slow.png" in files for files in self.answer()["files"]), "it arrives"
            )

    def test_rollback_with_data_is_not_undone_by_the_next_update(self) -> None:
        self.upload("kept.png")
        self.write_version(2)
        self.service.ood("update", HOST)
        self.upload("dropped.png")
        self.service.ood("rollback", HOST, "--data", "--yes")
        self.upload("later.png")
        self.write_version(3)
        self.service.ood("update", HOST)
        for files in self.answer()["files"]:
            uploads = {name for name in files if name.endswith(".png")} - {"logo.png"}
            self.assertEqual(uploads, {"kept.png", "later.png"})

    def test_site_that_is_added_again_has_its_uploads_and_secrets(self) -> None:
        self.upload("shared.png")
        self.write_version(2)
        self.service.ood("update", HOST)
        self.upload("late.png")
        key = self.answer()["key"]
        self.service.ood("delete", HOST, "--yes")
        self.assertIn("data of the deleted", self.service.ood("init", HOST, str(self.site)))
        self.service.ood("start", HOST)
        for files in self.answer()["files"]:
            self.assertLessEqual({"shared.png", "late.png"}, set(files))
        self.assertEqual(self.answer()["key"], key)

    def test_uploads_outlast_static_namesakes_with_and_without_releases(self) -> None:
        self.upload("shared.png")
        self.write_version(2)
        self.service.ood("update", HOST)
        self.upload("late.png")
        self.service.ood("delete", HOST)
        placeholder = self.service.directory / "placeholder"
        placeholder.mkdir()
        (placeholder / "index.html").write_text("Back soon")
        self.service.ood("init", HOST, str(placeholder))
        self.service.ood("delete", HOST)
        self.service.ood("init", HOST, "--static", str(self.site))
        self.service.ood("delete", HOST)
        self.service.ood("init", HOST, str(self.site))
        self.service.ood("start", HOST)
        for files in self.answer()["files"]:
            self.assertLessEqual({"shared.png", "late.png"}, set(files))

    def test_site_is_not_deleted_unless_its_successor_can_find_the_data(self) -> None:
        (self.service.home / "copies" / HOST / ".former.json").mkdir(parents=True)
        self.assertIn("can't record", self.service.run("delete", HOST).stderr)
        self.upload("still.png")
        self.service.ood("delete", HOST, "--purge")


class JobTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = service = RunningOod(next(iter(nodes().values())))
        self.addCleanup(service.close)
        service.start()
        self.source, self.signal = service.directory / "source", service.directory / "signal"
        self.source.mkdir()
        self.job = f"job{service.http_port}"  # tests run side by side, and each job gets a user
        self.releases = service.home / "apps" / self.job / "releases"

    def add_job(self, code: str, schedule: str) -> Path:
        """Return its first release."""
        (self.source / "job.js").write_text(code)
        options = ("--script", "job.js", "--schedule", schedule, "--env", f"SIGNAL={self.signal}")
        self.service.ood("init", self.job, str(self.source), *options)
        self.addCleanup(self.service.run, "delete", self.job, "--purge", "--yes")
        (release,) = self.releases.glob("*/")
        return release

    def until_it_runs(self) -> None:
        wait_until(lambda: "waiting" in self.service.run("log", self.job).stdout, "the job runs")

    def test_oldest_release_stays_while_a_job_runs_in_it(self) -> None:
        ood, oldest = self.service.ood, self.add_job(JOB, "@yearly")
        for _ in range(RELEASES_KEPT - 1):
            ood("deploy", self.job)
        ood("rollback", self.job, oldest.name)
        ood("restart", self.job)
        self.until_it_runs()
        ood("deploy", self.job)
        self.signal.touch()
        wait_until((max(self.releases.glob("*/")) / "report.csv").exists, "its report arrives")
        ood("deploy", self.job)
        self.assertFalse(oldest.exists())

    def test_release_of_a_part_stays_while_it_runs_after_the_site_has_failed(self) -> None:
        first = self.add_job("", "* * * * * *")
        (self.source / "server.js").write_text(SERVER.replace("VERSION", "1"))
        self.service.ood("init", HOST, str(self.source), "--script", "server.js")
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        self.service.ood("start", HOST)
        self.service.ood("config", "-a", self.job, "-s", "partOf", HOST)
        (self.source / "job.js").write_text(JOB)
        (self.source / "server.js").write_text(JOB + "process.exitCode = 1;")
        self.service.ood("config", "-a", HOST, "-s", "env.SIGNAL", f"{self.signal}-site")
        with ThreadPoolExecutor() as threads:
            update = threads.submit(self.service.run, "update", HOST)
            self.until_it_runs()
            Path(f"{self.signal}-site").touch()
        self.assertEqual(update.result().returncode, 1)
        self.signal.touch()
        wait_until((first / "report.csv").exists, "its report arrives")
