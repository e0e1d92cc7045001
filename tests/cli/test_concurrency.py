"""Requests about many apps go out side by side."""

from twisted.internet.defer import Deferred
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.connection.concurrency import REQUESTS_AT_ONCE, for_each
from ood.errors import NotFoundError


class ForEachTests(SynchronousTestCase):
    def setUp(self):
        self.asked = {}
        self.done = Deferred.fromCoroutine(for_each(range(REQUESTS_AT_ONCE + 1), self.ask))

    def ask(self, item):
        return self.asked.setdefault(item, Deferred())

    def test_only_some_are_under_way_and_the_results_keep_their_order(self):
        self.assertEqual(len(self.asked), REQUESTS_AT_ONCE)
        for item in (1, *range(REQUESTS_AT_ONCE, 1, -1), 0):
            self.asked[item].callback(item)
        self.assertEqual(self.successResultOf(self.done), [*range(REQUESTS_AT_ONCE + 1)])

    def test_an_error_is_raised_as_it_is_without_waiting_for_the_others(self):
        self.asked[1].errback(NotFoundError("there is no app shop"))
        self.failureResultOf(self.done, NotFoundError)
