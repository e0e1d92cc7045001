"""``ood mail``, with a real service and SMTP server."""

from __future__ import annotations

import json

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import get
from tests.support.mailserver import ADDRESS, MailServer
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources
from tests.support.terminal import Terminal

PASSWORD = "pässword of {port}"
SERVER = """
const { SMTP_HOST, SMTP_PORT, SMTP_USER, SMTP_PASS, MAIL_FROM } = process.env;
const login = JSON.stringify([SMTP_HOST, SMTP_PORT, SMTP_USER, SMTP_PASS, MAIL_FROM]);
require('http').createServer((_, response) => response.end(login)).listen(process.env.PORT);
"""
NOTHING = [None] * 5


class AppMailTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.service = service = shared_service(self)
        self.server = MailServer(login=("ann", PASSWORD))
        self.addCleanup(self.server.close)
        self.password = service.directory / "password"
        self.password.write_text(PASSWORD)
        write_sources(service.directory / "shop", {"server.js": SERVER})
        service.ood("init", "shop", str(service.directory / "shop"))
        service.ood("start", "shop")

    def login(self, app: str = "shop") -> list[str | None]:
        return json.loads(get(self.service.http_port, f"{app}.localhost", "/").body)

    def options(self, user: str = "ann") -> tuple[str, ...]:
        return (
            "--user",
            user,
            "--password-file",
            str(self.password),
            "--from",
            f"{user}@shop.example",
        )

    def test_only_an_enabled_app_has_the_login_and_its_clone_never(self) -> None:
        service, port = self.service, str(self.server.port)
        server = ("--smtp", f"127.0.0.1:{port}", "--tls", "none")
        self.assertIn("ood mail set", service.run("mail", "enable", "shop").stderr)
        refused = service.run("mail", "set", *server, *self.options("bob"))
        self.assertIn("nothing was changed", refused.stderr)
        self.assertIsNone(service.json("mail")["default"])
        service.ood("mail", "set", *server, *self.options(), "--to", ADDRESS)
        self.assertEqual(self.server.mails[0].recipients, [ADDRESS])
        service.ood("env", "shop", "SMTP_PASS={smtp.password}")
        service.ood("restart", "shop")
        self.assertEqual(self.login(), NOTHING)
        service.ood("env", "shop", "--unset", "SMTP_PASS")

        with Terminal("mail", "enable", "shop", environment=service.environment) as terminal:
            terminal.until("Set them")
            terminal.press("\n")
            self.assertEqual(terminal.ended(), 0, terminal.seen)
        self.assertEqual(self.login(), ["127.0.0.1", port, "ann", PASSWORD, "ann@shop.example"])
        for shown in (
            ("config",),
            ("config", "-a", "shop"),
            ("export",),
            ("mail",),
            ("env", "shop"),
        ):
            self.assertNotIn("ssword of", service.ood(*shown), shown)

        exported = service.directory / "server.yaml"
        exported.write_text(service.ood("export"))
        self.assertFalse(service.json("apply", str(exported))["changed"])

        service.ood("clone", "shop", "copy", "--unisolated")
        self.assertNotIn("ssword of", service.ood("run", "copy", "--", "env"))
        self.assertIn("clones never", service.run("mail", "enable", "copy").stderr)
        service.ood("delete", "copy", "--purge", "--yes")

        service.ood("mail", "set", "--from", "news@shop.example")
        self.assertEqual(self.login()[4], "news@shop.example")
        self.server.login = ("bob", PASSWORD)
        service.ood("mail", "enable", "shop", *self.options("bob"))
        self.assertEqual(self.login(), ["127.0.0.1", port, "bob", PASSWORD, "bob@shop.example"])
        service.ood("mail", "disable", "shop")
        self.assertEqual(self.login(), NOTHING)

    def test_terminal_offers_the_server_of_the_alerts(self) -> None:
        self.server.subscribe(self.service)
        self.assertIn("--like-alerts", self.service.run("mail", "enable", "shop").stderr)
        with Terminal("mail", "enable", "shop", environment=self.service.environment) as terminal:
            for question in ("like the alerts", "Set them"):
                terminal.until(question)
                terminal.press("\n")
            self.assertEqual(terminal.ended(), 0, terminal.seen)
        self.assertEqual(self.login()[2:], ["ann", PASSWORD, ADDRESS])
