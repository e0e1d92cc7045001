"""The certificates part against pebble, from the document to served certificates."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet import reactor
from twisted.internet.defer import Deferred, fail
from twisted.internet.task import deferLater
from twisted.trial.unittest import TestCase

from ood.certs.account import AcmeSession
from ood.certs.acme import AccountFiles
from ood.certs.client import AcmeClient
from ood.certs.errors import AcmeError
from ood.certs.http import CaHttpClient
from ood.certs.service import CertificateService
from ood.common.clock import MonotonicClock, wall_time
from ood.model.document import App, Document, Settings
from tests.support.commands import run_command
from tests.support.pebble import MISSING, Pebble, serve_http, serve_tls
from tests.support.shown import shown, told

PATIENCE_SECONDS = 60
PAUSE_SECONDS = 0.05
HTTP, TLS = ("http-01",), ("tls-alpn-01",)


def document(domains: tuple[str, ...], **settings: Any) -> Document:
    app = App(cwd="/", port=3001, domains=domains, running=True)
    return Document(settings=Settings(https_port=443, **settings), apps={"shop": app})


class PartCase(TestCase):
    """One CA and one directory, shared by successive parts."""

    if MISSING:
        skip = MISSING
    timeout = 180
    nonce_reject = 20
    binding: tuple[str, str] | None = None

    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.ca = Pebble(self.nonce_reject, self.binding)
        self.addCleanup(self.ca.stop)
        self.ca.start()
        self.clock = MonotonicClock(reactor)
        self.events: list[tuple[Any, ...]] = []
        self.part = self.make()
        self.addCleanup(self.stop_part)
        for port in (
            serve_http(reactor, self.ca.http_port, self),
            serve_tls(reactor, self.ca.tls_port, self),
        ):
            self.addCleanup(port.stopListening)

    def stop_part(self) -> Deferred[None]:
        return self.part.stopService()

    def make(self) -> CertificateService:
        def publish(*event: Any, **data: Any) -> None:
            self.events.append((*event, data))

        return CertificateService(
            self.directory, reactor, self.clock, root=False, run=run_command, publish=publish
        )

    def token(self, host: str, path_token: str) -> bytes | None:
        return told(self.part).token(host, path_token)

    def challenge(self, server_name: str) -> Any:
        return told(self.part).challenge(server_name)

    def begin(self, *domains: str, **settings: Any) -> None:
        own = {"acme_directory": self.ca.url, "acme_ca_file": str(self.ca.ca_file)}
        agreed = {"acme_agree_tos": True, "acme_challenges": HTTP}
        self.document = document(domains, **{**own, **agreed, **settings})
        self.part.converge(self.document)
        if not self.part.running:
            self.part.startService()

    async def until(self, condition: Callable[[], Any], what: str) -> None:
        for _ in range(int(PATIENCE_SECONDS / PAUSE_SECONDS)):
            if condition():
                return
            await deferLater(reactor, PAUSE_SECONDS)
        statuses = [msgspec.to_builtins(one) for one in self.part.certificates()]
        self.fail(f"{what}: {json.dumps(statuses, indent=1)}\n{self.ca.log.read_text()[-3000:]}")

    async def served(self, name: str) -> Any:
        """Wait for a CA-issued certificate, ignoring the interim self-signed one."""

        def issued() -> Any:
            found = shown(self.part, name)
            return found if found is not None and found.source == "acme" else None

        await self.until(issued, f"a certificate for {name}")
        return issued()


class FreshTests(PartCase):
    """Names get certificates automatically."""

    def test_certificates_show_in_state_list_and_events_without_keys(self) -> Deferred[None]:
        """Certificates from http-01 show in the app's state, list and events, without keys."""

        async def work() -> None:
            self.begin("shop.ood-test.com", "www.ood-test.com")
            for name in ("shop.ood-test.com", "www.ood-test.com"):
                self.assertEqual((await self.served(name)).names, (name,))
            app = self.part.app_certificate("shop")
            assert app is not None
            self.assertEqual((app.state, app.trouble), ("valid", ()))
            self.assertEqual(app.names, ("shop.ood-test.com", "www.ood-test.com"))
            statuses = self.part.certificates()
            self.assertEqual([one.state for one in statuses], ["valid", "valid"])
            self.assertNotIn(b"PRIVATE", msgspec.json.encode(statuses))
            texts = [event[1] for event in self.events]
            self.assertEqual(len([text for text in texts if "has a certificate" in text]), 2)
            self.assertEqual(len(self.part.metrics()), 4)

        return Deferred.fromCoroutine(work())

    def test_certificate_is_obtained_with_the_tls_challenge(self) -> Deferred[None]:
        """A certificate is obtained with tls-alpn-01."""

        async def work() -> None:
            self.begin("shop.ood-test.com", acme_challenges=TLS)
            await self.served("shop.ood-test.com")

        return Deferred.fromCoroutine(work())

    def test_wildcard_from_the_dns_hook_serves_the_names_it_covers(self) -> Deferred[None]:
        """A wildcard obtained through the DNS hook serves the names it covers."""

        async def work() -> None:
            hook = tuple(self.ca.hook())
            both = ("http-01", "dns-01")
            self.begin("*.ood-test.com", acme_dns_hook=hook, acme_challenges=both)
            await self.served("anything.ood-test.com")
            self.assertIsNone(shown(self.part, "ood-test.com"))
            calls = [line.split()[0] for line in self.ca.hook_calls()]
            self.assertEqual(calls, ["add", "remove"])

        return Deferred.fromCoroutine(work())

    def test_name_that_fails_validation_does_not_block_the_other(self) -> Deferred[None]:
        """If one of two names fails validation, the other is served and the reason is shown."""

        async def work() -> None:
            self.begin("good.ood-test.com", "bad.ood-test.com", acme_challenges=("http-01",))
            answered = self.token

            def token(host: str, path_token: str) -> bytes | None:
                return None if host.startswith("bad.") else answered(host, path_token)

            self.token = token  # type: ignore[method-assign]
            await self.served("good.ood-test.com")
            await self.until(
                lambda: "next try" in str(self.part.app_certificate("shop")), "the reason"
            )
            app = self.part.app_certificate("shop")
            assert app is not None
            self.assertEqual((app.state, app.names), ("partial", ("good.ood-test.com",)))
            (trouble,) = app.trouble
            self.assertTrue(trouble.startswith("bad.ood-test.com: "), trouble)
            self.assertIn("a different server answers for this name", trouble)

        return Deferred.fromCoroutine(work())

    def test_binding_secret_that_others_can_read_is_rejected(self) -> Deferred[None]:
        """A binding secret that others can read is rejected; removing the setting recovers."""
        secret = self.directory / "secret"

        async def work() -> None:
            self.directory.mkdir()
            secret.write_text("c2VjcmV0\n")
            secret.chmod(0o644)
            self.begin("shop.ood-test.com", acme_eab_kid="kid-1", acme_eab_key_file=str(secret))
            await self.until(
                lambda: "other users can read" in str(self.part.app_certificate("shop")), "refusal"
            )
            self.begin("shop.ood-test.com")
            await self.served("shop.ood-test.com")
            self.assertEqual(await self.part.terms(), "data:text/plain,Do%20what%20thou%20wilt")

        return Deferred.fromCoroutine(work())

    def test_revoking_replaces_the_certificate_and_its_key(self) -> Deferred[None]:
        """Revoking replaces the certificate and its key, and revokes the old one at the CA.

        If the CA fails after the replacement, repeating the command still revokes the old one.
        """

        async def work() -> None:
            self.begin("shop.ood-test.com")
            before = await self.served("shop.ood-test.com")
            down = AcmeError("network", "the CA can't be reached")
            patch = self.patch(AcmeClient, "revoke", lambda *_: fail(down))
            await self.assertFailure(self.part.revoke_certificate("shop.ood-test.com"), AcmeError)
            patch.restore()
            await self.part.revoke_certificate("shop.ood-test.com")
            after = await self.served("shop.ood-test.com")
            self.assertNotEqual(after.fingerprint, before.fingerprint)
            self.assertNotEqual(after.key_pem, before.key_pem)
            http = CaHttpClient(reactor, self.clock, Path(self.ca.ca_file))
            self.addCleanup(http.close)
            key = AccountFiles(self.directory / "accounts", self.ca.url).key()
            session = AcmeSession(http, self.clock, wall_time, self.ca.url, key)
            with self.assertRaises(AcmeError) as caught:
                await AcmeClient(session, self.clock).revoke(before.chain_pem)
            self.assertEqual(caught.exception.kind, "alreadyRevoked")

        return Deferred.fromCoroutine(work())

    def test_certificate_is_served_after_a_restart_with_the_ca_down(self) -> Deferred[None]:
        """After a restart the certificate is served immediately, even with the CA down."""

        async def work() -> None:
            self.begin("shop.ood-test.com")
            before = await self.served("shop.ood-test.com")
            await self.part.stopService()
            self.ca.stop_ca()
            self.part = self.make()
            self.part.converge(self.document)
            self.assertEqual(shown(self.part, "shop.ood-test.com"), before)
            self.part.startService()
            self.assertEqual(shown(self.part, "shop.ood-test.com"), before)

        return Deferred.fromCoroutine(work())


