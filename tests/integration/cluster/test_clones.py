"""Clones and rehearsals run on the machine with the original's data."""

from __future__ import annotations

from tests.integration.cluster.case import SITE, ClusterCase
from tests.support.http import get
from tests.support.sources import write_sources


class CloneTests(ClusterCase):
    disks = True

    def test_any_machine_takes_the_command_and_the_visitors(self) -> None:
        one, two, three = self.machines.values()
        source = one.directory / "source"
        write_sources(source, {"server.js": SITE})
        settings = ("-s", "machines", one.name, "-s", "releaseCommand", "true")
        one.ood("init", "shop", str(source), *settings, "-s", "rehearse", "on")
        two.ood("clone", "shop", "staging.test", "-s", "basicAuth", "{}")
        self.assertIn(one.name, three.ood("config", "-a", "staging.test", "-g", "machines"))
        with self.machines.client.network():
            self.assertEqual(get(80, "staging.test", address=three.address).body, b"hello")
        self.assertIn("shop/ returns 200", two.ood("deploy", "shop"))
        self.assertNotIn("rehearsal", three.ood("status"))
        self.assertIn("renamed in a cluster", two.run("rename", "staging.test", "test").stderr)
