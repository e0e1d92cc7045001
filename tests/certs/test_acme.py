"""The DNS hook, account files and ACME settings."""

from __future__ import annotations

import sys
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import CancelledError, Deferred, succeed
from twisted.internet.task import Clock, deferLater
from twisted.trial.unittest import SynchronousTestCase, TestCase

import ood.plugins
from ood.certs.account import AccountRecord, ExternalAccountBinding
from ood.certs.acme import AccountFiles, AcmeIssuer
from ood.certs.client import Challenge
from ood.certs.context import CertificateContext
from ood.certs.errors import AcmeError, CertificateError
from ood.certs.journal import IssuanceJournal
from ood.certs.responders import DnsHookResponder, HttpResponder, TlsResponder
from ood.certs.store import DirectoryStore, IssuedCertificates
from ood.common.clock import wall_time
from ood.model.document import Settings
from tests.support.commands import run_command

HOOK = """
import os, sys, time
names = ("OOD_ACME_ACTION", "OOD_ACME_NAME", "OOD_ACME_VALUE")
assert [os.environ[name] for name in names] == sys.argv[2:], sys.argv
assert "OOD_TEST_SECRET" not in os.environ
with open(sys.argv[1], "a") as log:
    log.write(" ".join(sys.argv[2:4]) + chr(10))
if "slow" in sys.argv[3]:
    time.sleep(600)
if "bad" in sys.argv[3] and sys.argv[2] == "add":
    sys.exit("the zone is closed; $(touch evil)")
"""


PLUGIN = """
from twisted.plugin import IPlugin
from zope.interface import implementer
from ood.certs.interfaces import IResponder

@implementer(IPlugin, IResponder)
class Pigeon:
    name = "pigeon"
    challenge_type = "dns-01"

    def start_responding(self, server_name, challenge, response):
        pass

    def stop_responding(self, server_name, challenge, response):
        pass

pigeon = Pigeon()
"""


class HookTests(TestCase):
    """The command that adds and removes DNS records."""

    timeout = 60

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.directory.mkdir()
        script = self.directory / "hook.py"
        script.write_text(HOOK)
        self.log = self.directory / "log"
        self.command = (sys.executable, str(script), str(self.log))
        self.hook = self.make()

    def make(self) -> DnsHookResponder:
        journal = self.directory / "dns.json"
        return DnsHookResponder(run_command, self.command, journal)

    def lines(self) -> list[str]:
        return self.log.read_text().splitlines() if self.log.exists() else []

    def test_add_and_remove(self) -> Deferred[None]:
        """A wildcard uses its parent's record; the hook's environment matches its arguments."""

        async def work() -> None:
            challenge = Challenge("dns-01", "token", "thumb")
            await self.hook.start_responding("*.example.com", challenge, challenge)
            await self.hook.stop_responding("*.example.com", challenge, challenge)
            await self.hook.stop_responding("*.example.com", challenge, challenge)
            name = "_acme-challenge.example.com"
            self.assertEqual(self.lines(), [f"add {name}", f"remove {name}"])

        return Deferred.fromCoroutine(work())

    def test_last_output_of_the_hook_becomes_the_error_message(self) -> Deferred[None]:
        """The hook's last output becomes the error message, and a missing hook is named."""

        async def work() -> None:
            challenge = Challenge("dns-01", "token", "thumb")
            with self.assertRaises(AcmeError) as caught:
                await self.hook.start_responding("bad.example.com", challenge, challenge)
            self.assertIn("the zone is closed", str(caught.exception))
            self.command = ("/nowhere/hook",)
            with self.assertRaises(AcmeError) as caught:
                await self.make().start_responding("a.example.com", challenge, challenge)
            self.assertIn("/nowhere/hook", str(caught.exception))

        return Deferred.fromCoroutine(work())

    def test_records_left_by_a_crash_are_removed_on_the_next_run(self) -> Deferred[None]:
        async def work() -> None:
            challenge = Challenge("dns-01", "token", "thumb")
            await self.hook.start_responding("a.example.com", challenge, challenge)
            again = self.make()
            await again.remove_leftovers()
            self.assertEqual(self.lines()[-1], "remove _acme-challenge.a.example.com")
            await self.make().remove_leftovers()
            self.assertEqual(len(self.lines()), 2)

        return Deferred.fromCoroutine(work())

    def test_failed_removal_is_repeated_with_the_next_order(self) -> None:
        faults, challenge = ["", "it is down", "", ""], Challenge("dns-01", "token", "thumb")
        journal = self.directory / "dns.json"
        hook = DnsHookResponder(lambda *_: succeed(faults.pop(0)), self.command, journal)
        self.successResultOf(hook.start_responding("a.example", challenge, challenge))
        self.successResultOf(hook.stop_responding("a.example", challenge, challenge))
        self.successResultOf(hook.start_responding("b.example", challenge, challenge))
        self.assertEqual(faults, [])
        self.assertNotIn("a.example", journal.read_text())

    def test_cancelling_kills_a_slow_hook_and_waits_for_it(self) -> Deferred[None]:
        """Cancelling kills a slow hook and waits for it to exit."""

        async def work() -> None:
            challenge = Challenge("dns-01", "token", "thumb")
            started = self.hook.start_responding("slow.example.com", challenge, challenge)
            while not self.lines():
                await deferLater(reactor, 0.02)
            started.cancel()
            with self.assertRaises(CancelledError):
                await started

        return Deferred.fromCoroutine(work())


