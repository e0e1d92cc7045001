"""Any machine reports on the whole cluster, even while a machine hangs or is dead."""

from __future__ import annotations

from pathlib import Path

import psutil

from tests.integration.cluster.case import ClusterCase
from tests.support.machines import Machine
from tests.support.ood import wait_until

SITE = """
console.log('up on', require('os').hostname());
require('http').createServer((request, response) => response.end()).listen(process.env.PORT);
"""


class SeeingTests(ClusterCase):
    """Commands on three machines that run the same app."""

    def row(self, machine: Machine) -> list[str]:
        """Return the app's status row on a machine: state, then workers per machine."""
        lines = machine.run("status").stdout.splitlines()
        return next(line.split()[1:5] for line in lines if line.startswith("shop "))

    def first_line(self, machine: Machine) -> str:
        return machine.run("status").stdout.partition("\n")[0]

    def follow(self, machine: Machine) -> Path:
        """Follow the app's log; return the file that receives the output."""
        told = Path(self.mktemp())
        with told.open("w") as file:
            process = machine.popen("ood", "log", "shop", "-f", stdout=file)
        self.addCleanup(process.wait)
        self.addCleanup(machine.kill)
        return told

    def test_commands_cover_all_machines_and_name_unresponsive_ones(self) -> None:
        """status, log, why and doctor cover all machines and name the unresponsive ones."""
        one, two, three = self.machines.values()
        one.add_script("shop", SITE, "--default")
        one.ood("config", "-a", "shop", "-s", "machines", "server1,server2,server3")
        well = ["online", "1/1", "1/1", "1/1"]
        for machine in (one, two, three):
            wait_until(
                lambda machine=machine: self.row(machine) == well, f"{machine.name} sees all"
            )
        log = two.ood("log", "--grep", "up on")
        for name in self.machines:
            self.assertRegex(log, rf"shop {name} 0 out up on {name}")

        following = self.follow(one)
        hanging = psutil.Process(three.pid)
        hanging.suspend()
        self.addCleanup(hanging.resume)
        wait_until(lambda: "server3 doesn't respond" in self.first_line(one), "it is named")
        self.assertEqual(self.row(one), ["online", "1/1", "1/1", "?"])
        self.assertIn("server3 doesn't respond", one.run("why", "shop").stderr)
        hanging.resume()
        wait_until(lambda: self.row(one) == well, "it is back")
        self.machines.agree()

        two.kill()
        wait_until(lambda: "server2 doesn't respond" in self.first_line(three), "it is missed")
        self.assertEqual(self.row(three), ["online", "1/1", "?", "1/1"])
        self.assertIn("if one more fails, changes are refused", one.run("doctor").stdout)
        wait_until(lambda: "server2 doesn't respond" in following.read_text(), "who follows knows")
