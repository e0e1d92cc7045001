"""The courier, against a real SMTP server and stand-ins for the machine's programs."""

from __future__ import annotations

import json
import os
import ssl
import subprocess
import sys
from pathlib import Path
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.model.monitoring.mail import SMTP
from ood.notify.senders import COURIER
from tests.certs.pki import Authority
from tests.support.mailserver import ADDRESS, MailServer

LOGIN = ("ann@provider.example", "gehéim")
JOB = {
    **dict.fromkeys(("apprise", "smtp", "sender"), ""),
    "to": ADDRESS,
    "subject": "shop is down",
    "text": "Since noon.\n",
    "time": "2026-01-02T03:04:05.678Z",
    "id": "abc",
    "test": True,
}


class CourierCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()

    def deliver(self, **changes: Any) -> tuple[int, str]:
        trusted = str(self.directory / "ca.pem")
        done = subprocess.run(
            [sys.executable, "-I", "-S", "-X", "utf8", str(COURIER)],
            input=json.dumps(JOB | changes),
            env={"PATH": f"{self.directory}:/bin", "USER": "root", "SSL_CERT_FILE": trusted},
            capture_output=True,
            encoding="utf-8",
            check=False,
        )
        return done.returncode, done.stdout + done.stderr


class SmtpTests(CourierCase):
    def setUp(self) -> None:
        super().setUp()
        self.authority = Authority("trusted")
        (self.directory / "ca.pem").write_bytes(self.authority.pem)

    def server(self, tls: str, pair: tuple[bytes, bytes] = (b"", b""), **more: Any) -> MailServer:
        file = self.directory / "server.pem"
        file.write_bytes(b"".join(pair) or b"".join(self.authority.pair("127.0.0.1")))
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(file)
        server = MailServer(tls, context, LOGIN, **more)
        self.addCleanup(server.close)
        return server

    def test_mail_arrives_over_either_tls_with_either_login(self) -> None:
        for tls, missing in (("starttls", "PLAIN"), ("tls", "LOGIN")):
            server = self.server(tls, auth_exclude_mechanism=[missing])
            self.assertEqual(self.deliver(smtp=server.target()["smtp"]), (0, ""))
            (mail,) = server.mails
            self.assertEqual((mail.sender, mail.subject), (LOGIN[0], "shop is down"))

    def test_password_is_not_sent_to_a_server_that_is_not_verified(self) -> None:
        for tls in ("starttls", "tls"):
            for pair in (Authority("other").pair("127.0.0.1"), self.authority.pair("a.example")):
                server = self.server(tls, pair)
                self.assertIn(
                    "untrusted certificate", self.deliver(smtp=server.target()["smtp"])[1]
                )
                self.assertEqual(server.logins, 0)

    def test_private_ca_is_trusted_and_the_greeting_is_a_domain(self) -> None:
        private = Authority("company")
        server = self.server("starttls", private.pair("127.0.0.1"))
        given = server.target()["smtp"] | {"ca": f"Zertifikat für uns\n{private.pem.decode()}"}
        self.assertEqual(self.deliver(smtp=given | {"ca": SMTP.parse(given).ca}), (0, ""))
        self.assertRegex(server.mails[0].greeting, r"^[\w-]+\.[\w.-]+$")

    def test_server_without_starttls_gets_nothing(self) -> None:
        server = self.server("none")
        _, said = self.deliver(smtp=server.target()["smtp"] | {"tls": "starttls"})
        self.assertIn("doesn't offer STARTTLS", said)
        self.assertEqual((server.logins, server.mails), (0, []))

    def test_only_a_final_refusal_of_the_message_ends_the_retries(self) -> None:
        server = self.server("none")
        server.refusals = ["451 busy", "554 spam"]
        smtp = server.target()["smtp"]
        jobs = (smtp | {"password": "wrong"}, smtp, smtp)
        statuses = [self.deliver(smtp=job)[0] for job in jobs]
        self.assertEqual(statuses, [os.EX_TEMPFAIL, os.EX_TEMPFAIL, os.EX_DATAERR])

    def test_any_text_stays_text(self) -> None:
        server = self.server("none")
        text = "Grüße 日本\n.\nMAIL FROM:<x@y>\nFrom here\n" + "x" * 3000 + "\n"
        for subject in ("a\r\nBcc: eve@x", "=?utf-8?q?a=0ABcc:_eve@x?=", "Grüße 日本 " * 15 + "!"):
            self.deliver(smtp=server.target()["smtp"], subject=subject, text=text)
            mail = server.mails.pop()
            self.assertEqual((mail.subject, mail.text), (" ".join(subject.split()), text))
            self.assertEqual((mail.recipients, mail.message["Bcc"]), ([ADDRESS], None))
            self.assertTrue(mail.raw.isascii())


