"""The issuing service against the in-memory CA: ordering, retries and renewal."""

from __future__ import annotations

import stat
from datetime import timedelta
from itertools import pairwise
from pathlib import Path

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from twisted.trial.unittest import SynchronousTestCase
from zope.interface.verify import verifyObject

from ood.certs.core.schedule import FAILURE_PAUSES_SECONDS
from ood.certs.errors import AcmeError
from ood.certs.interfaces import ICertificateStore, IResponder
from ood.certs.pem import split_pem
from ood.certs.responders import TlsResponder
from tests.certs.ca import Machine, Other

NAME = "shop.example.com"
HOUR = 3600.0
DAY = 86_400.0


class IssuingCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.directory = Path(self.mktemp()).absolute()
        self.machine = Machine(self.directory)
        self.ca = self.machine.ca

    def pem(self, name: str = NAME) -> bytes:
        return (self.directory / "acme" / f"{name.replace('*', '_')}.pem").read_bytes()

    def serial(self, name: str = NAME) -> str:
        return self.machine.issued.by_name[name].certificate.fingerprint


class FirstTests(IssuingCase):
    """Names without a certificate."""

    def test_certificate_is_ordered_at_once_and_stored_privately(self) -> None:
        """A certificate is ordered immediately and stored as key plus chain, owner-only."""
        self.machine.start(NAME)
        self.machine.turn(10)
        kinds = [one.splitlines()[0] for one in split_pem(self.pem())]
        self.assertEqual(kinds, [b"-----BEGIN PRIVATE KEY-----", b"-----BEGIN CERTIFICATE-----"])
        for path in self.directory.rglob("*"):
            self.assertEqual(stat.S_IMODE(path.stat().st_mode) & 0o077, 0, path)
        self.assertEqual(list((self.directory / "orders").iterdir()), [])
        self.assertEqual(self.machine.http.answers, {})
        self.assertNotIn("PRIVATE", repr(self.machine.issued.by_name[NAME]))

    def test_stored_certificate_is_used_after_a_restart(self) -> None:
        """After a restart the stored certificate is used without a new order."""
        self.machine.start(NAME)
        self.machine.turn(10)
        before = self.pem()
        self.successResultOf(self.machine.service.stopService())
        self.machine.start(NAME)
        self.machine.turn(HOUR)
        self.assertEqual(self.pem(), before)
        self.assertEqual(len(self.ca.orders), 1)

    def test_empty_file_means_that_a_certificate_is_wanted(self) -> None:
        """An empty file means that a certificate is wanted, as in txacme."""
        self.successResultOf(self.machine.store.store(NAME, []))
        self.assertEqual(self.successResultOf(self.machine.store.as_dict()), {NAME: []})
        self.machine.start(NAME)
        self.machine.turn(10)
        self.assertIn(NAME, self.machine.issued.by_name)

    def test_one_bad_name(self) -> None:
        """A name that fails validation does not block other names."""
        self.ca.bad.add("bad.example.com")
        service = self.machine.start("bad.example.com", NAME)
        self.machine.turn(10)
        self.assertEqual(list(self.machine.issued.by_name), [NAME])
        problem = service.journal.entry("bad.example.com").problem
        self.assertIn("a different server answers for this name", problem)
        self.assertIn("bad.example.com says no", problem)
        self.assertEqual(self.machine.panics, ["bad.example.com"])
        self.assertEqual(self.machine.explained, ["bad.example.com"])

    def test_concurrent_requests_for_a_name_share_one_order(self) -> None:
        service = self.machine.start()
        asked = [service.issue_cert(NAME) for _ in range(3)]
        self.machine.turn(10)
        for one in asked:
            self.successResultOf(one)
        self.assertEqual(len(self.ca.orders), 1)

    def test_at_most_ten_orders_are_placed_in_ten_seconds(self) -> None:
        self.machine.start(*(f"n{number}.example.com" for number in range(35)))
        self.machine.turn(60, 6000)
        moments = self.ca.asked("place")
        self.assertEqual(len(moments), 35)
        for first, eleventh in zip(moments, moments[10:], strict=False):
            self.assertGreaterEqual(eleventh - first, 9.99)

    def test_store_and_responders_implement_their_interfaces(self) -> None:
        """The store and responders implement the txacme-style interfaces."""
        verifyObject(ICertificateStore, self.machine.store)
        verifyObject(IResponder, self.machine.http)
        verifyObject(IResponder, TlsResponder(self.ca.now))


