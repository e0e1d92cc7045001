"""Pure certificate logic: names, renewal times and error messages."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.certs.core.plan import covers_name, is_local, plan_certificates, why_not_public
from ood.certs.core.schedule import (
    FAILURE_PAUSES_SECONDS,
    HOPELESS_PAUSE_SECONDS,
    ORDERS_MAX,
    ORDERS_WINDOW_SECONDS,
    RETRY_AFTER_MAX_SECONDS,
    LeafInfo,
    OrderRateLimit,
    RenewalState,
    RenewalWindow,
    Validity,
    backoff_seconds,
    renewal_state,
    renewal_time,
    why_unfit,
    why_worse,
)
from ood.certs.errors import DETAIL_CHARACTERS, MEANINGS, error_from_problem, explain_acme_error
from ood.model.values.hostnames import wildcard_of

DAY = 86_400.0


class NameTests(SynchronousTestCase):
    """Which names are eligible for a public CA."""

    def test_internet_names_are_public(self) -> None:
        """Internet names are public, including wildcards and punycode."""
        for name in ("example.com", "*.example.com", "xn--bcher-kva.example", "a.b.c.de"):
            self.assertEqual(why_not_public(name), "", name)
            self.assertFalse(is_local(name), name)

    def test_private_and_unsignable_names_are_rejected_with_a_reason(self) -> None:
        """Private names and names that no CA would sign are rejected with a reason."""
        for name, reason in (
            ("localhost", "not a fully qualified"),
            ("shop.localhost", "under .localhost"),
            ("printer.local", "under .local"),
            ("db.internal", "under .internal"),
            ("shop.test", "under .test"),
            ("nas.home.arpa", "under .home.arpa"),
            ("1.168.192.in-addr.arpa", "under .arpa"),
            ("x.onion", "under .onion"),
            ("intranet", "not a fully qualified"),
            ("*.com", "not a fully qualified"),
            ("192.0.2.1", "is an IP address"),
            ("2001:db8::1", "is an IP address"),
            ("my_shop.example.com", "my_shop in"),
            ("-a.example.com", "-a in"),
            ("a..example.com", "an empty label in"),
        ):
            self.assertIn(reason, why_not_public(name), name)

    def test_local_ca_covers_private_network_names(self) -> None:
        """The local CA covers private-network names, but not single words or wildcards."""
        for name in ("localhost", "shop.localhost", "a.b.test", "nas.home.arpa"):
            self.assertTrue(is_local(name), name)
        for name in ("intranet", "*.localhost", "mylocalhost", "192.168.0.1"):
            self.assertFalse(is_local(name), name)

    def test_wildcard_matches_exactly_one_label(self) -> None:
        names = ("example.com", "*.example.com")
        self.assertTrue(covers_name(names, "example.com"))
        self.assertTrue(covers_name(names, "a.example.com"))
        self.assertTrue(covers_name(names, "*.example.com"))
        self.assertFalse(covers_name(names, "a.b.example.com"))
        self.assertFalse(covers_name(["*.example.com"], "example.com"))
        self.assertFalse(covers_name(["a.example.com"], "*.example.com"))
        self.assertEqual(wildcard_of("a.b.example.com"), "*.b.example.com")


class PlanTests(SynchronousTestCase):
    def test_public_names_of_running_apps_are_ordered(self) -> None:
        """Public names of running apps are ordered; other names are local or have a reason."""
        hosts = {
            "shop.example.com": ("shop.example.com", "*.shop.example.com", "shop.localhost"),
            "old.example.com": ("old.example.com", "old.localhost"),
            "api": ("intranet", "api.localhost", "shop.example.com"),
        }
        made = plan_certificates(hosts, ["shop.example.com", "api"])
        self.assertEqual(made.public, ("shop.example.com", "*.shop.example.com"))
        self.assertEqual(
            made.local, {"localhost", "shop.localhost", "old.localhost", "api.localhost"}
        )
        self.assertEqual(list(made.without), ["intranet"])
        self.assertEqual(made.apps_of(["shop.example.com"]), ("shop.example.com", "api"))
        self.assertEqual(made.apps_of(["*.example.com"])[1:], ("old.example.com", "api"))


class ScheduleTests(SynchronousTestCase):
    """Renewal times, retry delays and rate limits."""

    def test_90_day_certificate_is_due_with_30_days_left(self) -> None:
        """A 90-day certificate is due with 30 days left and overdue with 15."""
        validity = Validity(0, 90 * DAY)
        for day, expected in (
            (0, RenewalState.VALID),
            (59, RenewalState.VALID),
            (61, RenewalState.REISSUE),
            (74, RenewalState.REISSUE),
            (76, RenewalState.PANIC),
            (100, RenewalState.PANIC),
        ):
            self.assertEqual(renewal_state(validity, day * DAY), expected, day)
        self.assertEqual(renewal_time(validity), 60 * DAY)

    def test_short_certificate_is_due_with_a_third_of_its_life_left(self) -> None:
        """Shorter certificates are due with a third of their life left, overdue with a sixth."""
        for days in (64, 45, 6):
            validity = Validity(0, days * DAY)
            self.assertEqual(renewal_state(validity, days * DAY * 0.66), RenewalState.VALID)
            self.assertEqual(renewal_state(validity, days * DAY * 0.68), RenewalState.REISSUE)
            self.assertEqual(renewal_state(validity, days * DAY * 0.84), RenewalState.PANIC)

    def test_window_of_the_ca_can_only_bring_renewal_forward(self) -> None:
        """The CA's window can only bring renewal forward, and not into the first hours."""
        validity = Validity(0, 90 * DAY)
        window = RenewalWindow(20 * DAY, 30 * DAY, 25 * DAY, 0)
        self.assertEqual(renewal_state(validity, 24 * DAY, window), RenewalState.VALID)
        self.assertEqual(renewal_state(validity, 25 * DAY, window), RenewalState.REISSUE)
        self.assertEqual(renewal_time(validity, window), 25 * DAY)
        late = RenewalWindow(80 * DAY, 81 * DAY, 80 * DAY, 0)
        self.assertEqual(renewal_state(validity, 61 * DAY, late), RenewalState.REISSUE)
        past = RenewalWindow(0, 1, 0, 0)
        self.assertEqual(renewal_state(validity, 3600, past), RenewalState.VALID)
        self.assertEqual(renewal_state(validity, 7 * 3600, past), RenewalState.REISSUE)

    @given(
        life=st.floats(60, 400 * DAY),
        now=st.floats(-DAY, 500 * DAY),
    )
    def test_certificate_stays_valid_until_the_next_change(self, life: float, now: float) -> None:
        """A certificate stays valid until exactly the time that next_change returns."""
        validity = Validity(0, life)
        valid = renewal_state(validity, now) is RenewalState.VALID
        self.assertEqual(valid, now < renewal_time(validity))

    def test_backoff_grows_from_a_minute_to_a_day(self) -> None:
        """Backoff as in CertMagic: 1, 2, 2, 5, 10 minutes, up to 6 hours; daily after 30 days."""
        minutes = [backoff_seconds(count) / 60 for count in range(1, 8)]
        self.assertEqual(minutes, [1, 2, 2, 5, 10, 20, 20])
        self.assertEqual(backoff_seconds(12), 6 * 3600)
        self.assertEqual(backoff_seconds(100), 6 * 3600)
        self.assertEqual(backoff_seconds(1000), HOPELESS_PAUSE_SECONDS)
        total = sum(backoff_seconds(count) for count in range(1, len(FAILURE_PAUSES_SECONDS) + 117))
        self.assertLess(abs(total / DAY - 30), 1)

    def test_retry_after_can_lengthen_but_never_shorten_a_delay(self) -> None:
        """Retry-After can lengthen a delay up to a cap, but never shortens it."""
        self.assertEqual(backoff_seconds(1, 7200), 7200)
        self.assertEqual(backoff_seconds(12, 5), 6 * 3600)
        self.assertEqual(backoff_seconds(1, 1e12), RETRY_AFTER_MAX_SECONDS)

    @given(st.lists(st.floats(0, 5), max_size=60))
    def test_no_window_contains_more_than_ten_orders(self, steps: list[float]) -> None:
        """No window contains more than ten orders, whenever they are requested."""
        rate, now, places = OrderRateLimit(), 0.0, []
        for step in steps:
            now += step
            wait = rate.reserve(now)
            self.assertGreaterEqual(wait, 0)
            places.append(now + wait)
        self.assertEqual(places, sorted(places))
        for first, next_one in zip(places, places[ORDERS_MAX:], strict=False):
            self.assertGreaterEqual(next_one - first, ORDERS_WINDOW_SECONDS - 1e-6)