class AccountTests(SynchronousTestCase):
    def test_key_and_account_url_survive_a_restart(self) -> None:
        """The key and account URL survive a restart; a new key has no account URL yet."""
        directory = Path(self.mktemp())
        files = AccountFiles(directory, "https://ca.example/dir")
        key = files.key()
        self.assertIsNone(files.record())
        record = AccountRecord("https://ca.example/account/7", [])
        files.keep(record)
        again = AccountFiles(directory, "https://ca.example/dir")
        self.assertEqual((again.key().pem(), again.record()), (key.pem(), record))
        other = AccountFiles(directory, "https://other.example/dir")
        self.assertIsNone(other.record())
        self.assertNotEqual(other.key().thumbprint, key.thumbprint)
        for path in directory.glob("*.key"):
            path.unlink()
        again.key()
        self.assertIsNone(again.record())


class SettingsTests(SynchronousTestCase):
    def make(self, **settings: object) -> AcmeIssuer:
        directory = Path(self.mktemp()).absolute()
        context = CertificateContext(
            directory,
            reactor,
            Clock(),
            wall_time,
            changed=lambda: None,
            validating=lambda: None,
            report=lambda _name, _text, _outcome: None,
            run=run_command,
        )
        return AcmeIssuer(
            context,
            Settings(**settings),
            issued=IssuedCertificates(DirectoryStore(directory / "acme")),
            journal=IssuanceJournal(directory),
            responders=(HttpResponder(), TlsResponder(wall_time)),
            ended=lambda _name, _obtained: None,
        )

    def refused(self, **settings: object) -> str:
        with self.assertRaises((CertificateError, AcmeError)) as caught:
            self.make(**settings)
        return str(caught.exception)

    def test_account_binding_needs_both_settings_and_a_private_key_file(self) -> None:
        """External account binding needs both settings and a readable, private key file."""
        self.assertIn("must be set together", self.refused(acme_eab_kid="a"))
        secret = Path(self.mktemp()).absolute()
        pair = {"acme_eab_kid": "a", "acme_eab_key_file": str(secret)}
        self.assertIn("can't be read", self.refused(**pair))
        secret.write_text("c2VjcmV0")
        secret.chmod(0o640)
        self.assertIn(f"chmod 600 {secret}", self.refused(**pair))
        secret.chmod(0o600)
        self.make(**pair)
        self.assertNotIn("c2VjcmV0", repr(ExternalAccountBinding("a", "c2VjcmV0")))

    def test_error_for_a_missing_roots_file_names_it(self) -> None:
        self.assertIn("/nowhere", self.refused(acme_ca_file="/nowhere"))

    def test_responder_plugin_is_found_by_its_name(self) -> None:
        """A third-party responder plugin is found by its name."""
        directory = Path(self.mktemp()).absolute()
        directory.mkdir()
        (directory / "pigeon.py").write_text(PLUGIN)
        self.patch(ood.plugins, "__path__", [*ood.plugins.__path__, str(directory)])
        self.addCleanup(sys.modules.pop, "ood.plugins.pigeon", None)
        acme = self.make(acme_challenges=("http-01", "pigeon", "dns-01"))
        types = [one.challenge_type for one in acme.service.responders]
        self.assertEqual(types, ["http-01", "dns-01"])

    def test_error_for_an_unknown_challenge_type_names_it(self) -> None:
        with self.assertRaises(Exception) as caught:
            self.make(acme_challenges=("carrier-pigeon",))
        self.assertIn("carrier-pigeon", str(caught.exception))
