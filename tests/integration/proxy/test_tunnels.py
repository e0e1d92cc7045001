"""ood behind a stand-in for cloudflared and Tailscale Serve: one connection for all visitors."""

from __future__ import annotations

import json
import re
import subprocess
from typing import Any

from twisted.trial.unittest import SynchronousTestCase

from ood.common.speed import SPEED
from tests.support.http import Answer, Client, get
from tests.support.ipv6 import has_ipv6
from tests.support.ood import COMMAND_SECONDS, RunningOod, wait_until

SHOP, BLOG, VISITOR = "shop.example", "blog.example", "203.0.113.9"
APP = """
const http = require('http');
http.createServer(({ url, headers, socket }, res) => {
  const port = +url.slice(1);
  if (port) return http.get({ host: '127.0.0.1', port, headers }, (answer) => answer.pipe(res));
  res.end(JSON.stringify({ address: socket.remoteAddress, url: process.env.URL, ...headers }));
}).listen(process.env.PORT).keepAliveTimeout = 600000;
"""


def visit(
    tunnel: Client, visitor: str = VISITOR, path: str = "/", scheme: str = "https", **more: str
) -> Answer:
    """Send a request as Cloudflare does, which appends to the visitor's own header."""
    headers = {"X-Forwarded-For": f"10.0.0.1,{visitor}", "X-Forwarded-Proto": scheme}
    return tunnel.ask(path, headers=headers | more)


class TunnelTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.service = RunningOod(environment={SPEED: "20"})
        self.addCleanup(self.service.close)
        self.service.start()
        self.service.add_script(SHOP, APP)

    def connect(self, host: str = SHOP, address: str = "127.0.0.1") -> Client:
        tunnel = Client(self.service.http_port, host, address)
        self.addCleanup(tunnel.__exit__)
        return tunnel

    def listed(self, key: str, kind: str = "local-proxy") -> list[dict[str, Any]]:
        status = json.loads(self.service.run("status", "--json").stdout)
        return [found for found in status[key] if found["kind"] == kind]

    def follow(self, key: str, *apps: str) -> None:
        """Wait for a finding about ``apps``, and end it with its remedy."""
        wait_until(lambda: self.listed(key), "the tunnel is reported")
        (found,) = self.listed(key)
        self.assertEqual(found["apps"], list(apps))
        command = ["sh", "-c", f"({found['remedies'][0]['command']}) >/dev/null"]
        subprocess.run(command, check=True, env=self.service.environment, timeout=COMMAND_SECONDS)
        wait_until(lambda: not self.listed(key), "the finding has ended")

    def test_remedy_corrects_addresses_url_redirects_and_certificates(self) -> None:
        service = self.service
        service.add_script(BLOG, APP)
        rules = ("-s", "allow", "127.0.0.1,10.0.0.0/8")
        service.ood("config", "-a", SHOP, *rules, "-s", "env.URL", "{url}")
        self.assertEqual(visit(self.connect()).status, 403)
        wait_until(lambda: self.listed("problems"), "the tunnel is reported")
        service.stop()
        service.start()
        self.follow("problems", SHOP)

        tunnel = self.connect(address="::1" if has_ipv6() else "127.0.0.1")
        self.assertEqual(visit(tunnel).status, 403)
        forged = {"X-Forwarded-Host": "x", "X-Forwarded-Port": "1", "X-Forwarded-Prefix": "/x"}
        seen = visit(tunnel, "10.0.0.7", **forged).json()
        self.assertEqual((seen["address"], seen["url"]), ("10.0.0.7", f"https://{SHOP}"))
        self.assertEqual([seen.get(name.lower()) for name in forged], [SHOP, "443", None])
        redirect = visit(tunnel, path="/a", scheme="http")
        self.assertEqual(redirect.headers["Location"], f"https://{SHOP}/a")
        self.assertIn(f"https://{SHOP}", service.ood("status", SHOP))
        self.assertEqual([note["apps"] for note in self.listed("advice", "certificate")], [[BLOG]])
        self.assertEqual(get(service.http_port, BLOG).status, 200)

        visit(self.connect(BLOG))
        self.follow("advice", BLOG)
        self.assertEqual(self.listed("advice", "certificate"), [])

    def test_handed_off_tunnel_is_reported_but_not_an_app_that_passes_headers_on(self) -> None:
        service = self.service
        port = service.add_script(BLOG, APP)
        service.ood("init", "front", "--upstream", f"http://127.0.0.1:{port}")
        service.ood("start", "front")
        self.assertEqual(get(service.http_port, "front.localhost").status, 200)
        self.assertEqual(get(service.http_port, SHOP, f"/{port}").status, 200)
        tunnel = self.connect()
        self.assertEqual(visit(tunnel).json()["address"], "127.0.0.1")
        self.follow("advice", SHOP)
        for visitor in (VISITOR, "2001:db8::7"):
            self.assertEqual(visit(tunnel, visitor).json()["address"], visitor)

    def test_web_interface_and_private_links_work_through_a_tunnel(self) -> None:
        self.service.ood("config", "-s", "webDomain", "ood.example")
        web, shop = self.connect("ood.example"), self.connect()
        visit(shop)
        wait_until(lambda: self.listed("advice"), "the app's tunnel is reported")
        self.assertEqual(visit(web, path="/ui/").status, 308)
        self.follow("problems")
        self.assertEqual(visit(web, path="/ui/").status, 200)
        (link,) = re.findall(rf"https://{SHOP}(/\S+)", self.service.ood("private", SHOP))
        cookie = visit(shop, path=link).headers["Set-Cookie"]
        self.assertIn("; Secure", cookie)
        self.assertEqual(visit(shop, Cookie=cookie.partition(";")[0]).status, 200)
        self.assertEqual(visit(shop, "203.0.113.10").status, 403)

    def test_new_name_outside_the_tunnel_and_ports_left_open_are_reported(self) -> None:
        service, trust = self.service, ("config", "-s", "trustedProxies", "127.0.0.1")
        service.ood(*trust, "-s", "tunnelDomains", f"{SHOP},*.{SHOP}", "-s", "listen", "loopback")
        service.ood("deploy", SHOP)
        for command, notes in (
            (("clone", SHOP, "copy.example", "--unisolated"), 1),
            (("rename", SHOP, f"new.{SHOP}"), 0),
            (("rename", f"new.{SHOP}", BLOG), 1),
        ):
            done = service.run(*command)
            self.assertEqual((done.stdout + done.stderr).count("isn't in tunnelD"), notes, done)
        wait_until(lambda: self.listed("problems", "setting"), "the open ports are reported")
        service.stop()
        service.start()
        wait_until(lambda: not self.listed("problems", "setting"), "the ports are closed")