class FailureTests(IssuingCase):
    """CA outages and errors."""

    def test_down_for_an_hour(self) -> None:
        """The service backs off while the CA is down and succeeds once it is back."""
        self.ca.down = True
        self.machine.start(NAME)
        self.machine.turn(HOUR, 3600)
        tries = sorted(set(self.ca.asked("dir")))
        expected, moment = [0.0], 0.0
        for pause in FAILURE_PAUSES_SECONDS:
            moment += pause
            expected.append(moment)
        self.assertEqual(len(tries), len([one for one in expected if one <= HOUR]))
        for found, planned in zip(tries, expected, strict=False):
            self.assertLess(abs(found - planned), 8)
        self.ca.down = False
        self.machine.turn(HOUR, 3600)
        self.assertIn(NAME, self.machine.issued.by_name)
        self.assertEqual(self.machine.service.journal.entry(NAME).failures, 0)

    def test_pauses_over_a_restart(self) -> None:
        """The backoff survives restarts, so a crash loop does not hammer the CA."""
        self.ca.down = True
        self.machine.start(NAME)
        for _ in range(10):
            self.successResultOf(self.machine.service.stopService())
            self.machine.start(NAME)
            self.machine.turn(1)
        self.assertEqual(len(self.ca.asked("dir")), 1)

    def test_retry_after_is_honoured_as_seconds_and_as_a_date(self) -> None:
        """Retry-After on a 429 is honoured, both as seconds and as a date."""
        date = "Thu, 01 Jan 2026 05:00:00 GMT"
        self.ca.refusals["place"] = [
            (429, "rateLimited", {"retry_after": "7200"}),
            (429, "rateLimited", {"retry_after": date}),
        ]
        self.machine.start(NAME)
        self.machine.turn(6 * HOUR, 4000)
        first, second, third = self.ca.asked("place")
        self.assertEqual(first, 0)
        self.assertGreaterEqual(second, 2 * HOUR)
        self.assertGreaterEqual(third, 5 * HOUR)
        self.assertIn(NAME, self.machine.issued.by_name)

    def test_poll_retry_after(self) -> None:
        """Polling an authorization honours the CA's Retry-After."""
        self.ca.looks, self.ca.poll_after = 3, "20"
        self.machine.start(NAME)
        self.machine.turn(120, 1200)
        looks = self.ca.asked("authz")[1:]
        self.assertEqual(len(looks), 4)
        for before, after in pairwise(looks):
            self.assertGreaterEqual(after - before, 20)

    def test_transient_error_while_polling_does_not_abort_the_order(self) -> None:
        self.ca.refusals["order"] = [(429, "rateLimited", {"retry_after": "5"}), (503, "x", {})]
        self.machine.start(NAME)
        self.machine.turn(60)
        self.assertIn(NAME, self.machine.issued.by_name)
        self.assertEqual(len(self.ca.orders), 1)

    def test_client_keeps_retrying_through_bad_nonces(self) -> None:
        """The client keeps retrying through forty badNonce errors in a row."""
        self.ca.refusals["place"] = [(400, "badNonce", {})] * 40
        self.machine.start(NAME)
        self.machine.turn(10)
        self.assertIn(NAME, self.machine.issued.by_name)

    def test_server_error_at_the_ca_does_not_discard_the_order(self) -> None:
        """A server error at the CA neither triggers a diagnosis nor discards the order."""
        self.ca.refusals["finalize"] = [(500, "serverInternal", {}), (502, "x", {})]
        self.machine.start(NAME)
        self.machine.turn(HOUR)
        self.assertIn(NAME, self.machine.issued.by_name)
        self.assertEqual((len(self.ca.orders), self.machine.explained), (1, []))

    def test_endless_validation_times_out_and_is_retried(self) -> None:
        """A validation that never finishes times out and is retried."""
        self.ca.looks = 10_000
        service = self.machine.start(NAME)
        self.machine.turn(400)
        self.assertIn("did not finish", service.journal.entry(NAME).problem)
        self.ca.looks = 1
        self.machine.turn(HOUR)
        self.assertIn(NAME, self.machine.issued.by_name)
        self.assertEqual(len(self.ca.orders), 1)

    def test_next_challenge_type_is_tried_after_a_failure(self) -> None:
        self.machine.responders = [Other("http-01"), Other("tls-alpn-01")]
        self.ca.bad.add(NAME)
        self.machine.start(NAME)
        self.machine.turn(25 * 60)
        self.assertEqual(self.ca.chosen, ["http-01", "tls-alpn-01", "http-01"])

    def test_wildcard_needs_a_dns_hook(self) -> None:
        """A wildcard needs dns-01; without a DNS hook, the error names the setting."""
        self.machine.start("*.example.com")
        self.machine.turn(5)
        problem = self.machine.service.journal.entry("*.example.com").problem
        self.assertIn("acmeDnsHook", problem)
        self.assertEqual(self.ca.orders, [])
        self.machine.responders.append(Other("dns-01"))
        self.successResultOf(self.machine.service.stopService())
        self.machine.start("*.example.com")
        self.machine.turn(2 * HOUR)
        self.assertEqual(self.ca.chosen, ["dns-01"])
        self.assertTrue((self.directory / "acme" / "_.example.com.pem").exists())
        self.successResultOf(self.machine.service.stopService())
        self.machine.start("*.example.com")
        self.assertIn("*.example.com", self.machine.issued.by_name)

    def test_stop_while_polling(self) -> None:
        """Stopping mid-order leaves no timer or token and does not count as a failure."""
        self.ca.looks = 10_000
        service = self.machine.start(NAME)
        asked = service.issue_cert(NAME)
        self.machine.turn(5)
        self.assertNotEqual(self.machine.http.answers, {})
        self.successResultOf(service.stopService())
        self.failureResultOf(asked)
        self.assertEqual(self.machine.http.answers, {})
        self.assertEqual(self.machine.clock.getDelayedCalls(), [])
        self.assertEqual(service.journal.entry(NAME).failures, 0)

    def test_error_for_an_unknown_profile_lists_the_offered_ones(self) -> None:
        self.ca.profiles = {"classic": "x", "shortlived": "y"}
        self.machine.profile = "tiny"
        self.machine.start(NAME)
        problem = self.machine.service.journal.entry(NAME).problem
        self.assertIn("tiny; it has classic, shortlived", problem)
        self.machine.profile = "shortlived"
        self.successResultOf(self.machine.service.stopService())
        self.machine.start(NAME)
        self.machine.turn(HOUR)
        self.assertEqual(self.ca.orders[0]["profile"], "shortlived")


