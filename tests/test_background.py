"""Work that outlasts its caller's cancellation, or runs beside other work."""

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.common.background import run_shielded, side_by_side


async def value_of(deferred):
    return await deferred


class ToTheEndTests(SynchronousTestCase):
    def begin(self, **options):
        work = Deferred()
        return work, Deferred.fromCoroutine(run_shielded(value_of(work), **options))

    def test_cancellation_takes_effect_after_the_work_has_finished(self):
        work, waiting = self.begin()
        waiting.cancel()
        self.assertNoResult(waiting)
        work.callback("done")
        self.failureResultOf(waiting, CancelledError)

    def test_final_result_is_delivered_despite_the_cancellation(self):
        work, waiting = self.begin(final=True)
        waiting.cancel()
        work.callback("done")
        self.assertEqual(self.successResultOf(waiting), "done")


class SideBySideTests(SynchronousTestCase):
    def setUp(self):
        self.first, self.second = Deferred(), Deferred()
        both = side_by_side(value_of(self.first), value_of(self.second))
        self.both = Deferred.fromCoroutine(both)

    def test_results_keep_their_order(self):
        self.second.callback(2)
        self.assertNoResult(self.both)
        self.first.callback(1)
        self.assertEqual(self.successResultOf(self.both), (1, 2))

    def test_error_of_the_first_counts_even_if_it_comes_later(self):
        self.second.errback(KeyError())
        self.first.errback(ValueError())
        self.failureResultOf(self.both, ValueError)

    def test_error_of_the_second_is_raised(self):
        self.second.errback(KeyError())
        self.first.callback(1)
        self.failureResultOf(self.both, KeyError)

    def test_cancellation_ends_both(self):
        self.both.cancel()
        self.failureResultOf(self.both, CancelledError)
        self.assertTrue(self.first.called and self.second.called)
