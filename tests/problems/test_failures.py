"""Which errors make a site a failing one, and what ends that."""

from __future__ import annotations

import random
from collections.abc import Iterable

from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App
from ood.problems.sources.core.failures import FailureDetector, ResponseCounts
from ood.problems.sources.core.pages import FailingPages, RepeatedFailures
from ood.problems.sources.errors import LOOK_SECONDS, count_responses
from ood.traffic.traffic import HANDOFF, PAGE, AppRequestStats

NONE, ERROR, SUCCESS = ResponseCounts(), ResponseCounts(failed=1), ResponseCounts(served=1)
HOUR = 360


class FailureTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.now = 0.0
        self.has_worked = True
        self.failures = FailureDetector(self.now)

    def verdicts(self, periods: Iterable[ResponseCounts], *, home_works: bool = True) -> list[bool]:
        """Return whether the site fails after each period."""
        found = []
        for period in periods:
            self.now += LOOK_SECONDS
            self.failures.add(self.now, period)
            if self.failures.wants_home:
                self.failures.add_home(self.now, works=home_works, has_worked=self.has_worked)
            found.append(self.failures.failing)
        return found

    def test_single_errors_are_no_problem(self) -> None:
        self.assertNotIn(True, self.verdicts([ERROR, *[NONE] * 40] * 5))
        self.assertTrue(self.failures.is_over)

    def test_errors_that_made_a_crash_last_until_visitors_are_served(self) -> None:
        self.assertNotIn(True, self.verdicts([*[ERROR] * 4, *[NONE] * 6]))
        self.failures.confirm()
        self.assertNotIn(False, self.verdicts([NONE] * HOUR))
        self.assertFalse(self.verdicts([SUCCESS] * 10)[-1])

    def test_burst_of_errors_and_a_single_one_are_no_problem(self) -> None:
        burst = [ResponseCounts(served=5, failed=50)] * 3
        self.assertNotIn(True, self.verdicts([*burst, SUCCESS, SUCCESS, ERROR, SUCCESS]))

    def test_few_errors_of_a_busy_site_are_no_problem(self) -> None:
        self.assertNotIn(True, self.verdicts([ResponseCounts(served=1000, failed=10)] * HOUR))

    def test_scanner_that_causes_errors_is_no_problem(self) -> None:
        self.assertNotIn(
            True, self.verdicts([ResponseCounts(served=1, refused=90, failed=9)] * HOUR)
        )

    def test_page_that_keeps_failing_is_a_problem_among_any_number_of_refusals(self) -> None:
        refusals, again = (
            ResponseCounts(refused=50),
            ResponseCounts(refused=50, failed=1, repeated=1),
        )
        self.assertTrue(self.verdicts([*[refusals] * 5, again] * 3)[-1])

    def test_home_page_that_has_never_worked_raises_no_alarm(self) -> None:
        self.has_worked = False
        self.failures.doubt()
        self.assertNotIn(True, self.verdicts([NONE, ERROR, *[NONE] * 40], home_works=False))
        self.assertTrue(self.failures.is_over)

    def test_home_page_that_has_never_worked_does_not_prolong_a_problem(self) -> None:
        self.has_worked = False
        self.assertTrue(self.verdicts([ERROR] * 5, home_works=False)[-1])
        self.assertFalse(self.verdicts([SUCCESS] * 10, home_works=False)[-1])

    def test_two_visitors_a_minute_who_all_get_errors_are_a_problem(self) -> None:
        self.assertTrue(self.verdicts([ERROR, NONE, NONE, ERROR, NONE, NONE, ERROR])[-1])

    def test_part_of_a_busy_site_is_a_problem_within_a_minute_and_stays_one(self) -> None:
        self.verdicts([ResponseCounts(served=1000, failed=1)] * HOUR)
        chance = random.Random(1)
        counts = (sum(chance.random() < 0.1 for _ in range(50)) for _ in range(HOUR))
        verdicts = self.verdicts(ResponseCounts(50 - failed, 10, failed) for failed in counts)
        self.assertNotIn(False, verdicts[5:])
        self.assertFalse(self.verdicts([ResponseCounts(served=50)] * 3)[-1])

    def test_problem_lasts_while_only_scanners_come(self) -> None:
        self.verdicts([ERROR] * 5)
        self.assertNotIn(False, self.verdicts([NONE, ResponseCounts(refused=20)] * HOUR))
        self.assertEqual(self.verdicts([ResponseCounts(served=10)]), [False])

    def test_success_for_another_path_does_not_end_the_problem(self) -> None:
        self.verdicts([ERROR] * 5)
        self.assertNotIn(False, self.verdicts([NONE, NONE, SUCCESS] * 3))

    def test_errors_in_batches_are_one_problem(self) -> None:
        batches = [ResponseCounts(served=5, failed=8), *[ResponseCounts(served=9)] * 3]
        self.verdicts(batches * 5)
        self.assertNotIn(False, self.verdicts(batches * 20))

    def test_monitor_does_not_end_the_problem_while_the_home_page_fails(self) -> None:
        self.verdicts([ERROR] * 5, home_works=False)
        self.assertNotIn(False, self.verdicts([SUCCESS] * HOUR, home_works=False))
        self.assertFalse(self.verdicts([ResponseCounts(served=1000)], home_works=False)[-1])

    def test_monitor_does_not_hide_a_home_page_that_fails_for_one_visitor(self) -> None:
        self.assertTrue(self.verdicts([ERROR, *[SUCCESS] * 5], home_works=False)[-1])

    def test_visitors_who_are_served_outweigh_a_home_page_that_fails_for_ood(self) -> None:
        periods = [ERROR, *[ResponseCounts(served=5)] * 40]
        self.assertNotIn(True, self.verdicts(periods, home_works=False))

    def test_files_that_are_served_do_not_hide_a_home_page_that_hangs(self) -> None:
        def verdict(*, home_works: bool) -> bool:
            self.failures.doubt()
            return self.verdicts([ResponseCounts(served=50, refused=10)], home_works=home_works)[0]

        self.assertNotIn(False, [verdict(home_works=False) for _ in range(HOUR)][5:])
        self.assertFalse([verdict(home_works=True) for _ in range(3)][-1])

    def test_visitors_who_give_up_are_a_problem_only_if_the_home_page_fails(self) -> None:
        self.failures.doubt()
        self.assertNotIn(True, self.verdicts([ResponseCounts(refused=1)] * 10))
        self.assertTrue(self.failures.is_over)
        self.failures.doubt()
        self.assertTrue(self.verdicts([NONE] * 5, home_works=False)[-1])

    def test_home_page_ends_the_problem_if_the_last_visitor_left_at_the_repair(self) -> None:
        self.assertTrue(self.verdicts([ERROR] * 5, home_works=False)[-1])
        self.assertFalse(self.verdicts([ERROR, NONE, NONE])[-1])

    def test_restart_of_ood_ends_the_problem_only_if_the_home_page_had_failed(self) -> None:
        self.failures = FailureDetector(self.now, failing=True)
        self.assertNotIn(False, self.verdicts([NONE] * HOUR))
        self.failures = FailureDetector(self.now, failing=True, home_fails=True)
        self.assertFalse(self.verdicts([NONE] * 3)[-1])

    def test_hiccup_of_the_home_page_does_not_end_the_errors_of_another_page(self) -> None:
        self.verdicts([ERROR] * 5)
        self.verdicts([ERROR], home_works=False)
        self.assertFalse(self.failures.home_works)
        self.assertNotIn(False, self.verdicts([NONE] * HOUR))
        self.assertTrue(self.failures.home_works)

    def test_home_page_that_works_now_and_then_does_not_end_the_problem(self) -> None:
        self.verdicts([ERROR] * 5, home_works=False)
        for successes in (1, 2, 5, 20):
            self.verdicts([NONE] * 3, home_works=False)
            self.assertNotIn(False, self.verdicts([NONE] * successes))
        self.assertFalse(self.verdicts([NONE] * 20)[-1])


