"""What the list holds, and what it announces when."""

from __future__ import annotations

from collections.abc import Iterable
from datetime import datetime, timedelta, timezone
from pathlib import Path
from typing import Any

from msgspec.structs import replace
from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.errors import NotFoundError, Remedy
from ood.events.bus import Event, EventBus
from ood.model.data.backups import AppBackup, BackupStatus
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.monitoring.problems import Trouble, TroubleRelation
from ood.problems import state_sources
from ood.problems.probe import PeriodicProbe
from ood.problems.service import LOOK_SECONDS, ProblemService

MINUTE, HOUR, DAY = 60, 3600, 86_400
START = datetime(2026, 1, 1, tzinfo=timezone.utc)
DATABASE = Trouble(
    kind="database",
    subject="PostgreSQL",
    cause="PostgreSQL is stopped.",
    remedies=(Remedy("", "systemctl start postgresql"),),
    apps=("shop", "blog"),
    relation=TroubleRelation.CAUSE,
)
FORECAST = Trouble(kind="disk", subject="/", cause="/ will be full.", apps=("shop",))


def symptom(kind: str, **more: Any) -> Trouble:
    return Trouble(
        kind=kind,
        subject="shop",
        cause=kind,
        apps=("shop",),
        relation=TroubleRelation.SYMPTOM,
        **{"condition": "partly_failing", **more},
    )