class KeepingTests(SynchronousTestCase):
    """Whether a new certificate may replace the current one."""

    def test_fewer_names_or_an_earlier_start_make_a_certificate_worse(self) -> None:
        """Fewer names or an earlier start make a certificate worse, unless the old one expired."""
        old = LeafInfo(("a.de", "b.de"), Validity(0, 100))
        same = LeafInfo(("b.de", "a.de"), Validity(10, 110))
        self.assertEqual(why_worse(None, same, 50), "")
        self.assertEqual(why_worse(old, same, 50), "")
        self.assertIn("b.de", why_worse(old, LeafInfo(("a.de",), Validity(10, 110)), 50))
        self.assertIn("older", why_worse(old, LeafInfo(old.names, Validity(-10, 90)), 50))
        self.assertEqual(why_worse(old, LeafInfo(old.names, Validity(10, 90)), 50), "")
        self.assertEqual(why_worse(old, LeafInfo(("c.de",), Validity(100, 101)), 100), "")

    def test_certificate_is_unfit_if_expired_or_for_another_name(self) -> None:
        facts = LeafInfo(("*.a.de",), Validity(0, 100))
        self.assertEqual(why_unfit(facts, ["x.a.de"], 50), "")
        self.assertIn("a.de", why_unfit(facts, ["a.de"], 50))
        self.assertIn("expired", why_unfit(facts, ["x.a.de"], 100))


