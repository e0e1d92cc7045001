"""Cron jobs and background workers belong to their app."""

from __future__ import annotations

import json
import os
import shlex
import signal
from typing import Any
from unittest import skipIf

from twisted.trial.unittest import SynchronousTestCase

from ood.deploy.core.releases import RELEASES_KEPT
from ood.plugins.ood_databases import SYSTEMD
from tests.procmon.support import alive
from tests.support.apps import nodes
from tests.support.databases import NO_POSTGRES
from tests.support.http import Client
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

APP = f"tasks-{os.getpid()}.test"
NEVER = "0 4 29 2 *"
FILES = {
    "package.json": json.dumps({"scripts": {"start": "node server.js", "invoices": "node job.js"}}),
    "server.js": """
require('http').createServer((request, response) => {
  const { url, headers } = request;
  console.log(url, headers.authorization, headers['user-agent'], headers['x-vercel-cron-schedule']);
  response.end();
}).listen(process.env.PORT);
""",
    "job.js": "console.log('invoices sent', process.env.CRON_SECRET, process.cwd());",
    "wait.js": """
process.on('SIGHUP', () => {
  require('fs').writeFileSync('report.txt', 'late');
  process.exit();
});
setInterval(() => {}, 1000);
console.log('waiting in', process.cwd());
""",
    "Procfile": "web: node server.js\nmailer: node wait.js\n",
    "vercel.json": json.dumps({"crons": [{"path": "/api/digest?a=1&b", "schedule": NEVER}]}),
}


