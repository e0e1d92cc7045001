"""What ood answers in the name of a sleeping app, from its cache or as a health check."""

from __future__ import annotations

from twisted.trial.unittest import SynchronousTestCase

from ood.proxy.limits import SERVE_STALE_AFTER_SECONDS
from tests.support.apps import nodes
from tests.support.http import Answer, Client, get
from tests.support.ood import RunningOod, wait_until

SERVER = """
const delay = require('fs').existsSync('slow') ? SLOW_MS : 0;
const server = require('http').createServer((request, response) => {
  if (request.url === '/lasting') response.setHeader('Cache-Control', 'max-age=3600');
  response.end(`process ${process.pid}`);
});
setTimeout(() => server.listen(process.env.PORT), delay);
""".replace("SLOW_MS", str(1000 * (SERVE_STALE_AFTER_SECONDS + 1)))


class SleepingSiteTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.service.add_script("blog", SERVER)

    def configure(self, key: str, value: str) -> None:
        self.service.ood("config", "-a", "blog", "-s", key, value)

    def ask(self, target: str, method: str = "GET", agent: str = "curl/8") -> Answer:
        with Client(self.service.http_port, "blog.localhost") as client:
            return client.ask(target, method=method, headers={"User-Agent": agent})

    def is_asleep(self) -> bool:
        return '"asleep"' in self.service.run("--json", "status", "blog").stdout

    def sleep(self) -> None:
        self.service.ood(
            "config", "-a", "blog", "-s", "instances", "0-1", "-s", "idleTimeout", "1s"
        )
        wait_until(self.is_asleep, "the app sleeps")
        wait_until(lambda: b"asleep" in self.ask("/", agent="Monit/5").body, "the edge knows it")

    def test_stale_page_wakes_the_app_and_waits_for_it(self) -> None:
        self.configure("cache", "true")
        old = self.ask("/").body
        self.sleep()
        (self.service.directory / "blog" / "slow").touch()
        new = self.ask("/").body
        self.assertIn(b"process", new)
        self.assertNotEqual(old, new)

    def test_restart_clears_the_cache(self) -> None:
        self.configure("cache", "true")
        old = self.ask("/lasting").body
        self.sleep()
        self.assertEqual(old, self.ask("/lasting").body)
        self.service.ood("restart", "blog")
        self.assertNotEqual(old, self.ask("/lasting").body)

    def test_home_page_as_health_path_wakes_the_app(self) -> None:
        self.configure("healthPath", "/")
        self.sleep()
        self.assertIn(b"process", self.ask("/").body)

    def test_post_to_the_health_path_reaches_the_app(self) -> None:
        self.configure("healthPath", "/login")
        self.sleep()
        self.assertIn(b"asleep", self.ask("/login").body)
        self.assertIn(b"process", self.ask("/login", "POST").body)

    def test_websocket_of_a_monitor_reaches_the_app(self) -> None:
        self.sleep()
        fields = {"User_Agent": "Uptime-Kuma", "Connection": "Upgrade", "Upgrade": "websocket"}
        self.assertIn(b"process", get(self.service.http_port, "blog.localhost", **fields).body)

    def test_page_that_is_rewritten_to_the_health_path_reaches_the_app(self) -> None:
        self.configure("healthPath", "/index")
        self.configure("rewrites./report", "/index")
        self.sleep()
        self.assertIn(b"asleep", self.ask("/index?full").body)
        self.assertIn(b"process", self.ask("/report").body)