class CustomerTests(PartCase):
    """A CA that requires external account binding."""

    binding = ("kid-1", "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W")

    def test_setting_a_missing_binding_triggers_a_retry(self) -> Deferred[None]:
        """A missing binding is reported, and setting it triggers a successful retry."""
        secret = self.directory / "secret"

        async def work() -> None:
            self.begin("shop.ood-test.com")
            await self.until(
                lambda: "set acmeEabKid" in str(self.part.app_certificate("shop")), "the reason"
            )
            secret.write_text(self.binding[1])
            secret.chmod(0o600)
            file = str(secret)
            self.begin("shop.ood-test.com", acme_eab_kid="kid-1", acme_eab_key_file=file)
            await self.served("shop.ood-test.com")

        return Deferred.fromCoroutine(work())


class StopTests(PartCase):
    def test_again_and_again(self) -> Deferred[None]:
        """Repeated restarts at varying points of an order still end with certificates."""

        async def work() -> None:
            for number in range(12):
                self.begin("shop.ood-test.com", "www.ood-test.com")
                await deferLater(reactor, number * 0.03)
                await self.part.stopService()
                self.part = self.make()
            self.begin("shop.ood-test.com", "www.ood-test.com")
            await self.served("shop.ood-test.com")
            await self.served("www.ood-test.com")
            self.assertEqual(list((self.directory / "orders").iterdir()), [])

        return Deferred.fromCoroutine(work())


