"""The ACME client against pebble, a strict test CA that deliberately rejects some nonces."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.trial.unittest import TestCase

from ood.certs.account import AccountRecord, AcmeSession, ExternalAccountBinding
from ood.certs.client import AcmeClient
from ood.certs.errors import AcmeError
from ood.certs.http import CaHttpClient
from ood.certs.jose import AccountKey
from ood.certs.pem import load_pair, new_key, top_issuer
from ood.certs.responders import DnsHookResponder, HttpResponder, TlsResponder
from ood.common.clock import MonotonicClock, wall_time
from tests.certs.contract import CaContract
from tests.support.commands import run_command
from tests.support.pebble import MISSING, Pebble, serve_http, serve_tls

BINDING = ("kid-1", "zWNDZM6eQGHWpSRTPal5eIUYFTu7EajVIoguysqZ9wG44nMEtx3MUAsUDkMTQ12W")


class Answers:
    """The challenge lookups that an edge would make."""

    def __init__(self, http: HttpResponder, tls: TlsResponder) -> None:
        self.http = http
        self.tls = tls
        self.spoiled = b""

    def token(self, host: str, path_token: str) -> bytes | None:
        return self.spoiled or self.http.answers.get(path_token)

    def challenge(self, server_name: str) -> Any:
        return self.tls.certificates().get(server_name)


class PebbleCase(TestCase):
    """Starts a fresh CA for each test."""

    if MISSING:
        skip = MISSING
    timeout = 120
    nonce_reject = 20
    binding: tuple[str, str] | None = None
    environment: Mapping[str, str] = {}

    def setUp(self) -> None:
        self.ca = Pebble(self.nonce_reject, self.binding, self.environment)
        self.addCleanup(self.ca.stop)
        self.ca.start()
        self.clock = MonotonicClock(reactor)
        self.http = HttpResponder()
        self.tls = TlsResponder(wall_time)
        self.answers = Answers(self.http, self.tls)
        for port in (
            serve_http(reactor, self.ca.http_port, self.answers),
            serve_tls(reactor, self.ca.tls_port, self.answers),
        ):
            self.addCleanup(port.stopListening)

    def client(self, key: AccountKey | None = None, **options: Any) -> AcmeClient:
        http = CaHttpClient(reactor, self.clock, self.ca.ca_file)
        self.addCleanup(http.close)
        key = key or AccountKey.generate()
        session = AcmeSession(http, self.clock, wall_time, self.ca.url, key, **options)
        return AcmeClient(session, self.clock)

    def hook(self) -> DnsHookResponder:
        directory = Path(self.mktemp())
        directory.mkdir()
        command = tuple(self.ca.hook())
        return DnsHookResponder(run_command, command, directory / "dns.json")

    async def gets(self, names: tuple[str, ...], responder: Any, client: AcmeClient | None = None):
        """Obtain a certificate and check its names and chain."""
        key = new_key("p384")
        chain = await (client or self.client()).issue(names, key, [responder])
        certificate, leaf = load_pair(key, b"".join(chain), "acme")
        self.assertEqual(set(certificate.names), set(names))
        self.assertGreater(len(chain), 1)
        return certificate, leaf


class IssueTests(PebbleCase):
    """Issuance with each challenge type."""

    def test_http_challenge_yields_a_certificate_and_leaves_no_token(self) -> Deferred[Any]:
        """http-01 yields a certificate and leaves no token behind."""

        async def work() -> None:
            await self.gets(("shop.ood-test.com",), self.http)
            self.assertEqual(self.http.answers, {})

        return Deferred.fromCoroutine(work())

    def test_tls_challenge_yields_a_certificate_and_leaves_nothing(self) -> Deferred[Any]:
        """tls-alpn-01 yields a certificate and leaves no challenge behind."""

        async def work() -> None:
            await self.gets(("shop.ood-test.com",), self.tls)
            self.assertEqual(self.tls.certificates(), {})

        return Deferred.fromCoroutine(work())

    def test_dns_challenge_validates_a_wildcard_with_its_base_name(self) -> Deferred[Any]:
        """dns-01 validates a wildcard and its base name together, then removes the records."""

        async def work() -> None:
            await self.gets(("ood-test.com", "*.ood-test.com"), self.hook())
            calls = self.ca.hook_calls()
            self.assertEqual(len([one for one in calls if one.startswith("add")]), 2)
            self.assertEqual(len([one for one in calls if one.startswith("remove")]), 2)

        return Deferred.fromCoroutine(work())

    def test_one_order_can_hold_thirty_names(self) -> Deferred[Any]:
        names = tuple(f"n{number}.ood-test.com" for number in range(30))
        return Deferred.fromCoroutine(self.gets(names, self.http))

    def test_account_is_found_again(self) -> Deferred[Any]:
        """The same key finds the same account, which is registered again if the CA forgot it."""

        async def work() -> None:
            key = AccountKey.load(AccountKey.generate().pem())
            client = self.client(key, email="a@ood-test.com")
            first = await client.session.account()
            again = await self.client(key, email="b@ood-test.com").session.account()
            self.assertEqual(first, again)
            self.ca.stop_ca()
            self.ca.start_ca()
            await self.gets(("shop.ood-test.com",), self.http, client)

        return Deferred.fromCoroutine(work())

    def test_second_revocation_fails(self) -> Deferred[Any]:
        """Revoking a certificate a second time fails with alreadyRevoked."""

        async def work() -> None:
            client = self.client()
            certificate, _ = await self.gets(("shop.ood-test.com",), self.http, client)
            await client.revoke(certificate.chain_pem)
            with self.assertRaises(AcmeError) as caught:
                await client.revoke(certificate.chain_pem)
            self.assertEqual(caught.exception.kind, "alreadyRevoked")

        return Deferred.fromCoroutine(work())


class ChainTests(PebbleCase):
    """A CA that offers chains to several roots."""

    environment = {"PEBBLE_ALTERNATE_ROOTS": "2", "PEBBLE_CHAIN_LENGTH": "2"}

    def test_chain_to_the_preferred_root_is_picked(self) -> Deferred[Any]:
        """The client picks the chain to the preferred root, or else the CA's default."""

        async def work() -> None:
            roots = [certificate_name(self.ca.root(number)) for number in range(3)]
            self.assertEqual(len(set(roots)), 3)
            for wanted, expected in zip([*roots, "Nobody"], [*roots, roots[0]], strict=True):
                names = ("shop.ood-test.com",)
                chain = await self.client().issue(
                    names, new_key("p384"), [self.http], preferred_chain=wanted
                )
                self.assertEqual(top_issuer(chain), expected)

        return Deferred.fromCoroutine(work())


