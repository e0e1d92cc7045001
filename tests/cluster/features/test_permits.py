"""A job in a cluster runs each of its times once, wherever it is."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from datetime import datetime, timedelta
from types import SimpleNamespace
from typing import Any, cast

from twisted.application.service import MultiService
from twisted.trial.unittest import SynchronousTestCase

from ood.api.members import MemberRoutes
from ood.cluster.features import permits
from ood.cluster.features.dependencies import ClusterContext
from ood.cluster.locks import leased
from ood.model.document import App, Document
from ood.procmon.endpoints.hosts import HostsByApp
from ood.procmon.jobs.app import JobApp
from tests.procmon.machine import MachineTestCase
from tests.procmon.test_jobs import EVENING, HOUR
from tests.support.cluster import Members, SharedValues


class JobTests(MachineTestCase):
    """A job that runs at four in the morning, on the machine ``one``."""

    def setUp(self) -> None:
        super().setUp()
        self.patch(permits, "wall_time", self.now)
        self.patch(
            leased.LeasedLock, "tie_process", lambda *_: lambda: None
        )  # the processes are fakes
        self.shared = SharedValues()
        app = App(
            type="job",
            cwd=str(self.home),
            script="server.js",
            running=True,
            schedule="0 4 * * *",
            timezone="UTC",
            machines=("one",),
        )
        self.document = Document(apps={"report": app})
        parts = SimpleNamespace(
            reactor=None,
            clock=self.clock,
            home=SimpleNamespace(path=self.home),
            service=MultiService(),
            store=SimpleNamespace(document=self.document),
            databases=None,
        )
        cluster = ClusterContext(Members("one", {}), self.shared, MemberRoutes())
        self.context.permits = permits.ClusterPermits(cluster, cast(Any, parts))
        parts.service.startService()
        self.job = self.begin()
        self.addCleanup(self.end)

    def now(self) -> datetime:
        return EVENING + timedelta(seconds=self.clock.seconds())

    def begin(self) -> JobApp:
        app, hosts = self.document.apps["report"], HostsByApp(self.document).of("report")
        job = JobApp(self.context, "report", app, hosts, wall=self.now)
        job.converge(self.document, hosts)
        return job

    def end(self) -> None:
        self.job.end()
        for node in self.machine.nodes:
            node.protocol.exited or node.exit()
        self.clock.pump([1] * 10)

    def test_run_that_another_machine_has_made_is_not_missed(self) -> None:
        self.job.end()
        self.clock.advance(6 * HOUR + 1)
        self.shared.values["jobs/report"] = self.now().isoformat().encode()
        self.job = self.begin()
        self.assertEqual(self.machine.nodes, [])
        self.clock.advance(24 * HOUR)
        self.assertEqual(len(self.machine.nodes), 1)

    def test_run_waits_for_a_majority_even_across_a_restart(self) -> None:
        self.shared.quorum = False
        self.clock.advance(6 * HOUR + 1)
        self.assertIn("is waiting for cluster quorum", self.job.status().trouble[0])
        self.job.end()
        self.job = self.begin()
        self.assertEqual(self.machine.nodes, [])
        self.shared.quorum = True
        self.clock.pump([permits.RETRY_SECONDS] * 3)
        self.assertEqual((len(self.machine.nodes), self.job.status().trouble), (1, ()))

    def test_run_keeps_its_lock_until_it_ends(self) -> None:
        self.job.run_now()
        other = self.shared.acquire_lease("jobs/report")
        self.clock.pump([1] * 3)
        self.assertNoResult(other)
        self.machine.nodes[0].exit()
        self.clock.pump([1] * 3)
        self.successResultOf(other)

    def test_cron_job_runs_on_one_of_the_machines_of_its_app(self) -> None:
        self.job.end()
        app, hosts, jobs = self.job.settings, self.job.hosts, []
        for machine in ("one", "two"):
            (self.home / machine).mkdir()
            context = dataclasses.replace(self.context, run=self.home / machine)
            jobs.append(JobApp(context, "shop", app, hosts, wall=self.now, task="cron.report"))
            jobs[-1].follow(self.document.apps["report"], hosts)
            self.addCleanup(jobs[-1].end)
        self.clock.advance(6 * HOUR + 1)
        self.assertEqual([len(job.workers) for job in jobs], [1, 0])
        self.machine.nodes[0].exit()
        self.clock.pump([1] * 3)
        self.assertEqual(len(self.machine.nodes), 1)
        self.clock.advance(24 * HOUR)
        self.assertEqual(len(self.machine.nodes), 2)


class JobRecordTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.shared = SharedValues()
        self.apps = {"report", "digest"}
        self.unseen: set[str] = set()
        self.subscribers: list[Callable[[object], None]] = []
        store = SimpleNamespace(subscribe=self.subscribe)
        cluster = ClusterContext(
            Members("one", {}), self.shared, MemberRoutes(), catch_up=self.catch_up
        )
        records = permits.JobRecordCleaner(cluster, cast(Any, store), self.apps.__contains__)
        records.startService()
        self.addCleanup(records.stopService)

    def subscribe(self, changed: Callable[[object], None]) -> Callable[[], None]:
        self.subscribers.append(changed)
        return self.subscribers.clear

    async def catch_up(self) -> None:
        self.apps |= self.unseen

    def record(self, *keys: str) -> None:
        self.successResultOf(self.shared.put(dict.fromkeys(keys, b"2026")))

    def delete(self, name: str) -> None:
        self.apps.remove(name)
        for changed in self.subscribers:
            changed(None)

    def test_keys_of_a_deleted_job_are_removed_once_there_is_a_majority(self) -> None:
        self.record("jobs/report", "jobs/report/one", "jobs/digest")
        self.shared.quorum = False
        self.delete("report")
        self.shared.quorum = True
        self.assertEqual(self.shared.values.keys(), {"jobs/digest"})
        self.delete("digest")
        self.assertEqual(self.shared.values, {})

    def test_key_of_a_job_that_this_machine_has_yet_to_see_stays(self) -> None:
        self.unseen.add("new")
        self.record("jobs/new")
        self.assertEqual(self.shared.values.keys(), {"jobs/new"})
