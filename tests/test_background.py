"""Work that runs to completion even when its caller is cancelled."""

from twisted.internet.defer import CancelledError, Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.common.background import run_shielded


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