def certificate_name(pem: str) -> str:
    return top_issuer([pem.encode()])  # a root is self-signed


class ContractTests(CaContract, PebbleCase):
    """Pebble satisfies the same contract as the in-memory CA."""

    def spoil(self, name: str) -> None:
        self.answers.spoiled = b"something else"


class ManyNoncesTests(PebbleCase):
    """The CA rejects 60% of valid nonces."""

    nonce_reject = 60

    def test_order_for_ten_names_still_succeeds(self) -> Deferred[Any]:
        names = tuple(f"n{number}.ood-test.com" for number in range(10))
        return Deferred.fromCoroutine(self.gets(names, self.http))


class BindingTests(PebbleCase):
    """A CA that requires external account binding."""

    binding = BINDING

    def test_only_the_right_secret_binds_the_account(self) -> Deferred[Any]:
        """The right secret works; a missing or wrong one fails without leaking it."""

        async def work() -> None:
            client = self.client(binding=ExternalAccountBinding(*BINDING))
            await self.gets(("shop.ood-test.com",), self.http, client)
            for wrong in (
                None,
                ExternalAccountBinding("kid-1", "d3Jvbmc"),
                ExternalAccountBinding("kid-1", "!"),
            ):
                with self.assertRaises(AcmeError) as caught:
                    await self.client(binding=wrong).session.account()
                self.assertNotIn("d3Jvbmc", str(caught.exception))

        return Deferred.fromCoroutine(work())

    def test_bound_account_works_without_the_secret(self) -> Deferred[Any]:
        """Once bound, the account works without the secret, from its URL or just its key."""

        async def work() -> None:
            key, kept = AccountKey.generate(), []
            first = self.client(key, binding=ExternalAccountBinding(*BINDING), keep=kept.append)
            first.session.email = "a@ood-test.com"
            url = await first.session.account()
            self.assertEqual(kept, [AccountRecord(url, ["mailto:a@ood-test.com"])])
            used_up = ExternalAccountBinding("kid-1", "d3Jvbmc")
            for record in (kept[0], None):
                client = self.client(key, binding=used_up, record=record, keep=kept.append)
                client.session.email = "b@ood-test.com"
                self.assertEqual(await client.session.account(), url)
                self.assertEqual(kept[-1].contact, ["mailto:b@ood-test.com"])
                await self.gets(("shop.ood-test.com",), self.http, client)

        return Deferred.fromCoroutine(work())
