"""Values from a site's example .env under the real service."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

HOST = "notes.test"
SERVER = """
const config = { size: process.env.PAGE_SIZE, mode: process.env.SIZE, open: process.env.NO_AUTH };
config.days = process.env.DAYS;
if (!config.size) throw new Error('PAGE_SIZE is missing');
require('http').createServer((_, res) => res.end(JSON.stringify(config))).listen(process.env.PORT);
"""


class ExampleValueTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = shared_service(self)

    def answer(self) -> Any:
        return get(self.service.http_port, HOST).json()

    def problems(self) -> str:
        problems = self.service.json("problems")["problems"]
        return "".join(found["command"] for found in problems if found["kind"] == "variable")

    def test_switch_is_left_out_or_reported_and_stays_removed(self) -> None:
        ood, site = self.service.ood, self.service.directory / "site"
        site.mkdir()
        (site / ".env.example").write_text("PAGE_SIZE=20\nSIZE=demo\nNO_AUTH=1\nDAYS=30\n")
        (site / "server.js").write_text(f"{SERVER}exports.label = () => config.mode.trim();")
        created = self.service.run("init", HOST, str(site))
        self.addCleanup(self.service.run, "delete", HOST, "--purge", "--yes")
        self.assertRegex(created.stdout, r"NO_AUTH +not set")

        (site / "server.js").write_text(f"{SERVER}if (config.mode === 'demo') console.log('demo');")
        ood("update", HOST)
        ood("start", HOST)
        self.assertEqual(self.answer(), {"size": "20", "mode": "demo"})
        wait_until(lambda: "--unset env.SIZE &&" in self.problems(), "the switch is reported")

        ood("env", HOST, "--unset", "SIZE")
        wait_until(lambda: not self.problems(), "the problem is over")
        for command in ("rollback", "deploy"):
            ood(command, HOST)
            self.assertEqual(self.answer(), {"size": "20"})