class RenewalTests(IssuingCase):
    def obtained(self, lifetime: timedelta) -> None:
        self.ca.lifetime = lifetime
        self.machine.start(NAME)
        self.machine.turn(10)
        self.assertEqual(len(self.ca.orders), 1)

    def test_certificate_is_renewed_30_days_before_it_expires(self) -> None:
        """A certificate is renewed 30 days before it expires, and no earlier."""
        self.obtained(timedelta(days=100))
        self.machine.turn(69 * DAY)
        self.assertEqual(len(self.ca.orders), 1)
        self.machine.turn(1.2 * DAY)
        self.assertEqual(len(self.ca.orders), 2)
        self.assertGreater(self.machine.end_of(NAME), 160 * DAY)

    def test_six_day_certificate_is_renewed_with_a_third_left(self) -> None:
        self.obtained(timedelta(days=6))
        self.machine.turn(3.9 * DAY)
        self.assertEqual(len(self.ca.orders), 1)
        self.machine.turn(0.2 * DAY)
        self.assertEqual(len(self.ca.orders), 2)

    def test_failed_renewals_panic_only_in_the_last_15_days(self) -> None:
        """Failed renewals escalate to a panic only in the last 15 days."""
        self.obtained(timedelta(days=90))
        self.ca.down = True
        self.machine.turn(74 * DAY, 2000)
        self.assertEqual(self.machine.panics, [])
        self.machine.turn(2 * DAY, 2000)
        self.assertIn(NAME, self.machine.panics)
        self.assertIn(NAME, self.machine.issued.by_name)
        before = self.serial()
        self.ca.down = False
        self.machine.turn(DAY)
        self.assertNotEqual(self.serial(), before)

    def test_ca_can_request_early_renewal(self) -> None:
        """The CA can request early renewal; the new order names the certificate it replaces."""
        self.ca.window = (50 * DAY, 51 * DAY)
        self.obtained(timedelta(days=90))
        self.assertNotIn("replaces", self.ca.orders[0])
        first = self.machine.issued.by_name[NAME].leaf.ari_id
        self.machine.turn(10 * DAY)
        self.ca.early.add(first)
        self.machine.turn(DAY)
        self.assertEqual(self.ca.orders[1]["replaces"], first)
        self.assertEqual(len(self.ca.orders), 2)
        self.assertLess(len(self.ca.asked("renewal")), 50)

    def test_renewal_info_in_the_past(self) -> None:
        """A renewal window that is always in the past causes only a few orders."""
        self.ca.window = (0, 60)
        self.obtained(timedelta(days=90))
        self.machine.turn(DAY, 2000)
        self.assertLessEqual(len(self.ca.orders), 5)

    def test_invalid_renewal_info_does_not_trigger_a_renewal(self) -> None:
        """An inverted window or an error response does not trigger a renewal.

        The CA is still polled occasionally.
        """
        self.ca.window = (51 * DAY, 50 * DAY)
        self.obtained(timedelta(days=90))
        self.machine.turn(DAY)
        self.assertIn(len(self.ca.asked("renewal")), range(2, 26))
        self.ca.refusals["renewal"] = [(500, "serverInternal", {})] * 1000
        self.machine.turn(2 * DAY)
        self.assertLess(len(self.ca.asked("renewal")), 100)
        self.assertEqual(len(self.ca.orders), 1)

    def test_renewal_info_of_expired(self) -> None:
        """The CA is not asked about a certificate that has expired."""
        self.ca.window = (80 * DAY, 81 * DAY)
        self.obtained(timedelta(days=90))
        self.ca.refusals["place"] = [(500, "serverInternal", {})] * 10_000
        self.machine.turn(91 * DAY, 2000)
        asked = len(self.ca.asked("renewal"))
        self.machine.turn(5 * DAY, 2000)
        self.assertEqual(len(self.ca.asked("renewal")), asked)

    def test_window_is_kept(self) -> None:
        """The time chosen within the window is stable across polls and restarts."""
        self.ca.window = (40 * DAY, 50 * DAY)
        self.obtained(timedelta(days=90))
        window = self.machine.service.journal.entry(NAME).window
        assert window is not None
        self.machine.turn(5 * DAY)
        self.successResultOf(self.machine.service.stopService())
        self.machine.start(NAME)
        self.machine.turn(5 * DAY)
        again = self.machine.service.journal.entry(NAME).window
        assert again is not None
        self.assertEqual(window.chosen, again.chosen)
        self.assertGreater(again.next_poll, window.next_poll)

    def test_asked_too_early(self) -> None:
        """A failed manual renewal of a good certificate is reported only to the caller."""
        service = self.machine.start(NAME)
        self.machine.turn(10)
        self.ca.down = True
        asked = service.issue_cert(NAME)
        self.machine.turn(10)
        self.failureResultOf(asked, AcmeError)
        entry = service.journal.entry(NAME)
        self.assertEqual((entry.failures, entry.problem), (0, ""))

    def test_trouble_ends_with_its_cause(self) -> None:
        """retry_all clears recorded failures, so they are not blamed on a newly chosen CA."""
        self.ca.down = True
        service = self.machine.start(NAME)
        self.machine.turn(10)
        self.assertIn("can't be reached", service.journal.entry(NAME).problem)
        service.journal.retry_all()
        entry = service.journal.entry(NAME)
        self.assertEqual((entry.failures, entry.problem, entry.next_try), (0, "", 0.0))

    def test_changing_the_profile_reissues_immediately(self) -> None:
        """Changing the profile reissues immediately, even if the new lifetime is shorter."""
        self.obtained(timedelta(days=90))
        before = self.serial()
        self.ca.profiles, self.machine.profile = {"shortlived": ""}, "shortlived"
        self.ca.lifetime = timedelta(days=6)
        self.successResultOf(self.machine.service.stopService())
        self.machine.start(NAME)
        self.machine.turn(10)
        self.assertNotEqual(self.serial(), before)