class TaskTests(SynchronousTestCase):
    if not nodes():
        skip = "it needs node"

    def setUp(self) -> None:
        self.service = shared_service(self)
        self.ood = self.service.ood
        self.site = self.service.directory / "site"
        self.site.mkdir()
        for name, text in FILES.items():
            (self.site / name).write_text(text)
        self.ood("init", APP, str(self.site), "--env", "CRON_SECRET=sesame")
        self.ood("start", APP)

    def status(self) -> Any:
        return self.service.json("status", APP)

    def pids(self) -> dict[str, list[int]]:
        return {
            task["name"]: [worker["pid"] for worker in task["workers"]]
            for task in self.status()["tasks"]
        }

    def log(self, app: str = APP) -> str:
        return self.ood("log", app, "-n", "500")

    def await_log(self, text: str) -> None:
        wait_until(lambda: text in self.log(), text)

    def start_both(self) -> dict[str, list[int]]:
        """Start a worker, and by its schedule one long run of a job."""
        job = ("--name", "long", "--", "exec node wait.js")
        self.ood("cron", "add", APP, "* * * * * *", *job)
        self.ood("worker", "add", APP, "mailer", "--", "node", "wait.js")
        self.await_log("[cron.long] waiting")
        self.await_log("[worker.mailer] waiting")
        self.ood("cron", "add", APP, NEVER, *job)
        return self.pids()

    def test_job_runs_as_its_app_and_only_when_asked(self) -> None:
        for _ in range(2):
            self.ood("cron", "add", APP, NEVER, "--", "npm", "run", "invoices")
        invalid = self.service.run("cron", "add", APP, "0 25 * * *", "--", "true")
        self.assertIn("allowed: a cron expression such as", invalid.stderr)
        other = self.service.run("cron", "add", APP, NEVER, "--", "node", "invoices.js")
        self.assertIn("already has a cron job invoices", other.stderr)
        self.ood("stop", APP)
        self.assertIn("is stopped", self.service.run("cron", "run", APP, "invoices").stderr)
        self.ood("start", APP)
        [job] = self.service.json("cron", APP)["tasks"]
        self.assertEqual((job["state"], job["job"]["lastRun"]), ("scheduled", None))
        self.ood("cron", "run", APP, "invoices")
        self.await_log(f"[cron.invoices] invoices sent sesame {self.status()['cwd']}")
        self.ood("cron", "remove", APP, "invoices")
        self.assertIn("has no cron jobs", self.ood("cron", APP))

    def test_starting_an_app_does_not_run_a_job_that_is_its_part(self) -> None:
        part = f"job-{APP}"
        options = ("--script", "job.js", "--schedule", NEVER, "-s", "partOf", APP)
        self.ood("init", part, str(self.site), *options)
        for command in (("stop", APP), ("start", APP), ("restart", "all")):
            self.ood(*command)
        status = self.service.json("status", part)
        self.assertEqual((status["state"], status["job"]["lastRun"]), ("scheduled", None))
        self.ood("start", part)
        wait_until(lambda: "invoices sent" in self.log(part), "the run")

    @skipIf(NO_POSTGRES or SYSTEMD.is_dir(), "it needs a PostgreSQL server of its own")
    def test_job_sees_the_rows_of_its_app(self) -> None:
        self.ood("database", "add", APP, "postgres")
        self.ood("env", APP, "DB={postgres.url}")
        self.ood("run", APP, "--", "sh", "-c", 'psql "$DB" -c "SELECT 1 INTO orders"')
        count = """psql "$DB" -Atc "SELECT count(*) || ' orders' FROM orders" """
        self.ood("cron", "add", APP, NEVER, "--name", "report", "--", count)
        self.ood("cron", "run", APP, "report")
        self.await_log("[cron.report] 1 orders")

    def test_offers_of_the_plan_work_as_typed(self) -> None:
        self.assertEqual(self.status()["tasks"], [])
        for line in self.ood("plan", APP).splitlines():
            if " add " + APP in line:
                self.ood(*shlex.split(line.partition("ood ")[2]))
        self.ood("cron", "run", APP, "digest")
        self.await_log(f"/api/digest?a=1&b Bearer sesame vercel-cron/1.0 {NEVER}")
        self.ood("env", APP, "CRON_SECRET=")
        self.ood("cron", "run", APP, "digest")
        self.await_log("/api/digest?a=1&b undefined vercel-cron")
        self.await_log("[worker.mailer] waiting")
        self.assertNotIn("until you add it", self.ood("plan", APP))

    def test_failures_are_problems_of_an_app_that_stays_online(self) -> None:
        self.ood("cron", "add", APP, NEVER, "--name", "bad", "--", "exit 7")
        self.service.run("cron", "run", APP, "bad")
        wait_until(lambda: self.status()["problems"], "the problem")
        [problem] = self.status()["problems"]
        self.assertIn("cron job bad failed", problem["cause"])
        self.assertEqual((problem["kind"], self.status()["state"]), ("task", "online"))
        self.assertIn("cron.bad", self.ood("why", APP))
        added = self.service.run("worker", "add", APP, "typo", "--", "nodde")
        self.assertIn("exits when it starts: ", added.stderr)
        self.assertIn("nodde", added.stderr)

    def await_problem(self, text: str) -> None:
        wait_until(lambda: any(text in one["cause"] for one in self.status()["problems"]), text)

    def test_each_run_has_its_own_log(self) -> None:
        for word in ("first", "second"):
            self.ood("cron", "add", APP, NEVER, "--name", "say", "--", "echo", word)
            self.ood("cron", "run", APP, "say")
        runs = self.status()["tasks"][0]["job"]["recentRuns"]
        for run, word in zip(runs, ("second", "first"), strict=True):
            period = ("--since", run["started"], "--until", run["logUntil"])
            output, result = self.ood("log", APP, *period, "--grep", "cron.say").splitlines()
            self.assertIn(word, output)
            self.assertIn("succeeded", result)

    def test_worker_that_is_killed_below_its_shell_is_a_problem(self) -> None:
        self.ood("config", "-a", APP, "-s", "killTimeout", "1s")
        busy = """node -r ./wait.js -e 'process.on("SIGTERM", () => {})'; true"""
        self.ood("worker", "add", APP, "busy", "--", busy)
        self.await_log("[worker.busy] waiting")
        self.ood("restart", APP)
        self.await_log("did not exit within killTimeout (1 s) after SIGTERM and was killed")
        self.await_problem("background worker busy did not exit within killTimeout")
        self.assertIn("-s killTimeout", self.ood("why", APP))

    def test_run_that_a_service_restart_interrupts_is_a_problem(self) -> None:
        self.start_both()
        self.service.stop()
        self.service.start()
        self.await_problem("cron job long failed: the process was interrupted")
        self.assertIn("the ood service stopped or restarted", self.ood("why", APP))

    def test_updates_move_the_worker_and_keep_the_release_of_a_running_job(self) -> None:
        before, directory = self.start_both(), self.status()["cwd"]
        for version in range(RELEASES_KEPT + 1):
            (self.site / "version").write_text(str(version))
            self.ood("update", APP)
        current = self.status()["cwd"]
        self.await_log(f"[worker.mailer] waiting in {current}")
        self.assertEqual(self.pids()["long"], before["long"])
        self.assertTrue(os.path.exists(f"{directory}/wait.js"))
        os.kill(before["long"][0], signal.SIGHUP)
        wait_until(lambda: os.path.exists(f"{current}/report.txt"), "what the job wrote")

    def test_replacing_the_data_ends_both_and_restarts_the_worker(self) -> None:
        before = self.start_both()
        snapshot = self.service.json("snapshots", "take", APP)["name"]
        self.assertEqual(self.pids(), before)
        self.ood("rollback", APP, "--snapshot", snapshot, "--yes")
        self.assertFalse(any(map(alive, (*before["long"], *before["mailer"]))))
        self.assertEqual([len(pids) for pids in self.pids().values()], [0, 1])

    def test_both_outlive_an_upgrade_and_a_crash_of_the_service(self) -> None:
        before, service = self.start_both(), self.service
        port, token = service.api_port, (service.home / "api-token").read_text().strip()
        with Client(port, f"127.0.0.1:{port}") as client:
            client.ask("/api/v1/renew", method="POST", headers={"Authorization": f"Bearer {token}"})
        wait_until(lambda: service.log().count("is ready: HTTP") > 1, "the upgrade")
        self.assertEqual(self.pids(), before)
        service.kill()
        (service.home / "run/api.json").unlink()
        service.start()
        self.assertEqual(self.pids(), before)
        self.assertEqual(self.log().count("waiting in"), 2)
