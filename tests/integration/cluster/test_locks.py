"""What must happen once doesn't happen on a machine that is cut off, stale or removed."""

from __future__ import annotations

import subprocess
from functools import partial
from pathlib import Path

from tests.integration.cluster.case import SITE, ClusterCase, MachinesCase
from tests.support.http import Client
from tests.support.machines import Machine
from tests.support.ood import wait_until
from tests.support.vrrp import ADDRESS, has_address

ONCE = """
flock -n {notes}/{name}.lock sh -c '
  echo $(hostname) >>{notes}/{name}
  trap "" TERM
  while [ -e {notes}/{name}.$(hostname) ]; do sleep 0.1; done
' || echo twice >>{notes}/{name}
"""
"""Notes where it runs, or that it overlaps another run. It ignores SIGTERM while it is held."""
RUN = "require('child_process').execFileSync('sh', [{script!r}]);"
STARTED = "require('fs').appendFileSync({path!r}, require('os').hostname() + '\\n');"


class LocksCase(MachinesCase):
    def setUp(self) -> None:
        super().setUp()
        self.notes = self.machines["server1"].directory / "notes"
        self.notes.mkdir()
        self.notes.chmod(0o777)

    def noted(self, name: str) -> list[str]:
        path = self.notes / name
        return path.read_text().split() if path.exists() else []

    def once(self, name: str) -> Path:
        script = self.notes / f"{name}.sh"
        script.write_text(ONCE.format(notes=self.notes, name=name))
        return script

    def hold(self, name: str, machine: Machine) -> Path:
        """Make the runs on a machine last until the returned file is removed."""
        path = self.notes / f"{name}.{machine.name}"
        path.touch()
        return path

    def is_running(self, name: str) -> bool:
        probe = ["flock", "-n", str(self.notes / f"{name}.lock"), "true"]
        return subprocess.run(probe, check=False).returncode != 0

    def source(self, name: str, script: str) -> Path:
        directory = self.notes / f"{name}-source"
        directory.mkdir()
        (directory / "package.json").write_text(f'{{"name": "{name}", "version": "1.0.0"}}')
        (directory / "server.js").write_text(script)
        return directory

    def add_job(self, machine: Machine) -> None:
        source = self.source("report", RUN.format(script=str(self.once("report"))))
        options = ("--script", "server.js", "--schedule", "* * * * * *", "--user", "nobody")
        machine.ood("init", "report", "--cwd", str(source), *options)

    def add_shop(self, machine: Machine) -> None:
        """Add a site for all machines, whose later deployments migrate."""
        source = self.source("shop", SITE)
        machine.ood("init", "shop", str(source), "--user", "nobody", "--domain", "shop.localhost")
        (source / "Procfile").write_text(f"web: node server.js\nrelease: sh {self.once('shop')}\n")

    def begin_migration(self, machine: Machine) -> subprocess.Popen[str]:
        self.hold("shop", machine)
        output = {"stdout": subprocess.DEVNULL, "stderr": subprocess.PIPE, "text": True}
        deploying = machine.popen("ood", "deploy", "shop", **output)
        wait_until(lambda: self.noted("shop"), "the migration runs")
        return deploying

    def change(self, machine: Machine, *arguments: str) -> None:
        """Run a command that can't reach every machine, once it isn't refused."""
        refusals: list[str] = []

        def is_done() -> bool:
            done = machine.run(*arguments)
            refusals.append(done.stderr)
            return done.returncode in {0, 3}

        try:
            wait_until(is_done, f"{arguments} is done")
        except AssertionError:
            self.fail(refusals[-1])