class ManyTests(PartCase):
    """Many names, and a CA that refuses most nonces."""

    nonce_reject = 60

    def test_each_of_many_names_gets_its_certificate(self) -> Deferred[None]:
        """Every name gets its certificate, even with more names than are ordered at once."""
        names = [f"n{number}.ood-test.com" for number in range(13)]

        async def work() -> None:
            self.begin(*names)
            for name in names:
                await self.served(name)

        return Deferred.fromCoroutine(work())


class UnusedTests(TestCase):
    """Nothing is loaded and no CA is contacted unless a certificate is needed."""

    def test_nothing_is_created_without_terms_or_with_https_off(self) -> None:
        directory = Path(self.mktemp()).absolute()
        part = CertificateService(
            directory, reactor, MonotonicClock(reactor), root=False, run=run_command
        )
        part.startService()
        self.addCleanup(part.stopService)
        part.converge(document(("shop.ood-test.com",)))
        app = part.app_certificate("shop")
        assert app is not None
        self.assertEqual(app.state, "terms")
        self.assertIn("acmeAgreeTos", app.trouble[0])
        self.assertIsNone(shown(part, "shop.ood-test.com"))
        off = document(("shop.ood-test.com",), acme_agree_tos=True)
        settings = msgspec.structs.replace(off.settings, https_port=0)
        part.converge(msgspec.structs.replace(off, settings=settings))
        self.assertIsNone(part.app_certificate("shop"))
        self.assertIsNone(shown(part, "shop.localhost"))
        self.assertFalse(directory.exists())

    def test_local_name_gets_its_certificate_at_the_first_handshake(self) -> None:
        directory = Path(self.mktemp()).absolute()
        part = CertificateService(
            directory, reactor, MonotonicClock(reactor), root=False, run=run_command
        )
        part.startService()
        self.addCleanup(part.stopService)
        part.converge(document(()))
        self.assertFalse(directory.exists())
        found = shown(part, "shop.localhost")
        assert found is not None
        self.assertEqual(found.source, "self-signed")
        self.assertIsNone(shown(part, "other.localhost"))
        self.assertIsNone(shown(part, "evil.example.com"))
