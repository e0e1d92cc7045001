"""An app's cron jobs and background workers, on an in-memory machine."""

from __future__ import annotations

from msgspec.structs import replace

from ood.model.apps.tasks import CronJob
from ood.problems.apps import task_troubles
from ood.procmon.jobs.app import JobApp
from ood.procmon.leftovers import OLD_PROCESSES
from tests.procmon.machine import ContainerTestCase

JOB = CronJob(schedule="0 4 29 2 *", command="node job.js")


class TaskTests(ContainerTestCase):
    """The app sleeps, so all processes are those of its tasks."""

    def setUp(self) -> None:
        super().setUp()
        self.converge(instances="0-1", cron_jobs={"report": JOB})
        self.node_app.resize(0, "nobody visits it")
        self.finish_stops()

    def finish_stops(self) -> None:
        for worker in self.node_app.all_workers:
            for node in self.machine.nodes:
                if worker.owner is None and node.protocol is worker.root:
                    node.exit()
        self.clock.pump([1] * 10)

    def run_job(self) -> None:
        job = self.node_app.tasks.by_label["cron.report"]
        assert isinstance(job, JobApp)
        job.run_now()

    def add_worker(self) -> None:
        self.converge(background_workers={"mailer": "node mailer.js"})
        self.clock.advance(2)

    def running(self) -> dict[str, str | None]:
        """Return the release of each task's process."""
        return {worker.app.task: worker.settings.release for worker in self.node_app.all_workers}

    def test_tasks_run_while_the_app_sleeps(self) -> None:
        self.run_job()
        self.add_worker()
        status = self.node_app.status()
        self.assertEqual((status.state, status.workers), ("asleep", ()))
        self.assertEqual([task.state for task in status.tasks], ["online", "online"])

    def test_stop_waits_for_the_tasks(self) -> None:
        self.run_job()
        self.converge(running=False)
        stopped = self.node_app.settled()
        self.assertNoResult(stopped)
        self.assertEqual(self.node_app.status().state, "stopping")
        self.finish_stops()
        self.successResultOf(stopped)
        self.run_job()
        self.assertEqual(self.running(), {})

    def test_one_setting_turns_all_off(self) -> None:
        self.add_worker()
        self.converge(run_tasks=False)
        self.finish_stops()
        self.run_job()
        self.assertEqual(self.running(), {})

    def test_release_replaces_the_worker_without_overlap_and_leaves_the_job(self) -> None:
        self.run_job()
        self.add_worker()
        self.converge(release="new")
        self.assertEqual(len(self.node_app.all_workers), 2)
        self.finish_stops()
        self.assertEqual(self.running(), {"cron.report": None, "worker.mailer": "new"})

    def test_waiting_for_the_old_worker_to_finish_its_job_is_no_problem(self) -> None:
        self.add_worker()
        self.converge(release="new")
        status = self.node_app.status()
        self.assertEqual(status.tasks[1].state, "launching")
        self.assertEqual([*task_troubles(status, status.tasks[1], list)], [])

    def test_worker_never_runs_an_uncommitted_release(self) -> None:
        self.add_worker()
        self.node_app.tasks.restart(replace(self.app, release="candidate"))
        self.finish_stops()
        self.assertEqual(self.running(), {"worker.mailer": None})

    def test_worker_gets_new_variables_with_a_restart_that_runs_no_job(self) -> None:
        self.add_worker()
        self.converge(env={"A": "1"})
        self.assertTrue(self.node_app.status().pending_restart)
        self.successResultOf(self.node_app.restart())
        self.finish_stops()
        [worker] = self.node_app.all_workers
        self.assertEqual(worker.settings.env, {"A": "1"})

    def test_removed_job_is_stopped_and_forgotten(self) -> None:
        self.run_job()
        self.converge(cron_jobs={})
        self.finish_stops()
        self.assertEqual(self.node_app.status().tasks, ())
        self.assertEqual([*(self.context.run / "jobs").iterdir()], [])

    def test_job_waits_for_the_processes_of_a_killed_service(self) -> None:
        self.dependencies.append(OLD_PROCESSES)
        self.run_job()
        self.assertEqual(self.running(), {})
        self.dependencies.clear()
        self.converge()
        self.assertEqual([*self.running()], ["cron.report"])
