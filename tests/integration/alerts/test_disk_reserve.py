"""One app can't take the last of a small disk, and nobody is blamed for another's growth."""

from __future__ import annotations

import json
import os
import subprocess
from pathlib import Path
from typing import Any

import psutil
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.common.speed import SPEED
from tests.integration.alerts.watched import fill
from tests.integration.commands.test_ssh_keys import SshCase
from tests.integration.databases import test_tables
from tests.support.http import get
from tests.support.ood import OOD, RunningOod, wait_until

MB = 1 << 20
KEEPER = """
const fs = require('fs');
const counts = { written: 0, failed: 0, pid: process.pid };
setInterval(() => {
  try {
    fs.writeFileSync(`${process.env.HOME}/db.json`, JSON.stringify(Array(20000).fill(1)));
    counts.written++;
  } catch {
    counts.failed++;
  }
}, 10);
require('http').createServer((_, r) => r.end(JSON.stringify(counts))).listen(process.env.PORT);
"""
FILLER = """
const fs = require('fs');
const cache = `${process.env.HOME}/cache`;
let count = 0;
function fill(size, batch, write) {
  const data = Buffer.alloc(size);
  fs.mkdirSync(cache, { recursive: true });
  setInterval(() => {
    try { for (let n = 0; n < batch; n++) write(data); } catch {}
  }, 1);
}
const add = (data) => fs.writeFileSync(`${cache}/${count++}`, data);
require('http').createServer((request, response) => {
  response.end(String(process.pid));
  if (request.url === '/cache') fill(50_000, 20, add);
  if (request.url === '/slow') fill(10_000, 1, add);
  if (request.url === '/rows') {
    const stdio = ['pipe', 1, 2], url = process.env.DATABASE_URL;
    const { stdin } = require('child_process').spawn('psql', ['-Xq', url], { stdio });
    stdin.write('CREATE TABLE log (line text);\\n');
    const line = require('crypto').randomBytes(50_000).toString('hex');
    setInterval(() => stdin.write(`INSERT INTO log VALUES ('${line}');\\n`), 40);
  }
  if (request.url === '/empty') fill(0, 50, add);
  if (request.url === '/once') fill(900 << 20, 1, add);
  if (request.url === '/huge') fill(1 << 20, 1000, (data) => fs.appendFileSync(`${cache}/x`, data));
}).listen(process.env.PORT);
"""
FILL = "head -c 900M /dev/zero >~/export.bin"
WHY = "it was filling the disk"
AS_IN_THE_UNIT = ("setpriv", "--bounding-set=-sys_ptrace")


def move_to_small_disk(test: SynchronousTestCase, service: RunningOod, kind: str = "ext4") -> Path:
    """Put the home of a service that hasn't started on a disk of 600 MB."""
    (disk := service.directory / "disk").mkdir()
    source = ["-t", "tmpfs", "-o", "size=600m,mode=755", "tmpfs"]
    if kind == "ext4":
        image = service.directory / "image"
        subprocess.run(["mkfs.ext4", "-q", image, "600M"], check=True, capture_output=True)
        source = ["-o", "loop", str(image)]
    if subprocess.run(["mount", *source, disk], check=False, capture_output=True).returncode:
        raise SkipTest("only root can mount a disk")
    test.addCleanup(subprocess.run, ["umount", "--lazy", disk], check=True)
    service.home = disk / "home"
    service.environment["OOD_HOME"] = str(service.home)
    return disk


def free_bytes(disk: Path) -> int:
    status = os.statvfs(disk)
    return status.f_bavail * status.f_frsize


class _WithoutPtrace(RunningOod):
    uses_fork_server = False

    def command(self) -> list[str]:
        return [*AS_IN_THE_UNIT, *super().command()]


