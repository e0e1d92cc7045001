"""Deployments and rollbacks under load, through the whole service, go unnoticed by clients."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from tests.integration.processes.test_rolling import HEAVY_LOAD, KEEP_ALIVE, RELEASES, SHORT, site
from tests.support.apps import nodes
from tests.support.load import SERVER, Load
from tests.support.ood import RunningOod, wait_until


class LoadTests(SynchronousTestCase):
    """Two workers run successive releases under clients of every style."""

    keep_alive, short = KEEP_ALIVE, SHORT
    turns = 1
    every_node = False

    def run_releases(self, node: str, *options: str) -> None:
        """Deploy and roll back under load; assert that each release ran and no client noticed."""
        with RunningOod(node=node) as service:
            directory = site(service)
            script = () if options else ("--script", "server.js")
            choice = ("--instances", "2", *script, *options)
            service.ood("init", "site", "--cwd", str(directory), *choice)
            service.ood("deploy", "site")
            service.ood("start", "site")
            load = Load(service.http_port, self.keep_alive, self.short)
            load.start()
            current = []
            try:
                wait_until(lambda: load.requests > self.keep_alive, "the load runs")
                for turn in range(self.turns):
                    (directory / "server.js").write_text(f"{SERVER}// {turn}\n")
                    for command in ("deploy", "rollback"):
                        service.ood(command, "site")
                        current.append(service.json("status", "site")["release"])
                workers = service.json("status", "site")["workers"]
                enough = load.requests + self.keep_alive
                wait_until(lambda: load.requests > enough, "the load goes on")
            finally:
                load.stop()
        self.assertEqual([worker["reason"] for worker in workers if worker["reason"]], [])
        self.assertEqual(len(set(current)), self.turns + 1)
        self.assertEqual((load.failures[:5], load.closes), ([], 0), load.requests)
        self.assertGreater(load.requests, self.keep_alive * 2)

    def chosen(self) -> list[str]:
        """Return the Nodes to run on."""
        found = nodes()
        if not found:
            self.skipTest("there is no node")
        known = [found[one] for one in RELEASES if one in found] or list(found.values())
        return known if self.every_node else known[-1:]

    def test_clients_do_not_notice_releases_under_node(self) -> None:
        """Clients don't notice releases of an app that Node runs directly."""
        for node in self.chosen():
            self.run_releases(node)


class HeavyLoadTests(LoadTests):
    keep_alive, short = HEAVY_LOAD
    turns = 3
    every_node = True

    def test_clients_do_not_notice_releases_under_npm(self) -> None:
        """Clients don't notice releases of an app that runs by ``npm start``."""
        for node in self.chosen():
            self.run_releases(node, "--interpreter", "npm", "--script", "start")