class StaleMachineTests(LocksCase, ClusterCase):
    programs = ("etcd", "keepalived", "flock")

    def test_nothing_happens_twice_when_a_machine_is_cut_off_off_or_removed(self) -> None:
        self.one, self.two, self.three = self.machines.values()
        self.one.ood("cluster", "address", ADDRESS)
        diary = STARTED.format(path=str(self.notes / "diary")) + SITE
        self.three.add_script("diary", diary, "--domain", "diary.localhost")
        (self.source("flyer", "") / "index.html").write_text("old")
        flyer = ("--static", str(self.notes / "flyer-source"), "--domain", "flyer.localhost")
        self.three.ood("init", "flyer", *flyer)
        self.three.ood("start", "flyer")
        self.add_shop(self.three)
        self.hold("report", self.three)
        self.add_job(self.three)
        wait_until(lambda: self.noted("report"), "the job runs")
        self.diary = self.noted("diary")

        self.check_cut_ends_migration_and_job()
        self.check_booted_machine_waits_for_the_others()
        self.check_moved_job_is_not_run_as_missed()
        self.check_removed_machine_stays_out()

    def check_cut_ends_migration_and_job(self) -> None:
        one, three = self.one, self.three
        deploying = self.begin_migration(three)
        visitor = self.visit(three.address, "diary.localhost")
        self.machines.part({"server3"}, {"server1", "server2"})
        self.change(one, "config", "-a", "report", "-s", "machines", "server1")
        self.change(one, "deploy", "shop")
        self.assertEqual(self.noted("shop"), ["server3", "server1"])
        self.assertIn("lost quorum", deploying.communicate()[1])
        self.assertEqual(deploying.returncode, 1)
        wait_until(lambda: len(self.noted("report")) > 1, "the job runs on its new machine")
        self.assertEqual(self.noted("report")[:2], ["server3", "server1"])
        told = partial(three.run, "status", "report")
        wait_until(lambda: "is waiting for cluster quorum" in told().stdout, "the next run waits")
        wait_until(
            lambda: (
                "report: a run is waiting for cluster quorum" in str(three.api("/problems")).lower()
            ),
            "that is a problem",
        )
        self.assertPleased(visitor)

    def check_booted_machine_waits_for_the_others(self) -> None:
        three = self.three
        three.kill()
        three.boot()
        three.start()
        wait_until(lambda: three.api("/cluster")["waiting"], "it has reached nobody")
        self.assertIn("cluster recover", three.run("cluster").stdout)
        self.assertIn("is waiting for cluster quorum", three.run("status", "diary").stdout)
        self.assertIdle(three)

    def check_moved_job_is_not_run_as_missed(self) -> None:
        self.machines.heal()
        wait_until(lambda: self.noted("diary") != self.diary, "its own site starts")
        self.diary = self.noted("diary")
        count = len(self.noted("report"))
        wait_until(lambda: len(self.noted("report")) > count + 1, "the job goes on")
        self.assertEqual({*self.noted("report")[1:]}, {"server1"})

    def check_removed_machine_stays_out(self) -> None:
        one, three = self.one, self.three
        self.assertEqual(self.flyer_status(), 200)
        three.stop()
        self.change(one, "cluster", "remove", "server3")
        three.start()  # during the same boot, so only the others can know better
        wait_until(lambda: three.api("/cluster")["removed"], "the others have told it")
        wait_until(lambda: self.flyer_status() == 503, "it serves no files either")
        self.assertIdle(three)
        self.machines.part({"server3"}, {"server1", "server2"})
        three.kill()
        three.boot()
        three.start()
        status = three.run("cluster")
        self.assertEqual(status.returncode, 3)
        self.assertIn("was removed from the cluster", status.stdout)
        self.assertIdle(three)
        three.ood("cluster", "leave", "--force")
        wait_until(lambda: self.noted("diary") != self.diary, "it runs its site standalone")

    def flyer_status(self) -> int:
        with (
            self.machines.client.network(),
            Client(80, "flyer.localhost", self.three.address) as client,
        ):
            return client.ask().status

    def assertIdle(self, machine: Machine) -> None:
        self.assertEqual(self.noted("diary"), self.diary)
        self.assertEqual(self.noted("report").count(machine.name), 1)
        self.assertFalse(has_address(machine, ADDRESS))
        self.assertNotIn("keepalived", machine.shell("ps", "-e", "-o", "comm"))


class KilledServiceTests(LocksCase, ClusterCase):
    names = ("server1",)
    programs = ("etcd", "flock")

    def test_job_outlasts_an_upgrade_but_no_work_outlasts_a_dead_service(self) -> None:
        one = self.machines["server1"]
        self.add_shop(one)
        self.hold("report", one)
        self.add_job(one)
        wait_until(lambda: self.noted("report"), "the job runs")
        (worker,) = one.api("/apps/report")["workers"]
        begun = one.log().count("is ready: HTTP")
        one.api("/renew", "POST")
        wait_until(lambda: one.log().count("is ready: HTTP") > begun, "it took over")
        wait_until(partial(one.sees, "server1"), "it takes part again")
        deploying = self.begin_migration(one)
        self.assertEqual(one.api("/apps/report")["workers"][0]["pid"], worker["pid"])

        one.kill_service()
        deploying.communicate()
        for name in ("shop", "report"):
            wait_until(lambda name=name: not self.is_running(name), f"{name} has ended")
