"""Watches that outlast ``releaseWatch``, and verdicts that are withdrawn."""

from itertools import count

from ood.model.monitoring.actions import Actor
from ood.model.monitoring.diagnostics import ErrorGroup
from tests.diagnostics.releases.test_watch import APP, WatchCase


class QuietSiteTests(WatchCase):
    def setUp(self):
        super().setUp()
        self.clients = count()
        self.visit(200, 20, "/")
        self.visit(200)

    def visit(self, status, times=1, path="/pricing"):
        """Send a request every four minutes, each from a new client."""
        for _ in range(times):
            self.request(path, status, next(self.clients))
            self.clock.pump([15, 15, 30, 180])

    def test_third_failure_is_rolled_back_despite_a_busy_home_page_and_restarts(self):
        waiting = self.deploy(wait=True)
        self.visit(200, 2, "/")
        self.successResultOf(waiting)
        self.visit(200, 30, "/")
        for _ in range(3):
            self.restart_service()
            self.assertEqual((self.verdict().state, [*self.watcher.troubles()]), ("watching", []))
            self.visit(500)
        self.assertEqual(self.app().release, self.good)

    def test_baseline_reaches_past_releases_in_which_nobody_came(self):
        for _ in range(6):
            self.deploy()
            self.visit(200, path="/")
        self.visit(500, 3)
        self.assertEqual(self.verdict().rollback, "done")

    def test_watch_ends_with_the_evidence_or_after_a_day(self):
        for finish in (lambda: self.visit(200), lambda: self.clock.advance(82_000)):
            self.deploy()
            self.visit(200, 20, "/")
            self.restart_service()
            finish()
            self.restart_service()
            self.assertEqual((self.verdict().state, self.clock.getDelayedCalls()), ("passed", []))

    def test_route_that_often_failed_before_needs_more_clients(self):
        for status in (500, 200, 200) * 3:
            self.visit(status)
        self.deploy()
        for failures, state in ((3, "watching"), (1, "regressed")):
            self.visit(500, failures)
            self.assertEqual(self.verdict().state, state)

    def test_made_up_values_count_for_nothing(self):
        self.visit(200, path="/product/7")
        self.deploy()
        self.visit(500, 12, "/product/-1")
        self.assertEqual(self.verdict().state, "watching")
        self.visit(500, 2, "/product/7")
        self.assertEqual(self.app().release, self.good)

    def test_route_that_is_no_longer_found_is_shown_without_an_alert(self):
        self.deploy()
        self.visit(404, 3)
        for shown in (self.verdict(), *self.watcher.diagnoses(APP)):
            self.assertRegex(shown.summary, "GET /pricing .* 404")
        self.assertEqual(self.watcher.diagnoses(APP)[0].command, f"ood rollback {APP} {self.good}")
        self.assertEqual([*self.watcher.troubles()], [])

    def assert_withheld_after_restart(self, reason, change):
        self.deploy()
        self.visit(200, 3, "/")
        change()
        self.restart_service()
        self.visit(500, 3)
        self.assertRegex(self.verdict().summary, f"didn't roll back.*{reason}")

    def test_late_rollback_respects_a_new_table(self):
        self.assert_withheld_after_restart("migration", lambda: self.tables.rows.update(coupons=0))

    def test_late_rollback_respects_a_failed_migration(self):
        deployments = self.controller.deployments
        self.assert_withheld_after_restart(
            "migration", lambda: deployments.failed_migrations.add(APP)
        )

    def test_late_rollback_does_not_follow_a_changed_setting(self):
        self.assert_withheld_after_restart("settings", lambda: self.configure(responseTimeout=1000))

    def test_late_rollback_does_not_follow_an_import(self):
        self.actions.startService()
        self.assert_withheld_after_restart(
            "Import", lambda: self.actions.begin("load_database", "Import", [APP], Actor("ann"))
        )

    def test_verdict_is_withdrawn_once_if_the_old_release_fails_too(self):
        for rollback, command in (("none", "update"), ("done", "why")):
            self.deploy()
            self.visit(500, 3)
            self.restart_service()
            self.visit(500)
            self.assertEqual((self.app().release, self.verdict().rollback), (self.good, rollback))
            self.assertEqual([*self.watcher.troubles()][-1].command, f"ood {command} {APP}")
            self.visit(200, 20)

    def test_outage_that_began_before_the_update_causes_no_rollback(self):
        self.visit(200, 20)
        self.visit(500)
        self.deploy()
        self.visit(500, 12)
        self.assertEqual(self.verdict().state, "watching")

    def test_verdict_stands_if_the_old_release_fails_later(self):
        self.deploy()
        self.visit(500, 3)
        self.visit(200)
        self.restart_service()
        self.visit(500, 3)
        self.assertEqual(self.verdict().rollback, "done")

    def test_verdict_stands_if_the_old_release_has_another_error(self):
        release = self.successResultOf(self.deploy()).release
        for message in ("TypeError: price is undefined", "TypeError: fetch failed"):
            self.errors = [
                ErrorGroup(
                    message=message,
                    routes=("GET /pricing",),
                    count=1,
                    first_seen="",
                    last_seen="2000",
                    first_release=release,
                )
            ]
            self.visit(500, 3)
        self.assertEqual(self.verdict().rollback, "done")

    def deploy_with_old_error(self, routes):
        self.deploy()
        seen = {"first_seen": "", "last_seen": "2000", "first_release": self.good}
        self.errors = [ErrorGroup(message="TypeError: no name", routes=routes, count=1, **seen)]
        self.visit(500, 4)
        self.assertNotEqual(self.app().release, self.good)

    def test_error_that_the_previous_release_had_too_is_no_regression(self):
        self.visit(500)
        self.visit(200)
        self.deploy_with_old_error(("GET /pricing",))
        self.assertEqual([*self.watcher.troubles()], [])

    def test_old_error_in_the_log_withholds_the_rollback_of_a_route_that_had_none(self):
        self.deploy_with_old_error(())
        self.assertIn("an earlier release had the same error", self.verdict().summary)
