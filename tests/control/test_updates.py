"""When ood looks for newer versions, announces them and deploys them."""

from contextlib import nullcontext
from datetime import datetime, timedelta, timezone
from pathlib import Path
from tempfile import TemporaryDirectory

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.control.dependencies import with_app_values
from ood.control.records.failures import DEPLOY, FailureRecords
from ood.control.records.versions import DOWNLOADS_MAX, KnownVersions
from ood.control.updates.service import ATTEMPTS_MAX, Updater, UpdaterDependencies
from ood.deploy.core.refs import resolve_git
from ood.errors import ConflictError, ReleaseError, Remedy
from ood.events.bus import EventBus
from ood.model.deployment.release import AgedOrder, DeployOrder
from ood.model.document import App, Document
from ood.model.values.revisions import SKIPPED, WITHDRAWN, Revision
from tests.control.test_controller import ControllerCase

APP = App(source="/srv/a.git", ref="v*", release="v2.0", running=True, timezone="UTC")


class Store:
    document = Document().with_app("a", APP)

    def subscribe(self, subscriber):
        self.notify = subscriber


class CheckLockTests(ControllerCase):
    def test_check_delays_a_deployment_but_makes_no_command_fail(self):
        async def hold(lock, until):
            async with lock("a"):
                await until

        locks, answered = self.controller.locks, Deferred()
        check = Deferred.fromCoroutine(hold(locks.cache_lock, answered))
        command = Deferred.fromCoroutine(hold(locks.locked, ended := Deferred()))
        self.successResultOf(self.controller.renew())
        answered.callback(None)
        self.assertTrue(locks.is_locked("a"))
        ended.callback(None)
        self.successResultOf(check)
        self.successResultOf(command)


