"""E-mail, heartbeats and outages through the whole service, with a real SMTP server."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import subprocess
from urllib.request import Request, urlopen

from twisted.trial.unittest import SynchronousTestCase

from ood.common.clock import wall_time
from tests.integration.alerts.test_notify import Chat
from tests.support.apps import nodes
from tests.support.mailserver import ADDRESS, MailServer
from tests.support.ood import RunningOod, wait_until
from tests.support.terminal import Terminal

PASSWORD = "pässword of ann"
CRASHING = """
require('http').createServer((_, response) => response.end()).listen(process.env.PORT);
process.on('SIGHUP', () => {
  console.log('connecting with ' + process.env.STRIPE);
  throw new Error('Zürich refused ' + process.env.STRIPE + ' @channel');
});
"""


class MailCase(SynchronousTestCase):
    """A service on a machine whose sendmail fails."""

    def setUp(self) -> None:
        self.server = MailServer(login=("ann", PASSWORD))
        self.addCleanup(self.server.close)
        self.service = RunningOod(environment={"OOD_WATCH_SPEED": "30"})
        self.addCleanup(self.service.close)
        self.sendmail = self.service.directory / "sendmail"
        self.sendmail.write_text("#!/bin/sh\necho no relay; exit 78\n")
        self.sendmail.chmod(0o755)
        environment = self.service.environment
        environment["PATH"] = f"{self.service.directory}:{environment['PATH']}"

    def kill(self) -> None:
        self.service.kill()
        (self.service.home / "run" / "api.json").unlink()  # so that the next start is awaited

    def chat(self) -> Chat:
        chat = Chat()
        self.addCleanup(chat.close)
        return chat

    def targets(self) -> list[dict[str, object]]:
        return self.service.json("notify")["status"]

    def problems(self) -> str:
        token = (self.service.home / "api-token").read_text().strip()
        url = f"http://127.0.0.1:{self.service.api_port}/api/v1/problems"
        with urlopen(Request(url, headers={"Authorization": f"Bearer {token}"})) as answer:
            return json.dumps(json.load(answer)["problems"])


class AddingTests(MailCase):
    def add(self, password: str) -> subprocess.CompletedProcess[str]:
        file = self.service.directory / "password"
        file.write_text(f"{password}\n")
        server = ("--smtp", f"127.0.0.1:{self.server.port}", "--tls", "none", "--user", "ann")
        return self.service.run("notify", "add", ADDRESS, *server, "--password-file", str(file))

    def test_address_is_saved_only_after_a_test_and_its_password_stays_hidden(self) -> None:
        self.service.start()
        refused = self.service.run("notify", "add", ADDRESS)
        self.assertRegex(refused.stderr, "(?s)status 78: no relay.*--smtp")
        wrong = self.add("wrong")
        self.assertIn("refused the login of ann: 535", wrong.stderr)
        self.assertEqual((refused.returncode, wrong.returncode, self.targets()), (1, 1, []))

        self.assertIn("Check that it arrives", self.add(PASSWORD).stdout)
        self.service.ood("notify", "add", "bob@example.org")  # goes the same way
        shown = self.service.ood("config", "--get", "--json") + self.service.ood("notify")
        masked = self.service.json("notify")["targets"]
        self.service.ood("config", "--set", "notify", json.dumps(masked))
        self.service.ood("notify", "remove", ADDRESS)
        self.service.ood("notify", "--test")
        recipients = [mail.recipients for mail in self.server.matching("is a test")]
        self.assertEqual(recipients, [[ADDRESS], ["bob@example.org"], ["bob@example.org"]])
        self.assertNotIn("sword of ann", shown + self.service.log())

    def test_terminal_is_asked_for_a_server_where_sendmail_fails(self) -> None:
        self.server.login = None
        self.service.start()
        with Terminal("notify", "add", ADDRESS, environment=self.service.environment) as terminal:
            for question, answer in (
                (r"no relay\s+SMTP server", f"127.0.0.1:{self.server.port}"),
                ("User name", ""),
                ("Sender", "ood@example.org"),
            ):
                terminal.until(question)
                terminal.press(f"{answer}\n")
            self.assertEqual(terminal.ended(), 0, terminal.seen)
        self.assertEqual(self.server.wait_for("a test").sender, "ood@example.org")

    def test_removing_a_webhook_of_one_app_leaves_that_of_another(self) -> None:
        chat = self.chat()
        self.service.start()
        hooks = [{"webhook": chat.url, "apps": [app]} for app in ("shop", "blog")]
        self.service.ood("config", "--set", "notify", json.dumps(hooks))
        self.assertIn("by its ID", self.service.run("notify", "remove", chat.url).stderr)
        self.service.ood("notify", "remove", str(self.targets()[0]["id"]))
        self.assertEqual([target["apps"] for target in self.targets()], [["blog"]])
        self.service.ood("notify", "remove", chat.url)
        self.assertEqual(self.targets(), [])


class DeliveryTests(MailCase):
    def test_death_is_told_with_its_cause_and_log_but_without_secrets(self) -> None:
        if not nodes():
            self.skipTest("there is no node")
        chat = self.chat()
        self.service.environment["OOD_WATCH_SPEED"] = "5"  # or its successor's start is an outage
        self.service.start()
        self.server.subscribe(self.service)
        self.service.ood("notify", "add", chat.url)
        (directory := self.service.directory / "shop").mkdir()
        (directory / "server.js").write_text(CRASHING)
        options = "--worker", "--env", "STRIPE=sk_live_51Habc"  # it gets no requests
        self.service.ood("init", "shop", "--cwd", str(directory), *options)
        self.service.ood("start", "shop")
        os.kill(self.service.json("status", "shop")["workers"][0]["pid"], signal.SIGHUP)
        mail = self.server.wait_for("Zürich refused ***", "ood why shop", "connecting with ***")
        self.assertRegex(mail.subject, r"^\[.+\] .*shop")
        cause = "Zürich refused *** @\u200bchannel"
        wait_until(lambda: any(cause in body["text"] for body in chat.bodies), "the chat is told")
        self.assertNotIn("sk_live", mail.subject + mail.text + json.dumps(chat.bodies))

    def test_crash_loop_is_one_message_with_its_cause(self) -> None:
        if not nodes():
            self.skipTest("there is no node")
        self.service.start()
        self.server.subscribe(self.service)
        site = self.service.directory / "shop"
        site.mkdir()
        (site / "server.js").write_text("throw new Error('no such table')")
        self.service.ood("init", "shop", "--cwd", str(site))
        self.service.run("start", "shop")
        self.server.wait_for("shop is down", "no such table", "ood why shop")
        self.service.stop()  # which sends all that is held back
        self.assertEqual(len(self.server.matching("shop")), 1)

    def test_unclean_end_is_told_and_a_clean_one_is_not(self) -> None:
        self.service.start()
        self.server.subscribe(self.service)
        self.service.stop()
        self.service.start()
        self.kill()
        long_ago = wall_time().timestamp() - 5 * 3600
        os.utime(self.service.home / "notify" / "running", (long_ago, long_ago))
        self.service.start()
        self.server.wait_for("ood was down for about 5 hours", "crashed or was killed")
        self.assertEqual(len(self.server.matching("was down")), 1)

    def test_undelivered_message_is_a_problem_and_arrives_after_a_restart(self) -> None:
        self.service.start()
        self.server.subscribe(self.service)
        self.server.close()
        self.kill()
        self.service.start()
        wait_until(lambda: "can't notify ann" in self.problems(), "it is a problem")
        self.service.stop()
        self.server.start()
        self.service.start()
        self.server.wait_for("ood was down")
        wait_until(lambda: "can't notify" not in self.problems(), "the problem is over")
        self.assertEqual(self.server.matching("can't notify"), [])

    def test_mail_goes_out_when_the_disk_is_full(self) -> None:
        home = self.service.home
        home.mkdir()
        mount = ["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", str(home)]
        if subprocess.run(mount, capture_output=True, check=False).returncode:
            self.skipTest("tmpfs can't be mounted here")
        self.addCleanup(subprocess.run, ["umount", "--lazy", str(home)], check=True)
        self.addCleanup(self.service.stop)
        self.service.environment["TMPDIR"] = str(home)
        self.service.start()
        self.server.subscribe(self.service)
        self.kill()
        with contextlib.suppress(OSError):
            (home / "filler").write_bytes(bytes(4 << 20))
        self.server.refusals = ["451 try later"]
        self.service.start()
        self.server.wait_for("ood was down")

    def test_heartbeat_is_called_again_and_again_unless_its_check_is_unknown(self) -> None:
        monitor = self.chat()
        monitor.answer = b"OK (not found)"
        self.service.start()
        refused = self.service.run("notify", "add", "--heartbeat", monitor.url)
        self.assertIn("status 404", refused.stderr)
        monitor.answer = b"OK"
        self.server.subscribe(self.service)  # with nobody to tell, any problem would stop it
        self.service.ood("notify", "add", "--heartbeat", monitor.url)
        called = len(monitor.paths)
        wait_until(lambda: len(monitor.paths) >= called + 2, "it is called regularly")
        self.assertEqual(monitor.bodies, [])
