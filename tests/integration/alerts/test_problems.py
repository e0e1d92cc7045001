"""Crashes, dead upstreams and failed backups are problems in the real service."""

from __future__ import annotations

import shutil
import socket
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.common.speed import SPEED
from tests.backups.quick import KEY, make_repository
from tests.support.apps import nodes
from tests.support.http import get
from tests.support.mailserver import MailServer
from tests.support.ood import OOD, RunningOod, wait_until
from tests.support.ports import free_ports

SERVER = """
if (require('fs').existsSync('broken')) throw new Error('the price list is missing');
require('http').createServer((request, response) => {
  if (request.url === '/exit') process.exit(1);
  response.end('ok');
}).listen(process.env.PORT);
"""
OWN_KINDS = {"crash", "upstream", "backup", "app"}
"""The machine that runs the tests may have problems of its own, such as a full disk."""


class Upstream(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(204)
        self.end_headers()

    def log_message(self, *_: object) -> None:
        pass


class ProblemTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.mail = MailServer()
        self.addCleanup(self.mail.close)
        self.service = RunningOod(environment={SPEED: "20"})
        self.addCleanup(self.service.close)
        self.place = self.service.home / "backups" / "repository"
        make_repository(self.place)
        (self.place / "recovery.key").write_text(KEY)
        self.service.start()
        self.mail.subscribe(self.service)

    def problems(self) -> list[dict[str, Any]]:
        found = self.service.json("problems")["problems"]
        return [problem for problem in found if problem["kind"] in OWN_KINDS]

    def wait_until_over(self, *words: str) -> None:
        self.mail.wait_for("Resolved", *words)
        self.assertEqual(self.problems(), [])

    def upstream(self, port: int) -> ThreadingHTTPServer:
        server = ThreadingHTTPServer(("127.0.0.1", port), Upstream)
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        self.addCleanup(server.server_close)
        self.addCleanup(server.shutdown)
        return server

    def test_dead_upstream_is_one_problem_everywhere_and_is_mailed_once(self) -> None:
        service, (port, own_port) = self.service, free_ports(2)
        server, address = self.upstream(port), f"127.0.0.1:{port}"
        service.ood("init", "api", "--upstream", f"http://{address}", "--port", str(own_port))
        service.ood("start", "api")
        server.shutdown()
        server.server_close()
        wait_until(
            lambda: get(service.http_port, "api.localhost").status and self.problems(), "it is seen"
        )
        self.mail.wait_for(address, "the app is down", "-s upstreams")
        # The next health check rewords the cause, which must not change during a command.
        wait_until(lambda: "refused" in self.problems()[0]["cause"], "a health check has failed")
        [problem] = self.problems()
        for command, status in (("status", 3), ("doctor", 1)):
            done = service.run(command)
            self.assertEqual(done.returncode, status)
            self.assertEqual(done.stdout.count("gets no requests"), 1, done.stdout)
        service.ood("config", "--set", "metricsAccess", "loopback")
        metrics = get(service.api_port, f"127.0.0.1:{service.api_port}", "/metrics").body
        self.assertIn(b'ood_problem_since_seconds{kind="upstream"', metrics)
        service.ood("problems", "silence", problem["id"])
        self.assertIn("silenced", service.ood("status", "api"))
        service.ood("problems", "unsilence", problem["id"])
        self.upstream(port)
        wait_until(lambda: get(service.http_port, "api.localhost").status == 204, "it answers")
        self.wait_until_over(address)
        self.assertEqual(len(self.mail.matching(address)), 2, self.mail.subjects)

    def test_crashing_app_is_a_problem_with_its_error_until_it_is_stopped(self) -> None:
        if not nodes():
            raise SkipTest("there is no node")
        service = self.service
        service.add_script("shop", SERVER)
        service.ood("config", "-a", "shop", "-s", "maxRestarts", "2")
        (service.directory / "shop" / "broken").touch()
        with socket.create_connection(("127.0.0.1", service.http_port)) as visitor:
            visitor.sendall(b"GET /exit HTTP/1.1\r\nHost: shop.localhost\r\n\r\n")
            wait_until(lambda: "price list" in str(self.problems()), "it is a problem")
        self.mail.wait_for("shop", "price list")
        self.assertIn("shop is down", service.ood("why", "shop"))
        service.ood("stop", "shop")
        self.assertEqual(self.problems(), [])

    def test_status_and_doctor_show_the_age_of_backups_and_their_failure(self) -> None:
        if not shutil.which("restic"):
            raise SkipTest("restic is not installed")
        service = self.service
        service.ood("backup")
        service.ood("backup", "check")
        for command in ("status", "doctor"):
            self.assertRegex(service.run(command).stdout, "last good one is .* old.*test restore")
        self.place.rename(self.place.with_name("unmounted"))
        self.assertEqual(service.run("backup").returncode, 1)
        for command in ("status", "doctor"):
            self.assertEqual(service.run(command).stdout.count("Backups have failed"), 1)
        self.mail.wait_for("Backups have failed", "The last good backup is from")
        self.place.with_name("unmounted").rename(self.place)
        service.ood("backup")
        self.wait_until_over("Backups")

    def test_status_shows_a_backup_that_waits_for_a_mute_host(self) -> None:
        if not (shutil.which("restic") and shutil.which("ssh")):
            raise SkipTest("restic or ssh is not installed")
        service = self.service
        service.ood("backup")
        with socket.create_server(("127.0.0.1", 0)) as mute:
            place = f"sftp://127.0.0.1:{mute.getsockname()[1]}/ood"
            service.ood("config", "--set", "backupTo", place)
            backup = subprocess.Popen(
                [*OOD, "backup"],
                env=service.environment,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
            self.addCleanup(backup.wait)
            self.addCleanup(backup.kill)
            wait_until(
                lambda: "Backup task in progress" in service.run("status").stdout, "status shows it"
            )
        self.mail.wait_for("Backups have failed", place)