class UpdaterTests(SynchronousTestCase):
    def setUp(self):
        self.directory = TemporaryDirectory()
        self.addCleanup(self.directory.cleanup)
        self.clock, self.store, self.events = Clock(), Store(), EventBus()
        self.tag, self.checks, self.deployed, self.published = "v2.1", 0, [], []
        self.leads, self.is_busy, self.refusals = True, False, []
        self.commit, self.earlier, self.is_transient = "a" * 40, [], False
        self.events.subscribe(self.published.append)
        self.start()

    def start(self):
        self.versions = KnownVersions(
            self.store, Path(self.directory.name), lambda _, tag: Revision(version=tag), self.wall
        )
        path = Path(self.directory.name, "failures.json")
        self.failures = FailureRecords(path, self.store, lambda _, text: text)
        self.updater = Updater(
            UpdaterDependencies(
                store=self.store,
                clock=self.clock,
                events=self.events,
                versions=self.versions,
                failures=self.failures,
                leads=lambda _: self.leads,
                lock=self.lock,
                resolve_ref=self.resolve,
                deploy=self.deploy,
                wall=self.wall,
            )
        )
        self.updater.startService()

    def restart(self):
        self.successResultOf(self.updater.stopService())
        self.start()

    def wall(self):
        return datetime(2030, 1, 1, tzinfo=timezone.utc) + timedelta(seconds=self.clock.seconds())

    def lock(self, _):
        if self.is_busy:
            raise ConflictError("busy")
        return nullcontext()

    async def resolve(self, _, app):
        self.checks += 1
        if not self.tag:
            raise ReleaseError("unreachable")
        return resolve_git(
            app.ref, [f"{self.commit} refs/tags/{tag}" for tag in (*self.earlier, self.tag)]
        )

    async def deploy(self, name, order, on_step):
        if self.refusals:
            raise self.refusals.pop()
        on_step()
        self.deployed.append(order.checked.version if isinstance(order, AgedOrder) else self.tag)
        with self.failures.deploying(name, order):
            error = ReleaseError("the build failed", Remedy("", "ood deploy APP"))
            error.is_transient = self.is_transient
            raise error

    def listed(self, severity="problem"):
        return [
            each for each in self.failures() if each.severity == severity and not each.has_expired
        ]

    def change(self, **values):
        self.store.document = with_app_values(self.store.document, "a", **values)
        self.store.notify(self.store.document)

    def hours(self, count):
        self.clock.pump([3600] * count)

    def test_version_is_announced_once_and_not_deployed_without_a_schedule(self):
        self.hours(2)
        self.restart()
        self.hours(10)
        self.assertEqual([event.data["newer"] for event in self.published], ["v2.1"])
        self.assertEqual((self.checks, self.deployed), (2, []))

    def test_unreachable_source_raises_nothing_and_is_not_asked_more_often(self):
        self.tag = ""
        self.hours(12)
        self.assertEqual((self.checks, self.published), (2, []))
        self.assertEqual(self.versions.status("a").error, "unreachable")
        self.assertEqual((self.listed(), self.listed("advice")[0].cause), ([], "unreachable"))

    def test_hiccup_at_the_scheduled_time_only_delays_the_update(self):
        self.change(update_schedule="0 1 * * *")
        self.tag = ""
        self.hours(1)
        self.assertEqual(self.listed(), [])
        self.tag = "v2.1"
        self.clock.advance(60)
        self.assertEqual(self.deployed, ["v2.1"])

    def test_source_that_stays_away_is_one_problem_for_all_apps_until_it_answers(self):
        self.change(update_schedule="0 1 * * *")
        self.store.document = self.store.document.with_app("b", self.store.document.app("a"))
        self.tag = ""
        self.clock.pump([3600, 60, 60])
        self.restart()
        self.assertEqual([problem.apps for problem in self.listed()], [("a", "b")])
        self.tag = "v2.1"
        self.hours(1)
        self.assertEqual(list(self.failures()), [])

    def test_failed_update_is_a_problem_while_the_schedule_skips_its_version(self):
        self.hours(1)
        order = DeployOrder(source=APP.source, ref=APP.ref)
        self.failureResultOf(self.deploy("a", order, lambda: self.versions.deploying("a", order)))
        self.change(update_schedule="0 * * * *")
        self.assertEqual((self.listed(), len(self.listed("advice"))), ([], 1))
        self.hours(1)
        self.assertEqual([problem.command for problem in self.listed()], ["ood deploy a"])
        self.change(update_schedule=None)
        self.assertEqual(self.listed(), [])

    def test_another_cause_continues_the_problem_and_only_an_update_ends_it(self):
        self.change(update_schedule="0 * * * *")
        self.hours(1)
        [first] = self.listed()
        self.failures.add("a", DEPLOY, ReleaseError("another cause"), automatic=False)
        for order, left in ((DeployOrder(security=True), [first.topic]), (DeployOrder(), [])):
            with self.failures.deploying("a", order):
                self.change(release="v2.1")
                self.failures.converge(self.store.document)
            self.assertEqual([problem.topic for problem in self.listed()], left)

    def test_deleted_branch_is_a_problem(self):
        self.change(update_schedule="0 * * * *", ref="master")
        self.hours(3)
        self.assertIn("no longer has master", self.listed()[0].cause)

    def test_checks_can_be_turned_off(self):
        self.change(update_check=0)
        self.hours(7)
        self.assertEqual(self.checks, 0)

    def test_schedule_tries_each_higher_version_once_at_its_time(self):
        self.change(update_schedule="0 */2 * * *")
        self.hours(1)
        self.assertEqual(self.deployed, [])
        for tag in ("v2.1", "v2.1", "v1.9", "v2.2", "v2.1"):
            self.tag = tag
            self.hours(2)
            self.restart()
        self.assertEqual(self.deployed, ["v2.1", "v2.2"])

    def test_schedule_skips_a_version_that_was_tried_by_hand(self):
        self.hours(1)
        self.versions.deploying("a", DeployOrder(source=APP.source, ref=APP.ref))
        self.change(update_schedule="0 * * * *")
        self.hours(1)
        self.assertEqual((self.deployed, self.versions.status("a").skipped), ([], "v2.1"))

    def test_tag_ages_from_when_it_was_first_seen_at_its_commit(self):
        self.change(update_schedule="0 * * * *", minimum_release_age=3 * 3_600_000)
        self.hours(2)
        self.restart()
        self.earlier, self.tag = ["v1.9", "v2.1"], "v2.2"
        self.hours(1)
        status = self.versions.status("a")
        self.assertEqual((status.waiting, status.waiting_until[11:16]), ("v2.1", "04:00"))
        self.hours(1)
        self.commit = "b" * 40
        self.hours(3)
        self.assertEqual(self.deployed, ["v2.1"])
        self.hours(1)
        self.assertEqual(self.deployed, ["v2.1", "v2.2"])

    def test_failed_download_is_tried_again_for_days_but_not_forever(self):
        self.is_transient = True
        self.change(update_schedule="0 * * * *")
        self.hours(24)
        self.assertEqual(self.versions.status("a").skipped, "")
        self.restart()
        self.clock.pump([86_400] * 30)
        self.assertEqual(self.deployed, ["v2.1"] * DOWNLOADS_MAX)
        self.assertEqual(self.versions.status("a").skipped, "v2.1")

    def test_withdrawn_rollback_gives_a_version_one_more_try(self):
        self.change(update_schedule="0 * * * *", rolled_back={"v2.1": SKIPPED})
        self.hours(1)
        self.assertEqual(self.deployed, [])
        self.versions.mark_tried("a", Revision(version="v2.1"))
        self.change(rolled_back={"v2.1": WITHDRAWN})
        self.hours(3)
        self.assertEqual(self.deployed, ["v2.1"])

    def test_update_follows_another_command(self):
        self.change(update_schedule="0 1 * * *")
        self.is_busy = True
        self.hours(2)
        self.is_busy = False
        self.hours(1)
        self.assertEqual(self.deployed, ["v2.1"])

    def test_update_that_never_began_waits_for_a_while_and_then_for_its_next_time(self):
        self.change(update_schedule="0 1 1,9 * *")
        self.refusals = [ConflictError("its component is busy")] * ATTEMPTS_MAX
        self.hours(5 * 24)
        self.assertEqual((self.refusals, self.deployed), ([], []))
        self.hours(5 * 24)
        self.assertEqual(self.deployed, ["v2.1"])

    def test_other_members_and_stopped_apps_are_left_alone(self):
        for leads in (False, True):
            self.leads = leads
            self.change(update_schedule="0 * * * *", running=not leads)
            self.hours(1)
        self.assertEqual(self.checks, 0)
