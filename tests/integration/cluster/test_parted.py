"""Configuration changes during network partitions."""

from __future__ import annotations

import time
from functools import partial

from ood.cluster.etcd.writer import CHANGE_SECONDS
from tests.integration.cluster.case import SITE, MachinesCase
from tests.support.machines import Machine
from tests.support.ood import wait_until

REFUSED = "the cluster has no quorum"


class PartedTests(MachinesCase):
    def email(self, machine: Machine) -> str:
        return machine.ood("config", "--get", "acmeEmail").strip()

    def assertRefused(self, machine: Machine) -> None:
        """Check that a change is promptly refused for lack of a majority and has no effect."""
        before, began = self.email(machine), time.monotonic()
        done = machine.run("config", "--set", "acmeEmail", "refused@a.example")
        self.assertLess(time.monotonic() - began, 10 * CHANGE_SECONDS)
        self.assertEqual(done.returncode != 0, True, done.stdout)
        self.assertIn(REFUSED, done.stderr)
        self.assertEqual(self.email(machine), before)

    def set(self, machine: Machine, email: str) -> None:
        """Change a setting; wait until every machine knows it."""
        self.machines.agree()
        machine.ood("config", "--set", "acmeEmail", email)
        for one in self.machines.values():
            wait_until(partial(lambda one: email in self.email(one), one), f"{one.name}: {email}")

    def test_only_a_majority_makes_changes_and_visitors_are_undisturbed(self) -> None:
        """Only a majority can make changes, and no partition disturbs visitors."""
        one, two, three = self.machines.values()
        self.machines.start()
        one.add_script("shop", SITE, "--default")
        visitor = self.visit(one.address)
        self.set(two, "first@a.example")

        self.machines.part({"server1"}, {"server2", "server3"})
        wait_until(lambda: not one.api("/cluster")["majority"], "the one that is alone knows it")
        self.assertRefused(one)
        wait_until(
            lambda: two.run("config", "--set", "acmeEmail", "second@a.example").returncode == 3,
            "two of three go on",
        )
        self.assertIn("first", self.email(one))
        self.assertPleased(visitor)  # killing the service may cost requests
        one.kill_service()
        one.start()  # without a majority it starts from its last known state
        visitor = self.visit(one.address)
        self.assertIn("first", self.email(one))
        self.assertRefused(one)
        self.machines.heal()
        wait_until(lambda: "second" in self.email(one), "it takes over what it has missed")

        self.machines.part({"server1"}, {"server2"}, {"server3"})
        for machine in (two, three):
            wait_until(lambda machine=machine: not machine.api("/cluster")["majority"], "cut off")
            self.assertRefused(machine)
        self.machines.heal()
        self.set(three, "third@a.example")

        config = two.home / "config.json"
        config.write_text(config.read_text().replace("third@", "edited@"))
        two.ood("config", "--reload")
        wait_until(lambda: "edited" in self.email(one), "what was edited is shared")
        self.assertPleased(visitor)
