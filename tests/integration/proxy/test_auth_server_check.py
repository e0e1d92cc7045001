"""ood asks authentication servers about a stranger, with the real service."""

from __future__ import annotations

from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.common.speed import SPEED
from tests.integration.proxy.test_access_bypass import HASH
from tests.integration.proxy.test_forward_auth import SHOP
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.sharedservice import shared_service

PORTAL = """
let isBroken = false;
require('http').createServer(({ url, headers }, response) => {
  if (url === '/break') isBroken = true;
  if (url === '/hang') return;
  const admits = {
    '/verify': isBroken,
    '/browsers': !headers.accept?.includes('html'),
    '/office': !headers['x-forwarded-for']?.startsWith('203.'),
    '/public-home': headers['x-forwarded-uri'] === '/',
  }[url] ?? true;
  response.writeHead(admits ? 200 : 401).end('Log in');
}).listen(process.env.PORT);
"""


class AuthServerCheckTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.service = shared_service(self, {SPEED: "20"})
        self.ood = self.service.ood
        self.port = self.service.add_script("sso", PORTAL)
        self.service.add_script("wiki", SHOP)
        self.addCleanup(self.ood, "delete", "wiki", "--yes", "--purge")

    def protect(self, server: str, *options: str) -> str:
        done = self.service.run("config", "-a", "wiki", "-s", "forwardAuth./", server, *options)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done.stderr

    def visit(self) -> int:
        return get(self.service.http_port, "wiki.localhost").status

    def problems(self) -> list[Any]:
        listed = self.service.json("problems")["problems"]
        return [problem for problem in listed if problem["kind"] == "forward_auth"]

    def test_login_page_is_a_problem_and_stops_publishing(self) -> None:
        warning = self.protect("sso", "-s", "private", "true", "-s", "ownLogin", "false")
        self.assertIn("admits anyone", self.service.run("publish", "wiki").stderr)
        self.assertEqual(self.visit(), 403)
        self.assertIn("admits anyone", warning)
        wait_until(self.problems, "the problem")
        self.protect("sso/verify")
        self.ood("publish", "wiki")
        self.assertEqual(self.visit(), 401)
        wait_until(lambda: not self.problems(), "the end of the problem")

    def test_server_that_breaks_later_is_found_and_the_remedy_closes_the_app(self) -> None:
        self.protect("sso/verify")
        get(self.port, "localhost", "/break")
        wait_until(self.problems, "the problem")
        self.ood(*self.problems()[0]["command"].split()[1:])
        self.assertEqual(self.visit(), 403)
        self.assertIn("admits anyone", self.ood("publish", "wiki", "--force"))

    def test_login_page_replaces_neither_a_password_nor_a_working_server(self) -> None:
        self.ood("config", "-a", "wiki", "-s", "basicAuth.ann", HASH)
        for more in (("--unset", "basicAuth"), ()):
            refused = self.service.run("config", "-a", "wiki", "-s", "forwardAuth./", "sso", *more)
            self.assertIn("--accept-loss", refused.stderr)
            self.assertEqual(self.visit(), 401)
            self.protect("sso/verify", *more)

    def test_server_that_refuses_only_browsers_is_a_problem(self) -> None:
        self.assertIn("admits anyone", self.protect("sso/browsers"))

    def test_deliberate_exemptions_raise_no_alarm(self) -> None:
        for server in ("sso/office", "sso/public-home"):
            self.assertNotIn("admits", self.protect(server, "-s", "private", "true"))
            self.ood("publish", "wiki")
            self.assertEqual((self.visit(), self.problems()), (200, []))

    def test_silent_server_does_not_count_as_protection(self) -> None:
        self.protect("sso/hang", "-s", "private", "true", "-s", "ownLogin", "false")
        self.ood("stop", "sso")
        self.assertIn("sso didn't answer", self.service.run("publish", "wiki").stderr)

    def test_questions_let_the_server_sleep(self) -> None:
        self.protect("sso")
        wait_until(self.problems, "the problem")
        self.ood("config", "-a", "sso", "-s", "instances", "0-1", "-s", "idleTimeout", "5s")
        wait_until(lambda: self.service.json("status", "sso")["state"] == "asleep", "its sleep")
        self.assertTrue(self.problems())
