"""A machine with damaged cluster files."""

from __future__ import annotations

from tests.integration.cluster.case import SITE, MachinesCase
from tests.support.http import Client
from tests.support.ood import wait_until


class DamagedTests(MachinesCase):
    """The machine starts with its last known configuration."""

    names = ("server1",)

    def test_sites_stay_up_and_leaving_by_force_recovers(self) -> None:
        """Sites stay up, commands report the damage, and ``cluster leave --force`` recovers."""
        one = self.machines["server1"]
        one.start()
        one.add_script("shop", SITE, "--default")
        one.ood("cluster", "create")
        wait_until(lambda: one.sees("server1"), "there is a cluster")
        one.stop()
        member = one.home / "cluster" / "member.json"
        member.write_bytes(member.read_bytes()[:100])

        one.start()
        with self.machines.client.network(), Client(80, "shop", one.address) as client:
            wait_until(lambda: client.ask().status == 200, "the site is up")
        for command in (
            ("status",),
            ("doctor",),
            ("cluster",),
            ("stop", "shop"),
            ("config", "--set", "accessLog", "combined"),
            ("cluster", "leave"),
        ):
            done = one.run(*command)
            self.assertIn("member.json is damaged", done.stdout + done.stderr, command)
            self.assertTrue(done.returncode, command)
        self.assertIn("member.json is damaged", one.log())

        one.ood("cluster", "leave", "--force")
        wait_until(lambda: not one.run("stop", "shop").returncode, "it can be changed again")
        self.assertFalse(member.parent.exists())
