"""A removed machine, which still has its files."""

from __future__ import annotations

import subprocess

from ood.cluster.membership.identity import MemberIdentity
from tests.integration.cluster.case import SITE, MachinesCase
from tests.support.machines import Machine
from tests.support.ood import wait_until


class RemovedTests(MachinesCase):
    programs = ("etcd", "etcdctl")

    def reads(self, machine: Machine, other: Machine) -> bool:
        """Return whether ``machine`` can read from the etcd of ``other``."""
        own = machine.home / "cluster/machine.pem"
        command = machine.inside(
            "etcdctl",
            f"--endpoints=https://{other.address}:2018",
            "--insecure-skip-tls-verify",
            f"--cert={own}",
            f"--key={own}",
            "--command-timeout=3s",
            *("get", "--prefix", "/ood/", "--keys-only", "--limit=1"),
        )
        environment = {**machine.environment, "ETCDCTL_API": "3"}
        done = subprocess.run(command, env=environment, capture_output=True, check=False)
        return done.returncode == 0

    def test_removed_machine_gets_no_access_with_a_new_certificate(self) -> None:
        """A removed machine gets no access, even with a new certificate from its CA key."""
        self.machines.start()
        one, two, three = self.machines.values()
        one.add_script("shop", SITE, "--default")
        visitor = self.visit(one.address)
        self.assertTrue(self.reads(three, one))

        three.kill()
        wait_until(lambda: not one.sees(*self.names), "a machine is missed")
        one.ood("cluster", "remove", "server3")
        self.machines.agree("server1", "server2")
        file = three.home / "cluster/machine.pem"
        key = file.read_text().partition("-----BEGIN PRIVATE")
        file.write_text("".join(key[1:]))
        MemberIdentity(file.parent, three.name, three.address)
        self.assertIn("BEGIN CERTIFICATE", file.read_text())
        three.boot()
        for other in (one, two):
            self.assertFalse(self.reads(three, other), other.name)
            self.assertTrue(self.reads(two, other), other.name)
        two.ood("config", "--set", "accessLog", "combined")
        self.assertPleased(visitor)