class ReserveCase(SynchronousTestCase):
    kind = "ext4"
    service_type = RunningOod

    def setUp(self) -> None:
        self.service = self.service_type(environment={SPEED: "10"})
        self.addCleanup(self.service.close)
        self.disk = move_to_small_disk(self, self.service, self.kind)
        self.service.start()
        self.filler = self.deploy("filler", FILLER)
        self.cache = self.service.home / "apps" / self.filler / "data/cache"

    def deploy(self, name: str, script: str) -> str:
        (source := self.service.directory / name).mkdir()
        (source / "server.js").write_text(script)
        app = f"{name}{os.getpid()}.test"
        self.addCleanup(self.service.run, "delete", app, "--purge", "--yes")
        self.service.ood("init", app, str(source))
        self.service.ood("start", app)
        return app

    def add_keeper(self) -> None:
        self.keeper = self.deploy("keeper", KEEPER)
        self.keeper_pid = self.ask(self.keeper)["pid"]

    def ask(self, app: str, path: str = "/") -> Any:
        return get(self.service.http_port, app, path).json()

    def status(self) -> dict[str, Any]:
        return next(
            app for app in self.service.json("status")["apps"] if app["name"] == self.filler
        )

    def stop_problems(self) -> list[str]:
        return [one["cause"] for one in self.status()["problems"] if one["kind"] == "disk_filler"]

    def fill_until_stopped(self, path: str) -> None:
        self.ask(self.filler, path)
        wait_until(lambda: "stopping the app" in self.service.log(), "ood stops the app")
        wait_until(lambda: self.status()["state"] == "stopped", "it has stopped")
        wait_until(self.stop_problems, "that is a problem")

    def empty_cache(self) -> None:
        self.service.ood("run", self.filler, "--", "rm", "-r", str(self.cache))

    def assert_no_write_lost(self) -> None:
        counts = self.ask(self.keeper)
        self.assertEqual((counts["failed"], counts["pid"]), (0, self.keeper_pid))
        wait_until(lambda: self.ask(self.keeper)["written"] > counts["written"], "it goes on")
        self.assertNotIn("Traceback", self.service.log())


class FillingAppTests(ReserveCase):
    def test_app_with_a_growing_cache_is_stopped_until_there_is_room(self) -> None:
        self.add_keeper()
        self.fill_until_stopped("/cache")
        self.assert_no_write_lost()
        self.assertIn(f"Recently grown: {self.cache}.", self.stop_problems()[0])

        self.service.stop()
        self.service.start()
        wait_until(self.stop_problems, "the next service knows of it")
        self.assertEqual(self.status()["state"], "stopped")
        self.empty_cache()
        wait_until(lambda: self.status()["state"] == "online", "it runs again")
        wait_until(lambda: not self.stop_problems(), "the problem is over")

    def test_slow_growth_is_stopped_and_the_admins_own_stop_lasts(self) -> None:
        self.add_keeper()
        subprocess.run(
            ["fallocate", "-l", str(free_bytes(self.disk) - 100 * MB), self.disk / "x"], check=True
        )
        self.fill_until_stopped("/slow")
        self.assert_no_write_lost()
        self.service.ood("stop", self.filler)
        self.empty_cache()
        wait_until(lambda: not self.stop_problems(), "ood has left the app to the admin")
        self.assertEqual(self.status()["state"], "stopped")

    def test_app_whose_database_grows_is_stopped(self) -> None:
        if reason := test_tables.SiteCase.skip:
            self.skipTest(reason)
        self.add_keeper()
        self.service.ood("database", "add", self.filler, "postgres")
        self.service.ood("restart", self.filler)
        size = free_bytes(self.disk) - 150 * MB
        subprocess.run(["fallocate", "-l", str(size), self.disk / "x"], check=True)
        self.addCleanup((self.disk / "x").unlink)
        self.fill_until_stopped("/rows")
        self.assert_no_write_lost()
        self.assertIn("Recently grown: its database.", self.stop_problems()[0])

    def test_app_that_takes_the_inodes_is_stopped(self) -> None:
        self.add_keeper()
        self.fill_until_stopped("/empty")
        self.assertGreater(os.statvfs(self.disk).f_favail, 0)
        self.assertIn("inodes are free", self.stop_problems()[0])

    def test_nothing_stays_paused_when_ood_is_killed(self) -> None:
        self.add_keeper()
        worker = psutil.Process(self.ask(self.filler, "/huge"))
        wait_until(lambda: worker.status() == psutil.STATUS_STOPPED, "it is paused")
        self.service.kill()
        wait_until(lambda: worker.status() != psutil.STATUS_STOPPED, "it runs again")
        worker.kill()
        (self.cache / "x").unlink()
        (self.service.home / "run/api.json").unlink()
        self.service.start()


class MemoryDiskTests(ReserveCase):
    """The fastest writers, and a service that can't trace processes."""

    kind = "tmpfs"
    service_type = _WithoutPtrace

    def test_app_that_writes_one_huge_file_is_stopped(self) -> None:
        self.add_keeper()
        self.fill_until_stopped("/huge")
        self.assert_no_write_lost()

    def test_app_is_stopped_in_the_middle_of_one_huge_write(self) -> None:
        self.add_keeper()
        self.fill_until_stopped("/once")
        self.assert_no_write_lost()

    def test_command_is_ended_each_time_and_its_app_runs_on(self) -> None:
        self.add_keeper()
        for script in (FILL, "exec 3>~/hidden; rm ~/hidden; cat /dev/zero >&3"):
            done = self.service.run(
                "run", self.keeper, "--", "sh", "-c", f"rm -f ~/*.bin; {script}"
            )
            self.assertIn(WHY, done.stderr)
            self.assert_no_write_lost()


