"""Jobs, which run to completion on a schedule, on an in-memory machine."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from itertools import pairwise
from pathlib import Path
from typing import Any
from zoneinfo import ZoneInfo

import msgspec
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.recordfile import RecordFile
from ood.errors import WorkerError
from ood.model.document import App, Document
from ood.model.status import RECENT_RUNS_MAX
from ood.procmon.endpoints.hosts import HostsByApp
from ood.procmon.jobs.app import WATCHED_SECONDS, JobApp
from ood.procmon.jobs.timetable import JobRecord, Timetable, is_due_between, next_time
from tests.procmon.machine import MachineTestCase, Node

EVENING = datetime(2026, 3, 1, 22, 0, tzinfo=timezone.utc)
AUTUMN = datetime(2026, 10, 24, 23, 50, tzinfo=timezone.utc)
"""01:50 in Vienna, where the hour from 02:00 is about to pass twice."""
HOUR = 3600
STEP_SECONDS = 360


class TimeTests(SynchronousTestCase):
    def test_schedule_keeps_local_time_when_daylight_saving_begins(self) -> None:
        """A 04:00 schedule stays at 04:00 local time when daylight saving time begins."""
        before = datetime(2026, 3, 28, 12, tzinfo=ZoneInfo("Europe/Vienna"))
        moments = [next_time("0 4 * * *", before + timedelta(days=day)) for day in range(2)]
        self.assertEqual([one.hour for one in moments], [4, 4])
        self.assertEqual([one.utcoffset() for one in moments], [timedelta(hours=2)] * 2)

    def test_time_of_day_runs_once_when_the_clocks_go_back(self) -> None:
        """When the clocks go back, a time of day runs once, and an interval keeps its pace."""
        for schedule, minutes in (("30 2 * * *", [40]), ("*/30 * * * *", [10, 40, 70, 100, 130])):
            self.assertEqual(self.runs(schedule, 140), minutes)

    def runs(self, schedule: str, minutes: int) -> list[float]:
        """Return the minutes after :data:`AUTUMN` at which a job runs."""
        clock, runs = Clock(), []

        def wall() -> datetime:
            checks.append(clock.seconds())
            self.assertLess(len(checks), 10 * minutes, "it checks without a pause")
            return AUTUMN + timedelta(seconds=clock.seconds())

        checks: list[float] = []
        record = RecordFile(Path(self.mktemp()), JobRecord)
        timetable = Timetable(clock, record, lambda: runs.append(clock.seconds() / 60), wall)
        timetable.converge(App(running=True, schedule=schedule, timezone="Europe/Vienna"))
        clock.pump([60] * minutes)
        return runs

    def test_due_in_repeated_hour(self) -> None:
        """Polling, as for cronRestart, finds a time of day once."""
        zone = ZoneInfo("Europe/Vienna")
        polls = [(AUTUMN + timedelta(minutes=minute)).astimezone(zone) for minute in range(140)]
        self.assertEqual(sum(is_due_between("30 2 * * *", *pair) for pair in pairwise(polls)), 1)


class JobTests(MachineTestCase):
    """A job that runs at four in the morning."""

    def setUp(self) -> None:
        super().setUp()
        self.app = App(
            type="job",
            cwd=str(self.home),
            script="server.js",
            running=True,
            schedule="0 4 * * *",
            timezone="UTC",
        )
        self.job = self.begin()
        self.addCleanup(self.end)

    def begin(self) -> JobApp:
        """Return the job as a freshly started service would create it."""
        document = Document(apps={"report": self.app})
        job = JobApp(
            self.context,
            "report",
            self.app,
            HostsByApp(document).of("report"),
            wall=lambda: EVENING + timedelta(seconds=self.clock.seconds()),
        )
        job.converge(document, HostsByApp(document).of("report"))
        return job

    def end(self) -> None:
        self.converge(running=False)
        for node in self.nodes:
            node.protocol.exited or node.exit()
        self.clock.pump([1] * 10)
        self.assertTrue(self.job.gone)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def converge(self, **changes: Any) -> None:
        self.app = msgspec.structs.replace(self.app, **changes)
        document = Document(apps={"report": self.app})
        self.job.converge(document, HostsByApp(document).of("report"))

    @property
    def nodes(self) -> list[Node]:
        return self.machine.nodes

    def pass_hours(self, hours: float) -> None:
        self.clock.pump([STEP_SECONDS] * round(hours * HOUR / STEP_SECONDS))

    def outcome(self) -> str:
        told = self.job.status().job
        assert told is not None and told.last_run is not None
        return told.last_run.outcome

    def test_at_its_time(self) -> None:
        """A job runs once when due, and exit status 0 counts as a success, not a death."""
        self.pass_hours(5.9)
        self.assertEqual(self.nodes, [])
        told = self.job.status()
        assert told.job is not None
        self.assertEqual(told.state, "scheduled")
        self.assertEqual(told.job.next_run, "2026-03-02T04:00:00+00:00")
        self.pass_hours(0.2)
        self.assertEqual((len(self.nodes), self.job.status().state), (1, "online"))
        self.assertNotIn("PORT", self.nodes[0].env)
        self.nodes[0].exit()
        self.pass_hours(1)
        self.assertEqual((len(self.nodes), self.job.status().state), (1, "scheduled"))
        self.assertEqual((self.outcome(), self.job.deaths().deaths), ("succeeded", ()))

    def test_one_at_a_time(self) -> None:
        """A run that is due while the previous one is active is skipped and reported."""
        self.pass_hours(6.1)
        self.pass_hours(24)
        self.job.run_now()
        self.assertEqual(len(self.nodes), 1)
        self.assertIn("skipped", self.job.status().trouble[0])
        self.nodes[0].exit()
        self.pass_hours(24)
        self.assertEqual((len(self.nodes), self.job.status().trouble), (2, ()))

    def test_missed_runs_are_made_up_with_a_single_run(self) -> None:
        """Runs missed while ood was down are made up with a single run at startup."""
        self.job.end()
        self.clock.advance(3 * 24 * HOUR)
        self.job = self.begin()
        self.assertEqual(len(self.nodes), 1)
        self.nodes[0].exit()
        self.job.end()
        self.job = self.begin()
        self.assertEqual(len(self.nodes), 1)

    def test_new_schedule_applies_only_from_now_on(self) -> None:
        """A new schedule applies from now on; its times earlier today are not made up."""
        self.pass_hours(1)
        self.converge(schedule="30 22 * * *")
        self.converge(timezone="Europe/Vienna")
        self.assertEqual(self.nodes, [])

    def test_manual_run_settles_on_exit_or_after_a_limit(self) -> None:
        """A manual run settles when the job exits, or after WATCHED_SECONDS at the latest."""
        self.job.run_now()
        done = self.job.settled()
        self.assertNoResult(done)
        self.nodes[0].exit()
        self.successResultOf(done)
        self.job.run_now()
        done = self.job.settled()
        self.clock.advance(WATCHED_SECONDS)
        self.successResultOf(done)
        self.assertEqual(self.job.status().state, "online")

    def test_nonzero_status_is_a_failure_and_is_not_retried(self) -> None:
        """A nonzero status is a failure with the last output, and isn't retried before the next
        run.
        """
        self.job.run_now()
        done = self.job.settled()
        self.nodes[0].protocol.errReceived(b"no data base\n")
        self.nodes[0].exit(1)
        error = self.failureResultOf(done, WorkerError).value
        self.assertEqual(("no data base",), error.log)
        self.pass_hours(1)
        self.assertEqual((len(self.nodes), self.job.status().state), (1, "errored"))
        self.assertEqual((self.outcome(), len(self.job.deaths().deaths)), ("failed", 1))

    def test_stopped_run_is_neither_a_success_nor_a_death(self) -> None:
        """A stopped run is neither a success nor a death, and no further run follows."""
        self.job.run_now()
        self.converge(running=False)
        done = self.job.settled()
        self.assertNoResult(done)
        self.nodes[0].exit(signal=15)
        self.clock.pump([1] * 3)
        self.successResultOf(done)
        self.assertEqual((self.outcome(), self.job.deaths().deaths), ("stopped", ()))
        self.assertIn("the run was stopped", " ".join(self.job.context.logs.last(self.job.name, 9)))
        self.pass_hours(8)
        self.assertEqual((len(self.nodes), self.job.status().state), (1, "stopped"))

    def test_latest_runs_outlast_the_service(self) -> None:
        for code in (*[0] * RECENT_RUNS_MAX, 1):
            self.job.run_now()
            self.nodes[-1].exit(code)
            self.clock.pump([1] * 3)
        self.job.end()
        self.job = self.begin()
        status = self.job.status().job
        assert status is not None
        outcomes = [run.outcome for run in status.recent_runs]
        self.assertEqual(outcomes, ["failed", *["succeeded"] * (RECENT_RUNS_MAX - 1)])

    def test_run_fails_if_the_service_stops_it(self) -> None:
        self.job.run_now()
        self.context.is_stopping = True
        self.job.end()
        self.assertEqual(self.outcome(), "failed")

    def test_run_that_a_power_cut_ended_fails_once(self) -> None:
        [path] = (self.context.run / "jobs").iterdir()
        RecordFile(path, JobRecord).change(started=EVENING)
        for _ in range(2):
            self.job.end()
            self.job = self.begin()
        self.assertEqual((self.outcome(), len(self.job.deaths().deaths)), ("failed", 1))

    def test_started_while_stopping(self) -> None:
        """A new run waits for the end of a stopped one, and the stop returns then."""
        self.job.run_now()
        self.converge(running=False)
        stopped = self.job.settled()
        self.converge(running=True)
        self.job.run_now()
        started = self.job.settled()
        self.assertEqual(len(self.nodes), 1)
        self.nodes[0].exit(signal=15)
        self.clock.advance(1)
        self.successResultOf(stopped)
        self.assertNoResult(started)
        self.nodes[1].exit()
        self.successResultOf(started)

    def test_stopped_before_its_run(self) -> None:
        """A start that a stop has overtaken runs nothing."""
        self.converge(running=False)
        self.job.run_now()
        self.assertEqual(self.nodes, [])
