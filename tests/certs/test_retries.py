"""How DNS decides when a failed validation is repeated."""

from __future__ import annotations

from tests.certs.ca import Other
from tests.certs.test_issuing import HOUR, NAME, IssuingCase

CLOUDFLARE, ELSEWHERE = "104.16.0.1", "203.0.113.7"


class RetryTests(IssuingCase):
    def setUp(self) -> None:
        super().setUp()
        self.machine.responders = [Other("http-01"), Other("tls-alpn-01")]

    def fail_for(self, seconds: float, *records: str) -> None:
        self.machine.records, self.ca.bad = [*records], {NAME}
        self.machine.start(NAME)
        self.machine.turn(seconds, 600)

    def assert_issued_soon_with(self, address: str) -> None:
        self.machine.records, self.ca.bad = [address], set()
        self.machine.turn(150)
        self.assertIn(NAME, self.machine.issued.by_name)

    def test_missing_record_costs_one_failure_and_is_named(self) -> None:
        self.fail_for(900)
        self.assertEqual(len(self.ca.orders), 1)
        problem = self.machine.service.journal.entry(NAME).problem
        self.assertIn("doesn't resolve: add an A record for 192.0.2.1", problem)

    def test_record_corrected_the_next_morning_is_noticed_after_a_restart(self) -> None:
        self.fail_for(10 * HOUR, ELSEWHERE)
        self.successResultOf(self.machine.service.stopService())
        self.machine.start(NAME)
        self.assert_issued_soon_with(self.machine.address)

    def test_wrong_record_behind_nat_leaves_an_attempt_for_its_correction(self) -> None:
        self.machine.address = "10.0.0.5"
        self.fail_for(0.9 * HOUR, ELSEWHERE)
        self.assertEqual(len(self.ca.orders), 4)
        self.assert_issued_soon_with("203.0.113.8")

    def test_renewal_just_before_the_ca_sees_a_correction_is_repeated(self) -> None:
        self.fail_for(10 * HOUR)
        self.machine.records = [self.machine.address]
        renewed = self.machine.service.issue_cert(NAME)
        self.machine.turn(5)
        self.failureResultOf(renewed)
        self.assert_issued_soon_with(self.machine.address)

    def test_name_that_only_the_ca_can_resolve_gets_its_certificate(self) -> None:
        self.fail_for(60)
        self.ca.bad.clear()
        self.machine.service.want([NAME, "blog.example.com"])
        self.machine.turn(10)
        self.assertIn("blog.example.com", self.machine.issued.by_name)
        self.machine.turn(HOUR / 2)
        self.assertIn(NAME, self.machine.issued.by_name)

    def test_rotating_addresses_stay_within_the_limit(self) -> None:
        self.fail_for(1, ELSEWHERE)
        for minute in range(59):
            self.machine.records = [f"198.51.100.{minute}"]
            self.machine.turn(60, 10)
        self.assertLessEqual(len(self.ca.orders), 5)

    def test_tls_is_not_tried_through_a_trusted_proxy(self) -> None:
        self.fail_for(HOUR, CLOUDFLARE)
        self.assertEqual({*self.ca.chosen}, {"http-01"})

    def test_renewal_by_hand_succeeds_if_any_method_works(self) -> None:
        self.fail_for(10, ELSEWHERE)
        for blocked in ("tls-alpn-01", "http-01"):
            self.ca.bad = {blocked}
            renewed = self.machine.service.issue_cert(NAME, every_method=True)
            self.machine.turn(10)
            self.successResultOf(renewed)
