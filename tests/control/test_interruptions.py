"""Which ends of a deployment leave a problem, and what solves it."""

from __future__ import annotations

import contextlib
from pathlib import Path
from types import SimpleNamespace

from twisted.internet.defer import CancelledError
from twisted.trial.unittest import SynchronousTestCase

from ood.control.records.interruptions import InterruptedDeployments
from ood.errors import OodError, ReleaseError
from ood.model.data.snapshots import FAILED, UPDATE, Snapshot
from ood.model.deployment.release import DeployOrder
from ood.model.document import App, Document

OLD, OLDER, NEW = "20200102-000000-0000", "20200101-000000-0000", "29990101-000000-0000"


def kept(name: str, kind: str) -> Snapshot:
    return Snapshot(name=name, time="2999-01-01T00:00:00.000Z", release=OLD, size=0, kind=kind)


class InterruptionTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.path, self.store = Path(self.mktemp()), SimpleNamespace()
        self.copies = [kept("later", UPDATE), kept("first", FAILED)]
        self.switch_to(OLD)
        self.source = self.next_run()

    def next_run(self) -> InterruptedDeployments:
        return InterruptedDeployments(self.path, self.store, lambda _: self.copies)

    def switch_to(self, release: str) -> None:
        self.store.document = Document(apps={"shop": App(release=release, source="/srv/shop")})

    def end_with(self, error: Exception, *, migrated: bool = True) -> None:
        with contextlib.suppress(type(error)), self.source.recording("shop", DeployOrder()) as note:
            note(migrated=migrated)
            raise error

    def test_columns_that_a_failed_update_has_removed_are_a_problem_after_a_restart(self) -> None:
        with contextlib.suppress(OodError), self.source.recording("shop", DeployOrder()) as note:
            note(migrated=True, copied=True, gone="notes.body")
            raise OodError("it failed")
        (trouble,) = self.next_run()()
        self.assertRegex(str(trouble), "removed notes.body .*ood rollback shop .* first")

    def test_standby_reports_its_leaders_migration_once_it_takes_over(self) -> None:
        standby = InterruptedDeployments(Path(self.mktemp()), self.store, lambda _: ())
        standby.is_standby = lambda _: True
        self.source.saved = lambda: standby.adopt("shop", self.source.unfinished("shop"))
        with self.source.recording("shop", DeployOrder()) as note:
            note(migrated=True, copied=True)
            self.assertEqual(standby(), [])
            standby.is_standby = lambda _: False
            self.assertEqual([fix.command for fix in standby()[0].remedies], ["ood deploy shop"])
        self.assertEqual(standby(), [])

    def test_cut_at_each_point_says_what_may_have_changed(self) -> None:
        with self.source.recording("shop", DeployOrder(ref="v2")) as note:
            for values, words in (
                ({}, "before it changed anything"),
                ({"started": True}, "while the new release started"),
                ({"migrated": True, "copied": True}, "since: ood rollback shop --snapshot first"),
            ):
                note(**values)
                (trouble,) = self.next_run()()
                self.assertIn(words, str(trouble))
                self.assertEqual(trouble.command, "ood deploy shop --ref v2")
                self.assertEqual(self.source(), [])
            self.switch_to(NEW)
            self.assertEqual(self.next_run()(), [])

    def test_failure_and_an_early_cancellation_are_no_interruption(self) -> None:
        self.end_with(ReleaseError("the migration failed"))
        self.end_with(CancelledError(), migrated=False)
        self.assertEqual(self.next_run()(), [])

    def test_interrupted_migration_outlasts_all_that_keeps_old_code(self) -> None:
        self.end_with(CancelledError())
        self.end_with(ReleaseError("the build failed"))
        self.switch_to(OLDER)
        self.assertEqual(len(self.source()), 1)
        with self.source.recording("shop", DeployOrder(security=True)):
            self.switch_to(NEW)
        self.assertEqual(len(self.next_run()()), 1)
        with self.source.recording("shop", DeployOrder()):
            self.assertEqual(len(self.source()), 1)
        self.assertEqual(self.next_run()(), [])
