"""An app's way from private to published, with the real service."""

from __future__ import annotations

import json
import os
import re
from typing import Any

import psutil
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.common.speed import SPEED
from tests.support.http import Answer, Client, get
from tests.support.ood import wait_until
from tests.support.ports import free_port
from tests.support.sharedservice import shared_service
from tests.support.sources import write_sources

BLOG = "blog.example"
WIZARD = """
const http = require('http');
let state = 'open';
http.createServer(({ url, headers, socket }, response) => {
  const [, verb, word] = url.split('/');
  if (verb === 'set') state = word;
  if (verb === 'call') {
    const self = { host: '127.0.0.1', port: word, headers: { host: headers.host } };
    return http.get(self, (answer) => response.end(`${answer.resume().statusCode}`));
  }
  if (verb === 'state' && headers['x-forwarded-proto'] !== 'https')
    return response.writeHead(301, { location: `https://${headers.host}${url}` }).end();
  const caching = { 'Cache-Control': 'public, max-age=60', 'CDN-Cache-Control': 'max-age=60' };
  response.writeHead(verb === 'state' && state === 'broken' ? 503 : 200, caching);
  const open = state === 'open' || socket.remoteAddress === '127.0.0.1';
  response.end(JSON.stringify({ open, headers }, null, 1));
}).listen(process.env.PORT);
if (process.env.EXTRA) require('net').createServer().listen(process.env.EXTRA);
"""
ANSWERING = "require('http').createServer((_, answer) => answer.end()).listen(process.env.PORT)"
RECIPE = {
    "setupPath": "/setup",
    "adminProbe": "POST /state {}",
    "adminProbeAnswer": '200 "open":true',
}


class PrivateAppTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.service = shared_service(self, {SPEED: "20"})
        self.ood = self.service.ood
        source = self.service.directory / "wizard"
        source.mkdir()
        (source / "server.js").write_text(WIZARD)
        self.ood("init", BLOG, str(source))
        self.set(private="true", **RECIPE)
        self.started = self.ood("start", BLOG)
        self.cookie = self.service.json("private", BLOG)["cookie"]

    def set(self, **values: str) -> None:
        self.ood("config", "-a", BLOG, *(word for pair in values.items() for word in ("-s", *pair)))

    def get(self, path: str = "/", host: str = BLOG, **headers: str) -> Answer:
        return get(self.service.http_port, host, path, **headers)

    def expose(self) -> None:
        self.set(private="false", adminProbe="off")
        self.set(**RECIPE)

    def refusal(self, *options: str) -> str:
        done = self.service.run("publish", BLOG, *options)
        self.assertEqual((done.returncode, self.get().status), (1, 403))
        return done.stderr

    def problems(self) -> list[Any]:
        listed = self.service.json("problems")["problems"]
        return [problem for problem in listed if problem["kind"] == "no_password"]

    def test_owner_sets_it_up_through_the_link_and_publishes_it(self) -> None:
        self.set(accessLog="json", cache="true")
        found = re.fullmatch(
            rf"{BLOG} is online, and private. Create your account: http://{BLOG}:\d+(/\S+=(\w+))\n"
            r"  Without HTTPS, its key and your password travel unencrypted: .*acmeAgreeTos true\n"
            rf"Then: (sudo )?ood publish {BLOG}\n",
            self.started,
        )
        assert found, self.started
        entered = self.get(found[1]).headers
        self.assertEqual(entered["Location"], "/setup")
        page = self.get(Cookie=entered["Set-Cookie"].partition(";")[0], Authorization="Bearer x")
        self.assertEqual(page.json()["headers"]["authorization"], "Bearer x")
        self.assertNotIn("cookie", page.json()["headers"])
        self.assertEqual(page.headers["Cache-Control"], "private, max-age=60")
        self.assertNotIn("CDN-Cache-Control", page.headers)
        self.assertIn("anyone could still administer it", self.refusal("--force"))
        for change in (("--unset", "private"), ("-s", "private", "false")):
            self.assertIn("stays private", self.service.run("config", "-a", BLOG, *change).stderr)
        self.get("/set/broken", Cookie=self.cookie)
        self.assertIn("didn't answer POST /state", self.refusal())
        wait_until(
            lambda: "/_ood/enter" in self.ood("log", BLOG, "--access"), "the link's log line"
        )
        for view in (("log", BLOG, "--access"), ("log", BLOG), ("--json", "status")):
            self.assertNotIn(found[2], self.service.run(*view).stdout + self.service.log())
        self.get("/set/done", Cookie=self.cookie)
        self.ood("publish", BLOG)
        self.assertEqual(self.get().headers["Cache-Control"], "public, max-age=60")
        self.set(private="true")
        self.assertEqual(self.get(Cookie=self.cookie).status, 403)

    def test_public_app_has_a_problem_whose_remedy_closes_open_connections(self) -> None:
        self.expose()
        self.assertIn("can administer it", self.ood("start", BLOG))
        wait_until(self.problems, "the problem")
        self.get("/set/done")
        wait_until(lambda: not self.problems(), "the end of the problem")
        self.get("/set/open")
        wait_until(self.problems, "the problem's return")
        with Client(self.service.http_port, BLOG) as handed_off:
            self.assertEqual(handed_off.ask().status, 200)
            self.ood(*self.problems()[0]["command"].split()[1:])
            self.assertEqual(handed_off.ask().status, 403)
        self.assertEqual(self.get(Connection="Upgrade", Upgrade="websocket").status, 403)
        wait_until(lambda: not self.problems(), "the end of the problem")

    def test_app_without_login_is_published_only_by_force_and_its_clone_is_private(self) -> None:
        self.set(ownLogin="false")
        self.assertIn("it has no login", self.refusal())
        self.assertIn("/_ood/enter", self.ood("clone", BLOG, "a.example", "--unisolated"))
        self.ood("publish", BLOG, "--force")
        self.ood("clone", BLOG, "b.example", "--unisolated")
        for clone in ("a.example", "b.example"):
            own = self.service.json("private", clone)
            self.assertFalse(own["changed"])
            self.assertEqual(self.get(host=clone, Cookie=self.cookie).status, 403)
            self.assertEqual(self.get(host=clone, Cookie=own["cookie"]).status, 200)

    def test_new_link_revokes_the_cookie_and_survives_a_rename(self) -> None:
        new = self.service.json("private", BLOG, "--new-link")["cookie"]
        self.ood("rename", BLOG, "news.example")
        self.assertEqual(self.get(host="news.example", Cookie=self.cookie).status, 403)
        self.assertEqual(self.get(host="news.example", Cookie=new).status, 200)

    def test_data_from_before_publishing_makes_it_private_again(self) -> None:
        self.ood("run", BLOG, "--", "sh", "-c", 'echo data > "$HOME/file"')
        taken = re.search(r"--snapshot ([\w-]+)", self.ood("snapshots", "take", BLOG))
        self.get("/set/done", Cookie=self.cookie)
        self.ood("publish", BLOG)
        done = self.service.run("rollback", BLOG, "--snapshot", taken[1], "--yes")
        self.assertIn(f"ood publish {BLOG}", done.stdout + done.stderr)
        self.assertEqual(self.get().status, 403)

    def test_app_reaches_its_own_address(self) -> None:
        if os.geteuid():
            raise SkipTest("only root gives apps users of their own")
        self.assertEqual(
            self.get(f"/call/{self.service.http_port}", Cookie=self.cookie).body, b"200"
        )

    def test_neither_strangers_nor_probes_wake_it(self) -> None:
        self.expose()
        self.set(instances="0-1", idleTimeout="5s")
        wait_until(lambda: self.service.json("status", BLOG)["state"] == "asleep", "its sleep")
        self.ood("private", BLOG)
        self.assertIn(f"ood start {BLOG} && ", self.refusal())
        self.assertEqual(self.service.json("status", BLOG)["state"], "asleep")
        self.ood("start", BLOG)
        self.assertIn("anyone could still administer it", self.refusal())

    def test_open_port_stays_on_loopback_until_it_is_published(self) -> None:
        def addresses() -> set[str]:
            sockets = psutil.Process(self.service.pid).net_connections()
            return {each.laddr.ip for each in sockets if each.laddr.port == port}

        port = free_port()
        self.set(**{"env.EXTRA": str(port), "openPorts": str(port)})
        self.ood("restart", BLOG)
        self.assertEqual(addresses() - {"::1"}, {"127.0.0.1"})
        self.get("/set/done", Cookie=self.cookie)
        self.ood("publish", BLOG)
        wait_until(lambda: addresses() - {"::1", "127.0.0.1"}, "the open port")
        self.ood("init", "parent.example", str(self.service.directory / "wizard"))
        self.set(partOf="parent.example")
        self.ood("private", "parent.example")
        wait_until(lambda: addresses() - {"::1"} == {"127.0.0.1"}, "the component's port to close")


class KnownPackageTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.service = shared_service(self, {SPEED: "20"})
        self.source = self.service.directory / "flows"

    def assert_starts_private(self, name: str) -> None:
        self.service.ood("start", name)
        self.assertEqual(get(self.service.http_port, name, "/flows").status, 403)
        self.assertIn("anyone could still administer", self.service.run("publish", name).stderr)

    def test_directory_of_the_package_starts_private_also_through_apply(self) -> None:
        write_sources(self.source, {"package.json": '{"name": "node-red"}', "server.js": ANSWERING})
        self.assertIn("starts private", self.service.ood("init", BLOG, str(self.source)))
        self.assert_starts_private(BLOG)
        file = self.service.directory / "server.json"
        file.write_text(json.dumps({"apps": {"flows.example": {"source": str(self.source)}}}))
        for _ in range(2):
            self.service.ood("apply", str(file))
            self.assert_starts_private("flows.example")

    def test_project_that_starts_the_package_in_place_starts_private(self) -> None:
        files = {"server.js": "require('node-red')", "node_modules/node-red/index.js": ANSWERING}
        write_sources(self.source, files)
        self.service.add(BLOG, self.source)
        self.assert_starts_private(BLOG)
