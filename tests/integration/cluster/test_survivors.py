"""The survivors of a cluster without a majority form a new one."""

from __future__ import annotations

from functools import partial

from tests.integration.cluster.case import SITE, ClusterCase
from tests.support.http import Client
from tests.support.machines import NET, Machine
from tests.support.ood import wait_until

SECONDARY = f"{NET}.102"


class SurvivorTests(ClusterCase):
    def running(self, machine: Machine) -> dict[str, bool]:
        return {app["name"]: app["running"] for app in machine.api("/apps")["apps"]}

    def serves(self, machine: Machine, name: str) -> bool:
        with (
            self.machines.client.network(),
            Client(80, f"{name}.localhost", machine.address) as client,
        ):
            return client.ask().body == b"hello"

    def test_survivors_keep_all_apps_and_join_at_a_secondary_address(self) -> None:
        first, second, third = self.machines.values()
        for machine, name in ((first, "shop"), (second, "blog"), (third, "wiki")):
            machine.add_script(name, SITE, "--domain", f"{name}.localhost")
        third.kill()
        self.machines.part({"server1"}, {"server2"})
        for machine in (first, second):
            wait_until(lambda machine=machine: not machine.api("/cluster")["majority"], "cut off")
        self.assertIn("blog, wiki: stopped here", first.ood("cluster", "leave", "--force"))
        second.ood("cluster", "leave", "--force")
        self.machines.heal()
        first.ood("cluster", "create")
        self.assertEqual(self.running(first), {"shop": True, "blog": False, "wiki": False})

        second.shell("ip", "address", "add", f"{SECONDARY}/24", "dev", "eth0")
        second.join(first, "--apps", "keep", "--address", SECONDARY)
        wait_until(partial(first.sees, "server1", "server2"), "both are there")
        self.assertEqual(self.running(first), {"shop": True, "blog": True, "wiki": False})
        self.assertEqual(first.api("/apps/wiki/config")["machines"], ["server3"])
        for machine, name in ((first, "shop"), (second, "blog")):
            wait_until(partial(self.serves, machine, name), f"{name} is served")
