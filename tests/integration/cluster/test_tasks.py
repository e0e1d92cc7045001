"""Cron jobs and background workers of an app that runs on several machines."""

from __future__ import annotations

from ood.common.clock import wall_time
from tests.integration.cluster.case import SITE, ClusterCase
from tests.integration.cluster.test_locks import LocksCase
from tests.support.ood import wait_until

INTERVAL_SECONDS = 3


class TaskTests(LocksCase, ClusterCase):
    names = ("server1", "server2")

    def test_job_runs_once_and_a_worker_on_each_machine(self) -> None:
        one, two = self.machines.values()
        one.ood("init", "shop", str(self.source("shop", SITE)), "--user", "nobody")
        one.ood("config", "-a", "shop", "-s", "allowWrite", str(self.notes))
        one.ood("start", "shop")
        two.ood("worker", "add", "shop", "mailer", "--", "sleep", "1000")
        began = wall_time().timestamp()
        schedule = f"*/{INTERVAL_SECONDS} * * * * *"
        two.ood("cron", "add", "shop", schedule, "--", f"hostname >>{self.notes}/runs")
        wait_until(lambda: len(self.noted("runs")) >= 4, "four runs")
        runs = len(self.noted("runs"))
        times_due = wall_time().timestamp() // INTERVAL_SECONDS - began // INTERVAL_SECONDS
        self.assertLessEqual(runs, times_due)
        job, worker = one.json("status", "shop")["tasks"]
        self.assertEqual(job["name"], "hostname")
        self.assertEqual(tuple(process["machine"] for process in worker["workers"]), self.names)

    def test_starting_an_app_does_not_run_its_part_on_another_machine(self) -> None:
        one, two = self.machines.values()
        one.add_script("shop", SITE)
        options = ("--script", "server.js", "--schedule", "0 4 29 2 *", "-s", "partOf", "shop")
        two.ood("init", "job", "--cwd", str(self.source("job", "")), "--user", "nobody", *options)
        for verb in ("stop", "start", "restart"):
            one.ood(verb, "shop")
        status = two.json("status", "job")
        self.assertEqual((status["state"], status["job"]["lastRun"]), ("scheduled", None))