class WorseTests(IssuingCase):
    """An unusable certificate from the CA does not replace the current one."""

    def refused(self, reason: str) -> None:
        before = self.pem()
        asked = self.machine.service.issue_cert(NAME)
        self.machine.turn(10)
        self.assertIn(reason, str(self.failureResultOf(asked).value))
        self.assertEqual(self.pem(), before)
        self.successResultOf(self.machine.service.stopService())
        self.machine.start(NAME)
        self.assertEqual(len(self.machine.issued.by_name), 1)

    def setUp(self) -> None:
        super().setUp()
        self.machine.start(NAME)
        self.machine.turn(10)

    def test_certificate_that_expires_earlier_is_accepted(self) -> None:
        """A certificate that expires earlier is accepted, as the current one may be revoked."""
        before, self.ca.lifetime = self.pem(), timedelta(days=64)
        asked = self.machine.service.issue_cert(NAME)
        self.machine.turn(10)
        self.successResultOf(asked)
        self.assertNotEqual(self.pem(), before)

    def test_expired_certificate_is_rejected(self) -> None:
        self.ca.lifetime = timedelta(minutes=-1)
        self.refused("has expired")

    def test_certificate_for_another_name_is_rejected(self) -> None:
        self.ca.spoil = lambda request: request_for("other.example.com", request)
        self.refused(f"not valid for {NAME}")

    def test_certificate_for_another_key_is_rejected(self) -> None:
        self.ca.spoil = lambda _: request_for(NAME)
        self.refused("key does not belong")


def request_for(name: str, like: x509.CertificateSigningRequest | None = None):
    """Return a CSR for ``name`` with a new key, or with the key of ``like``."""
    key = ec.generate_private_key(ec.SECP256R1())
    builder = x509.CertificateSigningRequestBuilder().subject_name(x509.Name([]))
    alternative = x509.SubjectAlternativeName([x509.DNSName(name)])
    made = builder.add_extension(alternative, False).sign(key, hashes.SHA256())
    if like is None:
        return made

    class Mixed:
        extensions = made.extensions
        public_key = like.public_key

    return Mixed()
