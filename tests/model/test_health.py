"""When a server is used, by its checks and failed requests."""

from twisted.trial.unittest import SynchronousTestCase

from ood.model.monitoring.health import HealthState


class HealthTests(SynchronousTestCase):
    def test_failed_checks_mark_a_server_down_and_good_ones_up(self) -> None:
        """Several failed checks mark a server down, and two good checks bring it back."""
        one = HealthState().after_check(None, 3)
        one = one.after_check("no", 3).after_check("no", 3)
        self.assertTrue(one.usable(0))
        one = one.after_check("no", 3)
        self.assertFalse(one.usable(0))
        self.assertEqual("no", one.reason)
        one = one.after_check(None, 3)
        self.assertFalse(one.usable(0))
        one = one.after_check(None, 3)
        self.assertTrue(one.usable(0))
        self.assertEqual("", one.reason)

    def test_last_result_is_known_before_it_changes_the_state(self) -> None:
        """The last check's own result is known while it doesn't yet change the server's state."""
        one, seen = HealthState(checked=True), []
        for failure in (None, "no", "no", None, None, None):
            one = one.after_check(failure, 2, rise=3)
            seen.append((one.up, one.passed_last_check))
        self.assertEqual([up for up, _ in seen], [True, True, False, False, False, True])
        self.assertEqual([passed for _, passed in seen], [True, False, False, True, True, True])

    def test_the_first_check(self) -> None:
        """An unchecked server is usable, and its first check decides at once."""
        self.assertTrue(HealthState().usable(0))
        self.assertFalse(HealthState().after_check("no", 3).usable(0))

    def test_only_consecutive_failures_count(self) -> None:
        one = HealthState().after_check(None, 2)
        for _ in range(5):
            one = one.after_check("no", 2).after_check(None, 2)
        self.assertTrue(one.usable(0))

    def test_consecutive_failed_requests_disable_a_server_for_a_while(self) -> None:
        """Consecutive failed requests disable a server for a while; one more disables it again."""
        one = HealthState(checked=True)
        for _ in range(2):
            one = one.after_failure("lost", 100, 3, 10)
        self.assertTrue(one.usable(100))
        one = one.after_failure("lost", 100, 3, 10)
        self.assertFalse(one.usable(109))
        self.assertTrue(one.usable(110))
        self.assertFalse(one.after_failure("lost", 111, 3, 10).usable(120))
        self.assertTrue(one.after_answer().usable(101))
        self.assertEqual("", one.after_answer().reason)

    def test_a_good_check_is_no_answer(self) -> None:
        """A passed check doesn't shorten the time a server is disabled for failed requests."""
        one = HealthState(checked=True).after_failure("lost", 100, 1, 10).after_check(None, 3)
        self.assertFalse(one.usable(105))
        self.assertEqual("lost", one.reason)
