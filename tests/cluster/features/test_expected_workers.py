"""Which requests wait for workers that another member has yet to announce."""

from unittest.mock import Mock

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.backups.moves.holding import MOVING
from ood.cluster.features.expected_workers import ANNOUNCE_SECONDS, ExpectedWorkers
from ood.model.document import App, Document
from ood.model.http.rules import Maintenance
from ood.snapshots.restoring.data_replacer import HELD

SERVING = App(running=True)


class WaitingTests(SynchronousTestCase):
    def setUp(self):
        self.deps = Mock(clock=Clock(), store=Mock(document=Document()))
        service = ExpectedWorkers(self.deps)
        service.startService()
        self.addCleanup(service.stopService)

    def waits_after(self, *states):
        (changed,) = self.deps.store.subscribe.call_args.args
        for app in states:
            self.deps.store.document = Document(apps={"shop": app})
            changed(self.deps.store.document)
        return "shop" in self.deps.proxies.expect_workers.call_args.args[0]

    def test_held_requests_wait_for_a_limited_time_after_a_restore_or_move(self):
        for maintenance in (HELD, MOVING):
            self.assertTrue(self.waits_after(App(running=True, maintenance=maintenance), SERVING))
            self.deps.clock.advance(ANNOUNCE_SECONDS)
            self.assertFalse(self.waits_after())

    def test_stopping_the_app_for_a_move_ends_an_earlier_wait(self):
        self.assertTrue(self.waits_after(App(running=True, maintenance=HELD), SERVING))
        self.assertFalse(self.waits_after(App(running=False, maintenance=MOVING)))

    def test_maintenance_without_hold_causes_no_wait(self):
        self.assertFalse(self.waits_after(App(running=True, maintenance=Maintenance()), SERVING))
