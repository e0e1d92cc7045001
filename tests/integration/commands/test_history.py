"""The history of actions and the totals of requests, with the real service and command."""

from __future__ import annotations

import json
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.backups.restic import is_installed
from tests.backups.quick import KEY, make_repository
from tests.support.apps import nodes
from tests.support.http import Client
from tests.support.ood import RunningOod, wait_until

SERVER = """
require('http').createServer((request, response) => {
  response.statusCode = request.url.startsWith('/pay') ? 500 : request.url === '/' ? 200 : 404;
  request.url = '/rewritten';
  response.end();
}).listen(process.env.PORT);
"""


class HistoryTests(SynchronousTestCase):
    def setUp(self) -> None:
        if not nodes():
            raise SkipTest("there is no node")
        self.service = RunningOod(next(iter(nodes().values())), {"SUDO_USER": "ann"})
        self.addCleanup(self.service.close)

    def api(self, path: str, method: str = "GET", body: object = None) -> Any:
        token = (self.service.home / "api-token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        url = f"http://127.0.0.1:{self.service.api_port}/api/v1{path}"
        data = None if body is None else json.dumps(body).encode()
        with urlopen(Request(url, data, headers, method=method)) as answer:
            return json.load(answer)

    def lines(self, query: str = "") -> list[tuple[str, str, str]]:
        """Return what people did, oldest first."""
        return [
            (line["text"], line["by"]["name"] or line["by"]["via"], line["outcome"])
            for line in reversed(self.api(f"/actions{query}")["actions"])
            if line["by"]["via"] != "ood"
        ]

    def counted(self, app: str) -> tuple[Any, ...]:
        found = self.api(f"/apps/{app}/traffic")
        paths = [(row["path"], row["status"], row["week"]) for row in found["failingPaths"]]
        return found["week"]["errors"], paths

    def test_each_action_has_one_line_with_its_user_also_after_a_restart(self) -> None:
        self.service.start()
        self.service.add_script("shop", SERVER)
        self.service.ood("config", "-a", "shop", "-s", "env.TOKEN", "s3cret")
        self.service.ood("restart", "shop")
        with self.assertRaises(HTTPError) as refused:
            self.api("/apps/shop/scale", "POST", {"instances": "many"})
        refused.exception.close()
        self.api("/apps/shop/stop", "POST")
        (self.service.directory / "shop/server.js").write_text("process.exit(1)")
        self.service.run("start", "shop")
        self.service.ood("delete", "shop", "--purge", "--yes")
        expected = [
            ("Add shop", "ann", "done"),
            ("Start shop", "ann", "done"),
            ("Change settings of shop: env.TOKEN", "ann", "done"),
            ("Restart shop", "ann", "done"),
            ("Stop shop", "api", "done"),
            ("Start shop", "ann", "failed"),
            ("Delete shop with its releases, data and logs", "ann", "done"),
        ]
        self.assertEqual(self.lines(), expected)
        kinds = {line["kind"] for line in self.api("/actions?search=restart")["actions"]}
        self.assertNotIn("restart", kinds)
        self.service.stop()
        self.service.start()
        self.assertEqual(self.lines("?app=shop"), expected)
        self.assertNotIn("s3cret", json.dumps(self.api("/actions")))

    def test_deployments_backups_and_restores_are_recorded(self) -> None:
        if not is_installed():
            raise SkipTest("restic is not installed")
        place = self.service.home / "backups" / "repository"
        make_repository(place)
        (place / "recovery.key").write_text(KEY)
        self.service.start()
        site = self.service.directory / "docs"
        site.mkdir()
        (site / "index.html").write_text("hello")
        self.service.ood("init", "docs", "--static", str(site))
        before = len(self.lines())
        self.service.ood("deploy", "docs", str(site))
        self.service.run("deploy", "docs", str(site / "index.html"))
        self.service.ood("backup", "now")
        self.service.ood("restore", "docs", "--yes")
        self.assertEqual(
            self.lines()[before:],
            [
                ("Deploy docs", "ann", "done"),
                ("Deploy docs", "ann", "failed"),
                ("Set the backup repository", "ann", "done"),
                ("Create a backup", "ann", "done"),
                ("Restore docs from a backup", "ann", "done"),
            ],
        )

    def test_failing_paths_of_handed_off_and_proxied_requests_survive_a_restart(self) -> None:
        self.service.start()
        self.service.add_script("shop", SERVER)
        self.service.add_script("blog", SERVER)
        self.service.ood("config", "-a", "blog", "-s", "headers.X-Proxied", "yes")
        for app in ("shop", "blog"):
            with Client(self.service.http_port, f"{app}.localhost") as client:
                for path in ("/", "/pay?card=1", "/pay?card=2", "/.env", "/pay"):
                    client.ask(path)
        expected = [(3, [("/pay", 500, 3)])] * 2
        wait_until(lambda: [*map(self.counted, ("shop", "blog"))] == expected, "all are counted")
        proxied = [bool(app["proxiedBecause"]) for app in self.api("/apps")["apps"]]
        self.assertEqual(proxied, [True, False])
        self.service.stop()
        self.service.start()
        self.assertEqual([*map(self.counted, ("shop", "blog"))], expected)
        self.assertEqual([app["week"]["errors"] for app in self.api("/traffic")["apps"]], [3, 3])