class ProgramTests(CourierCase):
    """The stand-ins answer as Exim 4.96, Postfix 3.7 and Apprise 1.2 do."""

    def program(self, name: str, script: str) -> None:
        (self.directory / name).write_text(f"#!/bin/sh\ncd {self.directory}\n{script}\n")
        (self.directory / name).chmod(0o755)

    def exim(self, verify: str, outcome: str = "") -> None:
        log = rf"printf 'LOG: MAIN\n  <= root@web1\nLOG: MAIN\n  {outcome}\n'"
        self.program("exim4", f'[ "$1" = -bv ] && {{ {verify}; }}\ncat > mail; {log}')
        (self.directory / "sendmail").unlink(missing_ok=True)
        (self.directory / "sendmail").symlink_to("exim4")

    def postfix(self, transport: str, queue: str) -> None:
        self.program("sendmail", "cat > mail")
        self.program("postconf", f'[ "$2" = mydestination ] && echo localhost || echo {transport}')
        self.program("postqueue", queue)

    def test_any_sendmail_gets_the_recipient_and_the_mail(self) -> None:
        self.program("sendmail", 'echo "$@" > arguments; cat > mail')
        self.assertEqual(self.deliver(sender="ood@example.org"), (0, ""))
        arguments = (self.directory / "arguments").read_text()
        self.assertEqual(arguments, f"-oi -f ood@example.org {ADDRESS}\n")
        self.assertIn("Subject: shop is down\n", (self.directory / "mail").read_text())

    def test_mail_server_for_local_mail_only_is_noticed(self) -> None:
        self.postfix("error", "")
        self.assertIn("local mail only", self.deliver()[1])
        self.exim("echo Mailing to remote domains not supported; exit 2")
        self.assertIn("remote domains not supported", self.deliver()[1])
        self.assertFalse((self.directory / "mail").exists())

    def test_stopped_postfix_is_noticed(self) -> None:
        self.postfix("smtp", "echo 'warning: Mail system is down -- accessing queue directly'")
        self.assertIn("is stopped", self.deliver()[1])

    def test_stuck_test_fails_but_a_stuck_message_is_left_to_the_mail_server(self) -> None:
        stuck = {"address": ADDRESS, "delay_reason": "Connection refused"}
        entry = json.dumps({"queue_id": "1", "recipients": [stuck]})
        for prepare in (
            lambda: self.postfix("smtp", f"[ -e mail ] && echo '{entry}'"),
            lambda: self.exim("exit 0", f"== {ADDRESS} defer (111): Connection refused"),
        ):
            prepare()
            self.assertRegex(self.deliver()[1], "can't deliver it: .*Connection refused")
            self.assertEqual(self.deliver(test=False), (0, ""))

    def test_apprise_gets_its_url_in_a_file_and_its_errors_lose_the_token(self) -> None:
        report = 'echo "12:00 - WARNING - Unparseable URL $(cat ${2#*=})"; exit 1'
        self.program("apprise", f'echo "$@" > arguments; {report}')
        _, said = self.deliver(apprise="tgram://verysecret/1")
        self.assertIn("Unparseable URL tgram://***/1", said)
        self.assertNotIn("verysecret", (self.directory / "arguments").read_text())
