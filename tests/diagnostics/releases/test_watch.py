"""Watches and automatic rollbacks, with a real controller and real statistics."""

from datetime import datetime, timezone
from functools import partial
from pathlib import Path
from types import SimpleNamespace

from msgspec import msgpack
from twisted.internet.defer import Deferred, fail, succeed
from twisted.internet.task import Clock

from ood.control.deploying.verdicts import NoVerdictError, RegressionError
from ood.control.records.builds import BUILDS_KEPT, BuildRecorder
from ood.databases.service import Databases
from ood.diagnostics.releases import monitor, watch
from ood.diagnostics.releases.monitor import ReleaseMonitor
from ood.diagnostics.releases.traffic import ReleaseTraffic
from ood.diagnostics.releases.watch import WatchDependencies
from ood.errors import InvalidError, OodError
from ood.events.action_log import ActionLog
from ood.model.deployment.release import DeployOrder
from ood.model.monitoring.problems import TroubleRelation
from ood.snapshots.core.losses import TableStats
from ood.testing import releases
from ood.traffic.queues import Flood, QueueReport
from ood.traffic.routes.samples import RequestSample
from ood.traffic.routes.statistics import RouteStatistics, SavedRoutes
from tests.control.test_controller import ControllerCase
from tests.support.control import FixedTables, IdleMonitor
from tests.support.memory_snapshots import MemorySnapshots

APP = "example.com"


class WatchCase(ControllerCase):
    def setUp(self):
        super().setUp()
        self.clock, self.steps, self.unanswered = Clock(), [], []
        self.tables = TableStats({"orders": 5, "migrations": 1}, {("orders", "id"): "int"})
        self.databases = Databases(self.directory / "databases.json", self.directory, dict)
        self.queue, self.errors, self.rewrite = QueueReport(), [], ""
        self.snapshots = MemorySnapshots(self.store)
        for module in (monitor, watch):
            self.patch(module, "wall_time", self.now)
        self.start_service()
        self.successResultOf(self.init())
        self.good = self.successResultOf(self.deploy()).release
        self.successResultOf(self.controller.start(APP))

    def now(self):
        return datetime.fromtimestamp(self.clock.seconds(), timezone.utc)

    def make_statistics(self):
        routes = RouteStatistics(self.clock)
        routes.converge(self.store.document)
        self.store.subscribe(routes.converge)
        return routes

    def start_service(self):
        self.routes = self.make_statistics()
        self.traffic = ReleaseTraffic(self.routes, lambda _: self.errors, lambda _: self.queue)
        self.actions = ActionLog(self.directory / "actions", now=self.now)
        self.builds = BuildRecorder(self.directory / "builds", lambda _: True)
        self.controller = self.make_controller(
            clock=self.clock,
            builds=self.builds,
            databases=self.databases,
            snapshots=self.snapshots,
            monitor=IdleMonitor(objection=lambda: self.rewrite),
            losses=FixedTables(lambda: {"shop": self.tables}),
        )
        deps = WatchDependencies(
            clock=self.clock,
            store=self.store,
            builds=self.builds,
            locks=self.controller.locks,
            releases=self.releases,
            traffic=self.traffic,
            rollback=self.controller.make_auto_rollback(self.actions),
            problems=lambda _: (),
            unanswered=lambda _: self.unanswered,
        )
        self.watcher = ReleaseMonitor(deps, self.directory / "builds")
        self.controller.deployments.switched = self.watcher.watch
        self.watcher.startService()
        self.addCleanup(self.actions.stopService)
        self.addCleanup(self.watcher.stopService)

    def restart_service(self):
        self.successResultOf(self.watcher.stopService())
        self.successResultOf(self.actions.stopService())
        saved = msgpack.encode(self.routes.apps[APP].saved())
        self.start_service()
        self.routes.restore(APP, msgpack.decode(saved, type=SavedRoutes))

    def deploy(self, **order):
        return self.controller.deploy(APP, DeployOrder(**order), self.steps.append)

    def configure(self, **values):
        self.successResultOf(self.controller.configure(APP, values))

    def verdict(self, index=0):
        return self.controller.releases(APP)[index].verdict

    def request(self, path, status, client, *, ms=50.0, agent="Mozilla/5.0"):
        address = f"198.18.{client // 256}.{client % 256}"
        self.routes.count(APP, [RequestSample("GET", path, status, ms, address, agent, 1, 1)], {})