class ListCase(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock = Clock()
        self.path = Path(self.mktemp()) / "problems.json"
        self.path.parent.mkdir()
        self.events: list[Event] = []
        self.troubles: list[Trouble] | None = []
        self.closed = ""
        self.resting: set[str] = set()
        self.start()

    def start(self, source: str = "the test") -> None:
        bus = EventBus()
        bus.subscribe(self.events.append)
        self.problems = ProblemService(
            self.path,
            self.clock,
            bus,
            self.resting.__contains__,
            self.now,
            closed=lambda _: self.closed,
        )
        self.problems.add(source, lambda: self.troubles)
        self.problems.startService()

    def restart(self) -> None:
        self.successResultOf(self.problems.stopService())
        self.start()

    def now(self) -> datetime:
        return START + timedelta(seconds=self.clock.seconds())

    def have(self, seconds: float, *troubles: Trouble, step: float = LOOK_SECONDS) -> None:
        self.troubles = list(troubles)
        self.wait(seconds, step)

    def wait(self, seconds: float, step: float = LOOK_SECONDS) -> None:
        self.clock.pump([step] * int(seconds / step))

    def told(self) -> list[str]:
        return [f"{event.data['problem']['kind']} {event.data['outcome']}" for event in self.events]

    def listed(self) -> list[str]:
        return [problem.kind for problem in self.problems.refresh().problems]


class SeverityTests(ListCase):
    def test_advice_is_listed_but_neither_announced_nor_stored(self) -> None:
        self.have(HOUR, replace(FORECAST, severity="advice"))
        self.assertEqual([note.cause for note in self.problems.advice()], [FORECAST.cause])
        self.assertEqual((self.listed(), self.told(), self.path.exists()), ([], [], False))

    def test_advice_that_a_problem_repeats_is_omitted(self) -> None:
        note = replace(FORECAST, severity="advice", subject="shop", cause="PostgreSQL is stopped")
        self.have(MINUTE, DATABASE, note)
        self.assertEqual(self.problems.advice(), ())

    def test_expired_problem_is_not_called_resolved(self) -> None:
        self.have(MINUTE, FORECAST)
        self.have(LOOK_SECONDS, replace(FORECAST, has_expired=True))
        self.have(MINUTE)
        self.assertEqual(self.events[-1].text.partition(":")[0], "Expired")
        self.assertTrue(self.problems.refresh().ended[0].expired)

    def test_problem_that_ood_no_longer_watches_is_not_called_resolved(self) -> None:
        self.have(MINUTE, FORECAST)
        self.successResultOf(self.problems.stopService())
        self.start("another source")
        self.have(HOUR)
        self.assertEqual(self.events[-1].text.partition(":")[0], "Expired")

    def test_stopping_closes_a_problem_unless_the_app_is_soon_back(self) -> None:
        for later, label in (("is stopped", "Closed"), ("", "Resolved")):
            self.have(MINUTE, FORECAST)
            self.closed = "is stopped"
            self.have(LOOK_SECONDS)
            self.closed = later
            self.have(HOUR)
            self.assertRegex(self.events[-1].text, f"^{label}")
            self.assertEqual(self.problems.refresh().ended[0].expired, bool(later))

    def test_evidence_is_listed_but_not_published(self) -> None:
        self.have(MINUTE, replace(FORECAST, evidence=("Ann's card",)))
        self.assertEqual(self.problems.unresolved()[0].evidence, ("Ann's card",))
        [event] = self.events
        self.assertNotIn("Ann", repr(event))

    def test_early_listing_does_not_hasten_the_alert(self) -> None:
        self.have(45, symptom("crash", after_seconds=20, is_listed_early=True))
        self.assertEqual((self.listed(), self.told()), (["crash"], []))
        self.have(5 * MINUTE)
        self.have(0, symptom("crash", after_seconds=20, is_listed_early=True))
        self.assertEqual((self.listed(), self.problems.unresolved()), (["crash"], ()))


class IdentityTests(ListCase):
    def faults(self, *faults: Finding) -> None:
        self.have(2 * MINUTE, *state_sources.service_troubles(faults))

    def test_new_fault_is_announced_while_the_end_of_another_is_withheld(self) -> None:
        for _ in range(2):
            self.faults(app_fault("shop can't reach its database", code="unreachable"))
            self.faults()
        self.faults(app_fault("backups don't include blog", code="omitted"))
        self.assertIn("backups don't include blog", self.events[-1].text)
        self.assertEqual(self.told()[2:], ["service began", "service began"])

    def test_subjects_distinguish_faults_but_their_wording_does_not(self) -> None:
        taken = app_fault("port 80 is taken", code="port", subject="80")
        self.faults(taken)
        self.faults(replace(taken, cause="nginx has port 80"))
        self.assertEqual(self.told(), ["service began"])
        self.faults(taken, app_fault("port 443 is taken", code="port", subject="443"))
        self.assertEqual(self.told(), ["service began"] * 2)

    def test_cause_that_another_member_reports_hides_its_symptoms_here(self) -> None:
        self.have(5 * MINUTE, replace(DATABASE, is_reported_elsewhere=True), symptom("errors"))
        self.assertEqual((self.told(), self.listed()), ([], []))


class AnnouncementTests(ListCase):
    def test_crash_is_not_over_while_workers_die_again_after_a_restart(self) -> None:
        crash = symptom("crash", after_seconds=20)
        self.have(2 * MINUTE, crash)
        self.restart()
        for _ in range(10):
            self.have(10)
            self.have(5, crash)
        self.assertEqual(self.told(), ["crash began"])

    def test_problem_is_told_once_then_daily_and_when_it_is_over(self) -> None:
        self.have(2 * MINUTE, DATABASE)
        self.assertEqual(self.told(), ["database began"])
        self.assertIn("Run: systemctl start postgresql", self.events[0].text)
        self.have(2 * DAY + HOUR, DATABASE, step=10 * MINUTE)
        self.have(MINUTE)
        self.assertEqual(self.told()[1:], ["database lasts", "database lasts", "database ended"])

    def test_resolution_names_the_subject_and_the_duration(self) -> None:
        self.have(5 * MINUTE, DATABASE)
        self.have(MINUTE)
        self.assertEqual(
            self.events[-1].text,
            "Resolved: the problem with PostgreSQL is over (lasted 5 minutes). "
            "The alert was: PostgreSQL is stopped.",
        )

    def test_resolution_translates_stored_terms_but_not_names(self) -> None:
        busy = Trouble(kind="processor", subject="the processors", cause="Busy.")
        self.have(MINUTE, busy, replace(FORECAST, subject="/srv/sites"))
        self.have(MINUTE)
        self.assertIn("with the CPUs is over", self.events[-2].text)
        self.assertIn("with the disk /srv/sites is over", self.events[-1].text)

    def test_reworded_problem_is_not_announced_again_and_stays_silenced(self) -> None:
        self.have(MINUTE, DATABASE, FORECAST)
        self.problems.silence(self.problems.unresolved()[0].id, DAY)
        self.restart()
        self.have(HOUR, *(replace(old, cause="Reworded.") for old in (DATABASE, FORECAST)))
        self.assertEqual(self.told(), ["database began", "disk began"])
        self.assertIsNotNone(self.problems.unresolved()[0].silenced_until)

    def test_list_is_current_before_anything_is_told(self) -> None:
        self.troubles = [DATABASE]
        self.assertEqual(self.listed(), ["database"])
        self.troubles = []
        self.assertEqual(self.listed(), [])
        self.wait(HOUR)
        self.assertEqual((self.told(), self.problems.refresh().ended), ([], ()))

    def test_trouble_counts_only_after_its_time_without_a_break(self) -> None:
        slow = symptom("errors", after_seconds=60)
        for _ in range(5):
            self.have(50, slow)
            self.have(5)
        self.assertEqual((self.listed(), self.told()), ([], []))
        self.have(2 * MINUTE, slow)
        self.assertEqual(self.told(), ["errors began"])

    def test_crash_loop_with_short_recoveries_is_told(self) -> None:
        for _ in range(6):
            self.have(15, symptom("crash"))
            self.have(5)
        self.assertEqual(self.told(), ["crash began"])

    def test_cause_that_flaps_for_hours_sends_few_messages(self) -> None:
        for _ in range(60):
            self.have(MINUTE, DATABASE)
            self.have(2 * MINUTE)
        self.assertEqual(self.told(), ["database began", "database ended", "database began"])
        self.wait(11 * MINUTE)
        self.assertEqual(self.told()[3:], ["database ended"])

    def test_cause_is_one_line_without_passwords(self) -> None:
        cause = "postgres://shop:hunter2@db/shop\n\x1b[2J" + "x" * 5000
        self.troubles = [Trouble(kind="app", subject="shop", cause=cause)]
        [problem] = self.problems.refresh().problems
        self.assertNotIn("hunter2", problem.cause)
        self.assertTrue(problem.cause.isprintable())
        self.assertLess(len(problem.cause), 2000)


class FoldingTests(ListCase):
    def test_cause_stands_for_symptoms_that_come_earlier_and_leave_later(self) -> None:
        errors = symptom("errors")
        self.have(15, errors)
        self.have(5 * MINUTE, errors, DATABASE)
        self.assertEqual(self.listed(), ["database"])
        self.have(MINUTE, errors)
        self.have(5 * MINUTE)
        self.assertEqual(self.told(), ["database began", "database ended"])

    def test_symptom_that_outlasts_its_cause_becomes_a_problem(self) -> None:
        self.have(2 * MINUTE, symptom("errors"), DATABASE)
        self.have(3 * MINUTE, symptom("errors"))
        self.assertEqual(self.told(), ["database began", "database ended", "errors began"])

    def test_problem_of_an_app_behind_a_site_stands_for_the_errors_of_that_site(self) -> None:
        self.have(5 * MINUTE, symptom("errors", behind=("api",)), replace(DATABASE, apps=("api",)))
        self.assertEqual(self.told(), ["database began"])

    def test_errors_of_sites_that_route_to_each_other_are_told(self) -> None:
        blog = replace(symptom("errors"), subject="blog", apps=("blog",), behind=("shop",))
        self.have(5 * MINUTE, symptom("errors", behind=("blog",)), blog)
        self.assertEqual(self.told(), ["errors began"] * 2)

    def test_mere_warning_hides_no_symptom(self) -> None:
        self.have(2 * MINUTE, FORECAST, symptom("errors"))
        self.assertEqual(self.told(), ["disk began", "errors began"])

    def test_warning_that_comes_true_is_told_again_once(self) -> None:
        full = replace(FORECAST, cause="/ is full.", relation=TroubleRelation.CAUSE)
        for trouble in (FORECAST, full, FORECAST, full):
            self.have(2 * MINUTE, trouble)
        texts = [event.text for event in self.events]
        self.assertEqual(texts, ["/ will be full.", "Getting worse: / is full."])

    def test_errors_that_turn_into_a_crash_are_told_again_once(self) -> None:
        self.have(MINUTE, symptom("errors"))
        self.have(10, symptom("crash"))
        self.assertEqual(self.told(), ["errors began"])
        for _ in range(3):
            self.have(MINUTE, symptom("errors"))
            self.have(MINUTE, symptom("crash"))
        self.assertEqual(self.told(), ["errors began", "crash began"])

    def test_database_stands_for_a_backup_that_fails_only_for_its_sites(self) -> None:
        def backup(*names: str) -> Trouble:
            apps = dict.fromkeys(names, AppBackup(state="failed", error="can't connect"))
            status = BackupStatus(state="failed", place="/b", wanted=True, error="-", apps=apps)
            return next(
                state_sources.backup_troubles(status, lambda name: name in ("shop", "wiki"))
            )

        self.have(HOUR, DATABASE, backup("shop"))
        self.assertEqual(self.told(), ["database began"])
        self.have(HOUR, DATABASE, backup("shop", "wiki"))
        self.assertEqual(self.told(), ["database began", "backup began"])

    def test_symptoms_of_an_app_are_one_problem(self) -> None:
        self.have(2 * MINUTE, symptom("errors"))
        self.have(2 * MINUTE, symptom("crash"), symptom("errors"))
        self.assertEqual((self.listed(), self.told()), (["crash"], ["errors began", "crash began"]))
        self.assertEqual(len({event.data["problem"]["id"] for event in self.events}), 1)

    def test_deployment_neither_begins_nor_ends_a_symptom(self) -> None:
        self.resting.add("shop")
        self.have(5 * MINUTE, symptom("errors"))
        self.assertEqual(self.told(), [])
        self.resting.clear()
        self.wait(MINUTE)
        self.resting.add("shop")
        self.wait(5 * MINUTE)
        self.assertEqual(self.told(), ["errors began"])


class RestartTests(ListCase):
    def test_restart_repeats_nothing_and_still_tells_the_end(self) -> None:
        self.have(MINUTE, DATABASE)
        [before] = self.problems.unresolved()
        self.restart()
        self.have(45)
        self.have(5 * MINUTE, DATABASE)
        self.assertEqual(self.problems.unresolved(), (before,))
        self.restart()
        self.have(2 * MINUTE)
        self.assertEqual(self.told(), ["database began", "database ended"])

    def test_source_that_has_not_looked_ends_nothing(self) -> None:
        self.have(MINUTE, DATABASE)
        self.restart()
        self.troubles = None
        self.wait(10 * MINUTE)
        self.assertEqual((self.listed(), self.told()), (["database"], ["database began"]))

    def test_list_works_without_its_disk_and_is_saved_later(self) -> None:
        self.path.parent.rmdir()
        self.have(MINUTE, DATABASE)
        self.path.parent.mkdir()
        self.wait(LOOK_SECONDS)
        self.restart()
        self.wait(5 * MINUTE)
        self.assertEqual(self.told(), ["database began"])

    def test_damaged_file_is_replaced(self) -> None:
        self.path.write_text('{"entries": {"a')
        self.restart()
        self.have(MINUTE, DATABASE)
        self.assertEqual(self.told(), ["database began"])


class SilenceTests(ListCase):
    def test_silence_outlasts_a_restart_and_a_return_but_not_its_time(self) -> None:
        self.have(2 * MINUTE, DATABASE)
        self.problems.silence(self.problems.unresolved()[0].id, HOUR)
        self.restart()
        self.have(2 * MINUTE)
        self.have(50 * MINUTE, DATABASE)
        self.assertEqual(self.told(), ["database began", "database ended"])
        self.assertIsNotNone(self.problems.unresolved()[0].silenced_until)
        self.wait(10 * MINUTE)
        self.assertEqual(self.told()[2:], ["database began"])
        self.assertIsNone(self.problems.unresolved()[0].silenced_until)

    def test_silence_of_past_errors_does_not_hide_a_crash(self) -> None:
        self.have(2 * MINUTE, symptom("errors"))
        self.problems.silence(self.problems.unresolved()[0].id, DAY)
        self.have(2 * MINUTE)
        self.have(2 * MINUTE, symptom("crash"))
        self.assertEqual(self.told(), ["errors began", "errors ended", "crash began"])

    def test_unknown_problem_cannot_be_silenced(self) -> None:
        self.assertRaises(NotFoundError, self.problems.silence, "0", HOUR)


class BrokenSourceTests(ListCase):
    def test_failing_source_is_a_problem_and_ends_none(self) -> None:
        found = [DATABASE]
        self.problems.add("the databases", lambda: [found[0]])
        self.wait(MINUTE)
        found.clear()
        self.wait(5 * MINUTE)
        self.assertEqual(self.told(), ["database began", "unwatched began"])
        self.assertEqual(len(self.flushLoggedErrors(IndexError)), 1)

    def test_hanging_probe_is_a_problem_and_is_not_started_again(self) -> None:
        looks: list[Deferred[Iterable[Trouble]]] = []

        def look() -> Deferred[Iterable[Trouble]]:
            looks.append(Deferred())
            return looks[-1]

        self.problems.add("the disks", PeriodicProbe(self.clock, 10, look))
        self.wait(2 * MINUTE)
        self.assertEqual((self.told(), len(looks)), (["unwatched began"], 1))
        looks[0].callback([FORECAST])
        self.assertEqual(self.listed(), ["disk"])
        self.flushLoggedErrors()