class PageTests(SynchronousTestCase):
    def test_only_pages_that_have_failed_in_an_earlier_period_are_repeated(self) -> None:
        pages = FailingPages()
        self.assertEqual(pages.add(0, errors=[("/order/17", 5), ("/a1", 1)]).repeated, 0)
        self.assertEqual(pages.add(10, errors=[("/order/18", 2), ("/a2", 1)]).repeated, 2)
        self.assertEqual(pages.add(1000, errors=[("/order/18", 2)]).repeated, 0)
        self.assertTrue(pages.is_empty(2000))

    def test_long_poll_that_is_sometimes_answered_does_not_hang(self) -> None:
        pages, given_up = FailingPages(), [("/poll", 3), ("/cart", 1)]
        self.assertEqual(pages.add(0, given_up=given_up, slow=[("/poll", 1)]), RepeatedFailures())
        self.assertEqual(pages.add(10, given_up=given_up), RepeatedFailures(hung=1, page="/cart"))


class ResponseTests(SynchronousTestCase):
    def test_own_errors_count_but_neither_own_redirects_nor_errors_for_scanners(self) -> None:
        traffic = AppRequestStats("shop")
        for via, status, path in (
            (HANDOFF, 200, b"/"),
            (PAGE, 308, b"/"),
            (PAGE, 503, b"/cart"),
            (HANDOFF, 500, b"/wp-login.php"),
            (HANDOFF, 500, b"/.env"),
        ):
            traffic.tally(via).count(0, status, 0, 0)
            if status >= 500:
                traffic.count_notable(path, status, 1)
        self.assertEqual(
            count_responses(traffic, App()), ResponseCounts(served=1, refused=2, failed=1)
        )
