"""Request counters, and statistics over the last few seconds."""

from __future__ import annotations

from bisect import bisect_left

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.traffic import histogram
from ood.traffic.traffic import WINDOW_SECONDS, RequestCounts, recent_stats

DURATIONS = st.lists(st.floats(0, 20_000), min_size=1, max_size=200)


class HistogramTests(SynchronousTestCase):
    """Buckets and quantiles."""

    @given(DURATIONS, st.sampled_from([0.01, 0.5, 0.95, 0.99, 1.0]))
    def test_estimated_quantile_is_in_the_bucket_of_the_true_one(
        self, durations: list[float], share: float
    ) -> None:
        counts = [0] * histogram.BUCKETS
        for one in durations:
            counts[bisect_left(histogram.BOUNDS_MS, one)] += 1
        rank = max(1, -int(-share * len(durations) // 1))
        true = sorted(durations)[min(rank, len(durations)) - 1]
        index = bisect_left(histogram.BOUNDS_MS, true)
        found = histogram.quantile(counts, share)
        assert found is not None
        bounds = (0.0, *histogram.BOUNDS_MS)
        upper = bounds[min(index + 1, len(bounds) - 1)]
        self.assertTrue(bounds[index] <= found <= upper, (found, bounds[index], upper))

    def test_no_quantile_exists_without_requests(self) -> None:
        self.assertIsNone(histogram.quantile([0] * histogram.BUCKETS, 0.5))


class TallyTests(SynchronousTestCase):
    """Counting requests over a sliding window."""

    def test_requests_expire_from_the_window_while_totals_are_kept(self) -> None:
        """Requests expire from the window, even without new ones, while the totals are kept."""
        tally = RequestCounts()
        for second in range(100):
            tally.count(float(second), 500 if second % 2 else 200, 0.003, 10)
        recent = recent_stats([tally], 99.0)
        self.assertEqual(recent.requests_per_second, 1.1)  # 89 to 99
        self.assertEqual(recent.errors_per_second, 0.6)
        assert recent.p50_ms is not None
        self.assertTrue(2.5 < recent.p50_ms < 5)
        self.assertEqual(recent_stats([tally], 99.0 + WINDOW_SECONDS + 0.1).p50_ms, None)
        self.assertEqual(sum(tally.classes), 100)
        self.assertEqual(tally.size, 1000)

    @given(st.lists(st.tuples(st.floats(0, 3), st.sampled_from([200, 404, 503])), max_size=60))
    def test_window_is_accurate_to_one_second(self, steps: list[tuple[float, int]]) -> None:
        """The window covers the last ``WINDOW_SECONDS``, to within one second."""
        tally, now, all_times = RequestCounts(), 0.0, []
        for pause, status in steps:
            now += pause
            all_times.append(now)
            tally.count(now, status, 0.001, 0)
        counts, _ = tally.window(now)
        within = sum(time >= now - WINDOW_SECONDS + 1 for time in all_times)
        beyond = sum(time >= now - WINDOW_SECONDS for time in all_times)
        self.assertTrue(within <= sum(counts) <= beyond, (within, sum(counts), beyond))

    def test_several_tallies_are_combined(self) -> None:
        """Several tallies are combined into one app's statistics."""
        one, two = RequestCounts(), RequestCounts()
        one.count(0.0, 200, 0.001, 0)
        two.add(0.0, [0, 0, 0, 0, 0, 3], [0] * 14 + [3], seconds=60.0, size=5)
        recent = recent_stats([one, two], 1.0)
        self.assertEqual((recent.requests_per_second, recent.errors_per_second), (0.4, 0.3))
        self.assertEqual(recent.p99_ms, 10_000)