class ProblemTests(SynchronousTestCase):
    """Messages for ACME errors."""

    def test_every_known_error_type_has_an_explanation(self) -> None:
        """Every known error type has an explanation, followed by the CA's detail."""
        for kind, meaning in MEANINGS.items():
            self.assertEqual(explain_acme_error(kind, " no\n good "), f"{meaning}: no good")

    def test_unknown_and_malformed_problems_are_handled(self) -> None:
        """Unknown types, very long details and malformed problem documents are handled."""
        self.assertEqual(explain_acme_error("odd", "hm"), "the CA says: hm")
        self.assertLess(len(explain_acme_error("dns", "x" * 10_000)), DETAIL_CHARACTERS + 60)
        for plain in (None, [], {"type": 7, "detail": {}}, {"subproblems": [1, {}]}):
            self.assertTrue(error_from_problem(plain, 500).message)

    def test_unauthorized_refers_to_the_account_or_the_name(self) -> None:
        """An "unauthorized" response refers to the account; in a validation, to the name."""
        plain = {"type": "urn:ietf:params:acme:error:unauthorized", "detail": "no"}
        self.assertIn("rejects the account", error_from_problem(plain, 403).message)
        self.assertIn("a different server answers", error_from_problem(plain).message)
        self.assertEqual(error_from_problem(plain, 403).kind, "unauthorized")

    def test_subproblems_are_included_in_the_message(self) -> None:
        parts = [{"detail": "a is wrong"}, {"detail": "b too"}]
        error = error_from_problem({"type": "urn:ietf:params:acme:error:dns", "subproblems": parts})
        self.assertIn("a is wrong; b too", error.message)
        self.assertEqual(error.kind, "dns")
