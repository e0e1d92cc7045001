"""Machines joining and leaving a cluster through the administrator's commands."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from functools import partial
from shutil import which
from subprocess import PIPE

from tests.integration.cluster.case import SITE, MachinesCase
from tests.support.machines import Machine
from tests.support.ood import wait_until

OLD_ETCD = """#!/bin/sh
[ -e FLAG ] && [ $1 != --version ] || exec REAL "$@"
echo '{"level":"fatal","msg":"discovery failed",' \\
    '"error":"incompatible with current running cluster"}' >&2
exit 1
"""
"""While the file FLAG exists, it ends as an etcd does that is older than its cluster."""


class LifeTests(MachinesCase):
    """From one machine to three, and back."""

    def test_site_stays_up_as_machines_join_leave_and_die(self) -> None:
        """The site stays up through concurrent joins, a leave and rejoin, and a machine's death."""
        one, two, three = self.machines.values()
        one.start()
        one.add_script("shop", SITE, "--default")
        visitor = self.visit(one.address)
        for machine in (two, three):
            machine.start()
        one.ood("cluster", "create")
        with ThreadPoolExecutor() as threads:
            joining = [threads.submit(two.join, one), threads.submit(three.join, one, "--witness")]
        for joined in joining:
            joined.result()
        self.machines.agree()

        self.renew(one)

        two.ood("config", "--set", "accessLog", "combined")
        for machine in self.machines.values():
            told = partial(machine.ood, "config", "--get", "accessLog")
            wait_until(lambda told=told: "combined" in told(), f"{machine.name} knows the setting")

        one.ood("cluster", "leave")
        self.machines.agree("server2", "server3")
        one.join(three, "--apps", "keep")
        self.machines.agree()

        two.kill()
        wait_until(lambda: not one.sees(*self.names), "a machine is missed")
        self.assertIn("unreachable", one.run("cluster").stdout)
        one.ood("cluster", "remove", "server2")
        self.machines.agree("server1", "server3")

        three.ood("cluster", "leave")
        wait_until(partial(one.sees, "server1"), "one is left")
        self.assertEqual(three.json("status")["apps"], [])  # a witness has no apps
        self.assertPleased(visitor)

    def renew(self, machine: Machine) -> None:
        """Upgrade ood on a machine as ``ood install`` does; its etcd keeps running."""
        pid = (machine.home / "cluster/etcd/pid").read_text()
        announced = machine.home / "run/api.json"
        before = announced.stat().st_mtime_ns
        machine.api("/renew", "POST")
        wait_until(
            lambda: announced.exists() and announced.stat().st_mtime_ns != before, "it is renewed"
        )
        self.machines.agree()
        self.assertEqual((machine.home / "cluster/etcd/pid").read_text(), pid)