class WatchTests(WatchCase):
    def setUp(self):
        super().setUp()
        self.visit(200, 30)

    def visit(self, status, seconds=60, *, clients=5, routes=None, ms=5.0, spared=0):
        """Send a request a second; only new releases answer with ``status``."""
        for _ in range(seconds // 5):
            answer = 200 if self.app().release == self.good else status
            sample = partial(RequestSample, "POST", "/checkout", answer, ms, backend=1)
            samples = [sample(f"192.0.2.{n % clients}", "Mozilla/5.0") for n in range(5)]
            for lucky in samples[:spared]:
                lucky.status = 200
            (routes or self.routes).count(APP, samples, {})
            self.clock.advance(5)

    def assert_withheld(self, reason, **traffic):
        release = self.app().release
        self.visit(500, **traffic)
        self.assertEqual((self.app().release, self.verdict().rollback), (release, "withheld"))
        (trouble,) = self.watcher.troubles()
        self.assertIn(reason, trouble.cause)

    def test_good_release_passes_and_leaves_no_timer(self):
        waiting = self.deploy(wait=True)
        self.visit(200, 295)
        self.assertNoResult(waiting)
        self.visit(200, 10)
        self.successResultOf(waiting)
        self.assertEqual((self.verdict().state, self.clock.getDelayedCalls()), ("passed", []))

    def test_history_names_the_target_of_an_automatic_rollback(self):
        self.successResultOf(self.deploy())
        self.visit(500)
        (action,) = self.successResultOf(self.actions.newest(5, APP, "Roll back"))
        self.assertEqual((action.outcome, action.target.release), ("done", self.good))

    def test_route_that_never_responds_fails_the_wait(self):
        waiting = self.deploy(wait=True)
        self.unanswered.append("GET /cart doesn't respond.")
        self.visit(200, 305)
        self.failureResultOf(waiting, RegressionError)
        self.assertEqual(self.verdict().state, "failing")

    def deploy_in_flood(self):
        self.visit(200, ms=100)
        self.queue = QueueReport(limit=5, flood=Flood(since=0, until=0, harmed_at=0))
        self.deploy()

    def test_slowness_that_a_flood_explains_is_no_regression(self):
        self.deploy_in_flood()
        self.visit(200, 305, ms=500)
        self.assertEqual(self.verdict().state, "inconclusive")
        self.assertIn("flood", self.verdict().summary)

    def test_slow_release_is_caught_in_a_flood(self):
        self.deploy_in_flood()
        self.visit(200, 150, ms=2000)
        self.assertEqual(self.verdict().state, "regressed")

    def test_broken_release_is_rolled_back_in_a_flood(self):
        self.deploy_in_flood()
        self.visit(500)
        self.assertEqual(self.app().release, self.good)

    def test_partial_failure_is_rolled_back_only_if_it_outlasts_the_flood(self):
        self.deploy_in_flood()
        self.assert_withheld("overloaded", spared=2)
        self.queue = QueueReport()
        self.visit(500, 15, spared=2)
        self.assertEqual(self.app().release, self.good)

    def test_release_without_traffic_is_inconclusive(self):
        self.deploy()
        self.clock.pump([300, 86_100])
        self.assertIn("Too little traffic", self.verdict().summary)

    def test_rollback_stays_a_problem_over_a_restart_until_the_next_release(self):
        waiting = self.deploy(wait=True)
        self.tables = self.tables._replace(rows={"orders": 9, "migrations": 1})
        self.visit(500)
        self.assertIn("rolled back", self.failureResultOf(waiting, RegressionError).value.hint)
        self.assertEqual(self.app().release, self.good)
        self.restart_service()
        self.visit(200, 300)
        (trouble,) = self.watcher.troubles()
        self.assertIs(trouble.relation, TroubleRelation.NONE)
        self.deploy()
        self.assertEqual([*self.watcher.troubles()], [])

    def test_rollback_names_the_variables_that_the_new_version_lacks(self):
        self.patch(releases, "Release", partial(releases.Release, new_variables=("CMS_URL",)))
        self.deploy()
        self.visit(500)
        (trouble,), (diagnosis,) = self.watcher.troubles(), self.watcher.diagnoses(APP)
        command = f"ood config -a {APP} -s env.CMS_URL VALUE && ood deploy {APP}"
        self.assertEqual([trouble.remedies[0].command, diagnosis.command], [command] * 2)

    def test_second_bad_release_goes_back_to_the_good_one(self):
        for _ in range(2):
            self.deploy()
            self.visit(500)
            self.assertEqual(self.app().release, self.good)

    def test_verdict_outlasts_updates_that_find_nothing_new(self):
        self.deploy()
        for _ in range(BUILDS_KEPT + 1):
            self.deploy(if_new=True)
        self.assertEqual(self.verdict().state, "watching")

    def test_replaced_release_gets_no_verdict(self):
        waiting = self.deploy(wait=True)
        self.visit(500, 30)
        latest = self.successResultOf(self.deploy()).release
        self.visit(200)
        self.failureResultOf(waiting, NoVerdictError)
        self.assertEqual((self.app().release, self.verdict(1).state), (latest, "interrupted"))

    def test_outage_after_the_route_has_worked_is_not_blamed_on_the_release(self):
        for cold_seconds in (0, 10):
            release = self.successResultOf(self.deploy()).release
            self.visit(500, cold_seconds)
            self.visit(200, 90)
            self.visit(500, 220)
            self.assertEqual((self.app().release, [*self.watcher.troubles()]), (release, []))
            self.visit(200, 3600)

    def test_without_the_setting_the_problem_lasts_until_the_route_recovers(self):
        self.configure(autoRollback=False)
        self.deploy()
        self.assert_withheld("autoRollback is off")
        self.clock.pump([600, 600])
        self.assertEqual(self.watcher.diagnoses(APP)[0].command, f"ood rollback {APP} {self.good}")
        self.visit(200)
        self.assertEqual(self.watcher.diagnoses(APP), [])

    def test_replaced_release_resolves_the_problem_only_if_its_route_works(self):
        self.configure(autoRollback=False)
        for is_visited in (True, False):
            self.deploy()
            self.assert_withheld("autoRollback is off")
            self.deploy()
            self.visit(200) if is_visited else self.clock.pump([30, 30])
            ends = [trouble.has_expired for trouble in self.watcher.troubles()]
            self.assertEqual(ends, [] if is_visited else [True])

    def test_failed_snapshot_prevents_the_rollback(self):
        self.deploy()
        self.snapshots.full = True
        self.assert_withheld("there is no room")

    def test_rewritten_data_file_prevents_the_rollback(self):
        self.deploy()
        self.rewrite = "the new release has rewritten db.json"
        self.assert_withheld("db.json")

    def test_migration_prevents_the_rollback(self):
        self.releases.migrates = True
        self.deploy()
        self.assert_withheld("migration")

    def test_column_that_the_app_adds_later_prevents_the_rollback(self):
        self.deploy()
        self.tables = self.tables._replace(columns={**self.tables.columns, ("orders", "x"): "int"})
        self.assert_withheld("migration")

    def test_new_row_in_the_migrations_table_prevents_the_rollback(self):
        self.deploy()
        self.tables = self.tables._replace(rows={"orders": 5, "migrations": 2})
        self.assert_withheld("migration")

    def test_security_update_is_not_rolled_back(self):
        security = self.controller.release_commands.security
        self.patch(security, "update", self.controller.deployments.deploy)  # without the scans
        self.deploy(security=True)
        self.assert_withheld("security update")

    def test_new_access_rule_is_not_rolled_back(self):
        self.releases.config = {"allow": ["192.0.2.0/24"]}
        self.deploy()
        self.assert_withheld("access rules")

    def test_changed_variable_prevents_the_rollback(self):
        self.deploy()
        self.configure(env={"PAYMENTS": "wrong"})
        self.assert_withheld("variables")

    def test_database_that_was_down_prevents_the_rollback_even_when_it_is_back(self):
        self.deploy()
        engine = SimpleNamespace(check=lambda _: fail(OodError("refused")))
        self.patch(self.databases, "engine_of", lambda _: engine)
        down = self.patch(self.databases, "of", lambda _: [SimpleNamespace(engine="redis")])
        self.visit(500, 20)
        down.restore()
        self.visit(500)
        self.assertNotEqual(self.app().release, self.good)
        self.assertIn("redis database", self.verdict().summary)

    def test_rollback_waits_for_several_clients(self):
        self.deploy()
        self.assert_withheld("clients", clients=1)
        self.visit(500, 10)
        self.assertEqual(self.app().release, self.good)

    def test_errors_that_nothing_follows_are_reported_without_a_rollback(self):
        self.deploy()
        self.visit(500, 5, spared=1)
        self.visit(500, 15)
        self.clock.advance(300)
        self.assertIn("to confirm", self.verdict().summary)

    def test_rollback_waits_for_the_lock(self):
        async def command():
            async with self.controller.locks.locked(APP):
                await finished

        self.deploy()
        finished = Deferred()
        Deferred.fromCoroutine(command())
        self.assert_withheld("already being")
        finished.callback(None)
        self.visit(500, 10)
        self.assertEqual(self.app().release, self.good)

    def test_failed_rollback_is_reported_and_not_repeated(self):
        script = Path(self.releases.placed(APP, self.app()).cwd, "server.js")
        self.deploy()
        script.unlink()
        self.visit(500)
        script.touch()
        self.visit(500)
        self.assertNotEqual(self.app().release, self.good)
        self.assertIn("rollback failed", next(self.watcher.troubles()).cause)

    def test_rollback_uses_and_needs_the_statistics_of_all_members(self):
        routes, away = self.make_statistics(), {"three": None}
        peer = ReleaseTraffic(routes, lambda _: (), lambda _: QueueReport())
        self.traffic.ask_peers = lambda query: succeed({"two": peer.here(query), **away})
        self.deploy()
        self.assert_withheld("statistics of three", routes=routes)
        away.clear()
        self.visit(500, 10, routes=routes)
        self.assertEqual(self.app().release, self.good)

    def test_watch_can_be_turned_off_but_not_outlast_the_statistics(self):
        self.failureResultOf(self.controller.configure(APP, {"releaseWatch": "1h"}), InvalidError)
        self.configure(releaseWatch=0)
        self.successResultOf(self.deploy(wait=True))
        self.assertIn("isn't watched", self.steps[-1].note)