class OneOffTests(ReserveCase):
    def test_build_and_cron_job_are_ended(self) -> None:
        self.add_keeper()
        source = self.service.directory / "filler"
        build = "head -c 900M /dev/zero >bundle"
        (source / "package.json").write_text(json.dumps({"scripts": {"build": build}}))
        self.assertIn(WHY, self.service.run("deploy", self.filler, str(source)).stderr)
        self.assert_no_write_lost()

        self.service.ood(
            "cron", "add", self.filler, "0 0 1 1 *", "--name", "export", "--", "sh", "-c", FILL
        )
        self.service.run("cron", "run", self.filler, "export")
        wait_until(lambda: WHY in self.service.run("why", self.filler).stdout, "the job is ended")
        self.assert_no_write_lost()
        self.assertEqual(self.status()["state"], "online")


class FalseAlarmTests(ReserveCase):
    def test_roots_growth_in_an_apps_directory_stops_nobody(self) -> None:
        self.add_keeper()
        file = self.service.home / "apps" / self.keeper / "data/dump"
        with file.open("wb", buffering=0) as output:
            while free_bytes(self.disk) > 8 * MB:
                output.write(bytes(MB))
                self.ask(self.keeper)
                if free_bytes(self.disk) < 130 * MB:  # slowly enough for many measurements
                    written = self.ask(self.keeper)["written"] + 5
                    wait_until(lambda n=written: self.ask(self.keeper)["written"] > n, "it writes")
        self.service.ood("run", self.filler, "--", "sh", "-c", "head -c 3M /dev/zero >~/small")
        wait_until(lambda: self.status()["problems"], "the disk is a problem")
        self.assertNotIn("filling the disk", self.service.log())
        self.assert_no_write_lost()

    def test_command_that_leaves_the_reserve_finishes(self) -> None:
        size = free_bytes(self.disk) - 75 * MB
        self.service.ood("run", self.filler, "--", "sh", "-c", f"head -c {size} /dev/zero >~/x")

    def test_app_that_has_the_disk_to_itself_may_fill_it(self) -> None:
        self.ask(self.filler, "/cache")
        wait_until(lambda: free_bytes(self.disk) < MB, "the disk is full")
        wait_until(lambda: self.status()["problems"], "that is a problem")
        self.assertEqual(self.status()["state"], "online")


class SshTests(SshCase):
    def create_service(self) -> RunningOod:
        service = super().create_service()
        self.disk = move_to_small_disk(self, service, "tmpfs")
        return service

    def test_command_and_upload_are_ended_before_the_disk_is_full(self) -> None:
        self.assertIn(WHY, self.ssh(FILL)[1])
        self.assertGreater(free_bytes(self.disk), 0)
        self.assertEqual(self.ssh("rm ~/export.bin"), (0, ""))
        with (large := self.service.directory / "large").open("wb") as file:
            file.truncate(900 * MB)
        self.assertNotEqual(
            self.client("sftp", "-b-", "other", given=f"put {large} themes/\n")[0], 0
        )
        # sshd drops the messages of a subsystem.
        wait_until(lambda: json.dumps(self.api("/actions")).count(WHY) == 2, "the history says why")
        self.assertGreater(free_bytes(self.disk), 0)

    def test_key_and_user_are_removed_on_a_full_disk_for_good(self) -> None:
        subprocess.run(
            [*OOD, "user", "add", "bob", "--read-only"],
            input=b"a long passphrase\n",
            env=self.service.environment,
            capture_output=True,
            check=True,
        )
        session = self.open_shell()
        files = [self.service.home / name for name in ("ssh-keys.json", "users.json")]
        for words in (("ssh-key", "remove", "ann"), ("user", "remove", "bob")):
            fill(self.disk / "filler")
            self.service.ood(*words)
        self.assertNotEqual(session.wait(), 0)
        self.assertNotEqual(self.ssh("true")[0], 0)
        self.assertEqual(self.api("/users")["users"], [])
        self.assertEqual([json.loads(file.read_text()) for file in files], [{}, {}])