class JoinTests(MachinesCase):
    """A machine whose first attempts to join fail."""

    names = ("server1", "server2")

    def test_failed_join_changes_nothing_and_can_be_repeated(self) -> None:
        """A failed join leaves both machines unchanged and the token valid.

        The apps that the machine then brings along leave with it again, without interruption.
        """
        one, two = self.machines.values()
        too_old = two.directory / "programs" / "too-old"
        too_old.parent.mkdir()
        program = too_old.with_name("etcd")
        program.write_text(
            OLD_ETCD.replace("FLAG", str(too_old)).replace("REAL", str(which("etcd")))
        )
        program.chmod(0o755)
        two.environment["PATH"] = f"{program.parent}:{two.environment['PATH']}"
        one.start()
        two.start()
        one.add_script("shop", SITE, "--port", "3001")
        port = ("--port", "3001")  # the one that ood would choose
        two.add_script("blog", SITE, *port, "--domain", "blog.localhost")
        one.ood("cluster", "create")
        token = one.json("cluster", "invite")["token"]
        join = ("cluster", "join", "server1", "--token", token)

        self.assertIn("--apps keep or remove", two.run(*join).stderr)
        too_old.touch()
        refused = two.run(*join, "--apps", "keep").stderr
        self.assertIn("etcd --version", refused)
        self.assertNotIn("firewalls", refused)
        too_old.unlink()
        rules = "tcp dport 2019 drop; tcp sport 2019 drop"
        hook = "type filter hook input priority 0"
        two.shell("nft", f"table inet wall {{ chain input {{ {hook}; {rules}; }}; }}")
        self.assertIn("check firewalls", two.run(*join, "--apps", "keep").stderr)
        self.assertFalse((two.home / "cluster").exists())
        self.assertTrue(one.sees("server1"))
        self.assertNotIn("etcd", two.shell("ps", "ax"))

        two.shell("nft", "delete table inet wall")
        visitor = self.visit(two.address, "blog.localhost")
        two.ood(*join, "--apps", "keep")
        wait_until(partial(one.sees, *self.names), "both are there")
        apps = {one["name"]: one["running"] for one in one.json("status")["apps"]}
        self.assertEqual(apps, {"blog": True, "shop": True})

        two.ood("cluster", "leave")
        self.assertEqual([app["name"] for app in one.json("status")["apps"]], ["shop"])
        self.assertEqual([app["name"] for app in two.json("status")["apps"]], ["blog"])
        self.assertPleased(visitor)


class CutOffTests(MachinesCase):
    names = ("server1",)

    def test_service_killed_during_create_restarts_standalone(self) -> None:
        """A service killed during ``cluster create`` restarts standalone and can try again."""
        one = self.machines["server1"]
        programs = one.directory / "programs"
        programs.mkdir()
        program = programs / "etcd"
        program.write_text("#!/bin/sh\n[ $1 = --version ] || exec sleep 1000\n")
        program.chmod(0o755)
        path = one.environment["PATH"]
        one.environment["PATH"] = f"{programs}:{path}"
        one.start()
        creating = one.popen("ood", "cluster", "create", stderr=PIPE)
        wait_until((one.home / "cluster/etcd/pid").exists, "etcd is started")
        one.kill_service()
        creating.communicate()
        self.assertIn("sleep 1000", one.shell("ps", "ax"))

        one.environment["PATH"] = path
        one.start()
        self.assertIn("not in a cluster", one.run("cluster").stderr)
        one.ood("cluster", "create")
        wait_until(partial(one.sees, "server1"), "it is a cluster")
        self.assertNotIn("sleep 1000", one.shell("ps", "ax"))


class MajorityLostTests(MachinesCase):
    """Two of three machines are lost permanently."""

    def test_survivor_keeps_serving_and_a_backup_starts_a_new_cluster(self) -> None:
        """The survivor keeps serving, and a backup can start a new cluster on another machine."""
        self.machines.start()
        one, two, three = self.machines.values()
        one.add_script("shop", SITE, "--default")
        visitor = self.visit(one.address)
        file = str(one.directory / "backup")
        one.ood("token", "add", "prometheus", "--metrics")
        one.ood("cluster", "backup", file)
        one.ood("token", "revoke", "prometheus")
        two.kill()
        three.kill()
        wait_until(lambda: not one.api("/cluster")["majority"], "the majority is missed")
        self.assertIn("no quorum", one.run("cluster").stdout)
        for refused in (("config", "--set", "accessLog", "combined"), ("cluster", "leave")):
            self.assertIn("no quorum", one.run(*refused).stderr)
        self.assertIn("cluster recover", one.run("cluster", "remove", "server2").stderr)
        one.ood("cluster", "leave", "--force")
        one.ood("cluster", "create")
        wait_until(partial(one.sees, "server1"), "it is a cluster")
        self.assertPleased(visitor)

        two.boot()
        two.start()
        two.ood("cluster", "leave", "--force")
        two.ood("cluster", "restore", file, "--name", "server9")
        wait_until(partial(two.sees, "server9"), "it is a cluster")
        self.assertEqual([one["name"] for one in two.json("status")["apps"]], ["shop"])
        self.assertEqual(two.json("token", "list")["tokens"], [])
