"""Copies of a site's data around updates and rollbacks, with a fake copy store."""

from __future__ import annotations

from msgspec.structs import replace
from twisted.internet.defer import Deferred, succeed

from ood.control.deploying import deployments, rollbacks
from ood.control.deploying.startup_policy import StartupSnapshotPolicy
from ood.detect.facts import Facts
from ood.detect.schema.facts import StartupFacts
from ood.errors import (
    ConflictError,
    DataLossRiskError,
    NotFoundError,
    SnapshotFailedError,
    WorkerError,
)
from ood.model.data.snapshots import UPDATE, DataGap, Snapshot
from ood.model.deployment.release import DeployOrder, Step
from tests.control.test_controller import ControllerCase
from tests.support.control import FixedAnalyzer
from tests.support.memory_snapshots import MemorySnapshots

SITE, PART = "example.com", "api"


class CopiesTests(ControllerCase):
    """A running site that is updated."""

    def setUp(self) -> None:
        super().setUp()
        self.successResultOf(self.init())
        self.successResultOf(self.controller.start("example.com"))
        self.notes: list[str] = []

    def make_controller(self, **options):
        self.copies = MemorySnapshots(self.store)
        facts = Facts(startup=StartupFacts(may_erase=False, may_reshape=False))
        return super().make_controller(
            snapshots=self.copies, analyzer=FixedAnalyzer(lambda _: facts), **options
        )

    def deploy(self, **order) -> Deferred[object]:
        def told(step: Step) -> None:
            self.notes += filter(None, [step.note])

        return self.controller.deploy("example.com", DeployOrder(**order), told)

    def listed(self) -> list[Snapshot]:
        return self.successResultOf(self.controller.copies(SITE))

    def test_rollback_that_may_drop_columns_needs_a_copy_or_a_confirmation(self) -> None:
        self.patch(StartupSnapshotPolicy, "may_lose_data", lambda *_: succeed(True))
        for _ in range(3):
            self.successResultOf(self.deploy())
        status = self.successResultOf(self.controller.rollback(SITE, None))
        self.assertEqual(self.listed()[0].reason, "the rollback")
        self.assertIn(f"--snapshot {self.listed()[0].name}", status.replaced.notes[-1])
        self.assertNotRegex(" ".join(status.replaced.notes), "drop|warning", "nothing was lost")
        self.copies.full, release = True, self.app().release
        self.failureResultOf(self.controller.rollback(SITE, None), DataLossRiskError)
        self.assertEqual(self.app().release, release)
        self.successResultOf(self.controller.rollback(SITE, None, overwrite=True))
        self.assertNotEqual(self.app().release, release)

    def default(self) -> Snapshot:
        (copy,) = (copy for copy in self.listed() if copy.previous)
        return copy

    def fail_to_deploy(self) -> None:
        self.monitor.broken.add(SITE)
        self.failureResultOf(self.deploy(), WorkerError)
        self.monitor.broken.clear()

    def add_part(self) -> None:
        self.successResultOf(self.init(PART))
        for name, values in ((PART, {"part_of": SITE}), (SITE, {})):
            app = replace(self.app(name), source="/srv/shop", cwd="", **values)
            self.store.update(lambda document, name=name, app=app: document.with_app(name, app))

    def test_rollback_returns_to_the_copy_from_before_the_last_update(self) -> None:
        self.successResultOf(self.deploy())
        self.assertEqual(self.default().release, "")
        first = self.app().release
        self.successResultOf(self.deploy())
        wanted = self.default()
        self.assertEqual((wanted.release, wanted.reason), (first, "the update"))
        status = self.successResultOf(self.controller.rollback(SITE, None, wanted.name))
        self.assertEqual(self.copies.taken_back, [(SITE, wanted.name)])
        self.assertEqual(status.replaced.copy, self.listed()[0].name)
        self.assertEqual(self.default(), wanted, "a repeated rollback doesn't undo itself")

    def test_release_that_fails_to_start_leaves_a_copy_but_not_the_default(self) -> None:
        self.successResultOf(self.deploy())
        wanted = self.default()
        self.fail_to_deploy()
        self.assertIn(f"ood rollback {SITE} --snapshot {self.listed()[0].name}", self.notes[-1])
        self.assertEqual(self.default(), wanted)

    def test_retried_migration_returns_to_the_copy_from_before_the_first_attempt(self) -> None:
        self.releases.migrates = True
        self.successResultOf(self.deploy())
        self.fail_to_deploy()
        first = self.listed()[0]
        self.fail_to_deploy()
        self.assertEqual(self.default().name, first.name)
        self.assertIn(f"ood rollback {SITE} --snapshot {first.name}", self.notes[-1])
        self.assertEqual(first.reason, "the failed update")

    def test_site_and_its_parts_share_one_copy(self) -> None:
        self.add_part()
        self.successResultOf(self.deploy())
        (copy,) = self.listed()
        self.successResultOf(self.controller.rollback(SITE, None, copy.name))
        self.assertEqual(self.copies.taken_back, [(SITE, copy.name), (PART, copy.name)])

    def test_part_that_needs_a_confirmation_does_not_make_its_site_roll_back_twice(self) -> None:
        self.add_part()
        for module in (deployments, rollbacks):
            self.patch(module, "same_source_components", lambda *_: [PART])
        self.patch(
            StartupSnapshotPolicy, "may_lose_data", lambda _, name, __: succeed(name == PART)
        )
        for _ in range(2):
            self.successResultOf(self.deploy())
        self.copies.full = True
        error = self.failureResultOf(self.controller.rollback(SITE, None), ConflictError).value
        self.assertNotIsInstance(error, DataLossRiskError)
        self.assertRegex(error.hint, rf"ood rollback {PART} \S+ --overwrite")

    def test_undo_touches_no_part_that_the_command_left_alone(self) -> None:
        self.add_part()
        self.successResultOf(self.deploy())
        restore = self.copies.occasion("the restore")
        self.copies.take(SITE, restore)
        self.successResultOf(self.controller.rollback(SITE, None, restore.name))
        self.assertEqual(self.copies.taken_back, [(SITE, restore.name)])

    def test_unlabelled_copy_of_a_part_belongs_to_the_sites_next_one(self) -> None:
        self.add_part()
        for app in (PART, SITE, SITE):
            self.copies.take(app, self.copies.occasion("", kind=UPDATE))
        self.assertEqual([copy.apps for copy in self.listed()], [(SITE,), (SITE, PART)])

    def configure(self, **values) -> None:
        self.successResultOf(self.controller.configure(SITE, values))

    def test_settings_decide_whether_an_update_takes_a_snapshot_and_waits_for_it(self) -> None:
        for policy, migrates, at_start, waits in (
            ("always", False, None, [False]),
            ("always", True, None, [True]),
            ("always", False, True, [True]),
            ("migrations", False, None, []),
            ("migrations", True, None, [True]),
            ("migrations", False, True, [True]),
            ("never", True, True, []),
        ):
            self.configure(snapshots=policy, snapshotAtStart=at_start)
            self.releases.migrates, self.copies.waits = migrates, []
            self.successResultOf(self.deploy())
            self.assertEqual(self.copies.waits, waits, (policy, migrates, at_start))

    def test_snapshot_that_lacks_a_dump_stops_any_update(self) -> None:
        self.copies.gaps = (DataGap(app=SITE, text="no dump"),)
        release = self.store.document.app(SITE).release
        for self.releases.migrates in (False, True):
            error = self.failureResultOf(self.deploy(), SnapshotFailedError).value
            self.assertIn("no dump", error.message)
            self.assertEqual(self.store.document.app(SITE).release, release)
        self.assertNotIn("rollback", " ".join(self.notes))
        self.successResultOf(self.deploy(snapshot="optional"))

    def test_update_without_room_for_its_snapshot_needs_an_option_or_setting(self) -> None:
        self.copies.full = True
        self.failureResultOf(self.deploy(), SnapshotFailedError)
        self.successResultOf(self.deploy(snapshot="none"))
        self.configure(snapshotRequired=False)
        self.successResultOf(self.deploy())
        self.failureResultOf(self.deploy(snapshot="required"), SnapshotFailedError)

    def test_failed_migration_says_that_no_copy_undoes_it(self) -> None:
        self.configure(snapshotRequired=False)
        self.copies.full = self.releases.migrates = True
        self.fail_to_deploy()
        self.assertIn("no snapshot has the previous data", self.notes[-1])
        self.copies.full = False
        self.fail_to_deploy()
        self.assertIn("after an earlier failed update, which had no snapshot", self.notes[-1])
        self.assertTrue(self.default().doubtful)

    def test_retry_names_the_first_copy_with_a_database_that_was_down(self) -> None:
        self.configure(snapshotRequired=False)
        self.releases.migrates, self.copies.gaps = True, (DataGap(app=SITE, text="no dump"),)
        self.fail_to_deploy()
        self.copies.gaps = ()
        self.fail_to_deploy()
        self.fail_to_deploy()
        whole = self.listed()[1].name
        self.assertEqual(self.default().fuller, whole)
        self.assertIn(
            f"more complete snapshot: ood rollback {SITE} --snapshot {whole}", self.notes[-1]
        )

    def test_data_rollback_fails_without_copies(self) -> None:
        self.failureResultOf(self.controller.rollback("example.com", None, "0"), NotFoundError)

    def test_site_that_contains_the_directory_of_another_is_not_purged(self) -> None:
        self.successResultOf(self.init("files"))
        self.copies.inside = ["files"]
        error = self.failureResultOf(self.controller.delete(SITE, purge=True), ConflictError).value
        self.assertIn("the directory of files", error.message)
        self.assertTrue(self.store.document.app(SITE).running)

    def test_purging_a_site_removes_its_copies(self) -> None:
        self.successResultOf(self.deploy())
        self.successResultOf(self.controller.delete("example.com", purge=True))
        self.assertEqual(self.copies.kept[SITE], [])
