"""Later requests on handed-off connections, sent by clients or forged by a site's process."""

from __future__ import annotations

import os
import re
from base64 import b64encode
from collections.abc import Callable
from typing import Any

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.apps import nodes
from tests.support.http import Client, get
from tests.support.ipv6 import IPV4
from tests.support.ood import RunningOod, wait_until

APP = r"""
const http = require('http');
const net = require('net');
const { Pipe, constants } = process.binding('pipe_wrap');
const { WriteWrap } = process.binding('stream_wrap');

/** Send ood a request, as the guard does for the visitor whose socket it is, or as it once did. */
function speak(visitor, text, answered) {
  const back = new net.Socket({ handle: new Pipe(constants.IPC), manualStart: true });
  back.connect(process.env.OOD_BACK, () => {
    if (visitor) back._handle.writeLatin1String(new WriteWrap(), '\0', visitor._handle);
    back.write(text);
  });
  back.once('data', (data) => back.destroy(answered(data)));
  back.on('error', () => {});
  back.on('close', () => answered('closed'));
}

const server = http.createServer((request, response) => {
  const { url, headers, socket } = request;
  if (headers['x-speak']) {
    const own = headers['x-as'] === 'made' && net.connect(process.env.PORT, '127.0.0.1');
    const visitor = { held: socket, made: own }[headers['x-as']];
    const text = Buffer.from(headers['x-speak'], 'base64');
    const go = () => speak(visitor, text, (data) => response.end(data));
    if (own) own.on('connect', go); else go();
  } else {
    const { remoteAddress: ip } = socket;
    response.end(JSON.stringify({ app: process.env.OOD_APP, url, ip, headers }));
  }
});
server.on('upgrade', (request, socket) => socket.end('HTTP/1.1 200 mine\r\n\r\n'));
server.listen(process.env.PORT);
"""
SITE_USER = "daemon"
"""A user that exists on every system and that edges never run as."""
FORGED = {"X-Ood-Peer": "10.9.9.9 1 80", "X-Forwarded-For": "10.9.9.9"}


class HeldConnectionTests(SynchronousTestCase):
    """One service with the sites ``a.test``, ``b.test``, and ``other.test`` for all other hosts."""

    def setUp(self) -> None:
        found = nodes()
        if not found:
            raise SkipTest("node is not installed")
        self.service = RunningOod(next(iter(found.values())))
        self.addCleanup(self.service.close)
        self.service.start()
        self.port = self.service.http_port
        user = ("--user", SITE_USER) if os.geteuid() == 0 else ()
        self.own_port = self.service.add_script("a.test", APP, *user)
        for name in ("b.test", "other.test"):
            self.service.add_script(name, APP)
        self.service.ood("config", "-a", "other.test", "-s", "default", "true")

    def test_request_is_treated_the_same_on_a_held_and_a_new_connection(self) -> None:
        """A request is treated the same on a handed-off connection as on a new one."""
        self.whole_addresses()
        self.upgrades()
        self.rules()
        self.trusted_proxies()
        self.webhooks()
        self.https_only()

    def test_site_cannot_forge_the_client_address_that_another_sees(self) -> None:
        self.set("b.test", "allow", "10.9.9.9")
        request = b"GET / HTTP/1.1\r\nHost: b.test\r\nX-Ood-Peer: 10.9.9.9 1 80\r\n\r\n"
        self.assertEqual(b"closed", self.spoken(request, "nobody"))
        self.assertIn(b" 403 ", self.spoken(request, "held"))
        if os.geteuid() == 0:  # otherwise the site runs as ood's user and could do anything
            self.assertEqual(b"closed", self.spoken(request, "made"))
        self.set("b.test", "allow", "127.0.0.1")
        self.assertEqual(200, get(self.port, "b.test", address=IPV4).status)
        self.assertIn(b" 421 ", self.spoken(request, "held"))
        self.unset("b.test", "allow")
        self.assertIn(b'"ip":"127.0.0.1"', self.spoken(request, "held"))

    # -- helpers

    def set(self, app: str, key: str, value: str) -> None:
        self.service.ood("config", *(("-a", app) if app else ()), "-s", key, value)

    def unset(self, app: str, key: str) -> None:
        self.service.ood("config", *(("-a", app) if app else ()), "--unset", key)

    def held(self, port: int = 0) -> Client:
        """Return a client whose connection was handed off to a worker of a.test."""
        client = Client(port or self.port, "a.test", IPV4)
        self.addCleanup(client.__exit__)
        self.assertEqual("a.test", client.ask().json()["app"])
        return client

    def alike(self, client: Client, path: str = "/", **more: Any) -> Any:
        """Assert that a request looks the same on a held and a new connection; return it."""
        seen = client.ask(path, **more).json()
        with Client(self.port, "a.test", IPV4) as fresh:
            self.assertEqual(fresh.ask(path, **more).json(), seen)
        return seen

    def spoken(self, request: bytes, visitor: str) -> bytes:
        """Make a process of a.test send ``request`` to ood; return the response."""
        text = b64encode(request).decode("ascii")
        return self.held().ask(headers={"X-Speak": text, "X-As": visitor}).body

    # -- steps of test_request_is_treated_the_same_on_a_held_and_a_new_connection

    def whole_addresses(self) -> None:
        """The host in an absolute target overrides Host, for routing and for the app."""
        client = self.held()
        seen = self.alike(client, "http://a.test/reset", host="elsewhere.example")
        self.assertEqual(("a.test", "/reset"), (seen["headers"]["host"], seen["url"]))
        seen = self.alike(client, "http://b.test/reset")
        self.assertEqual(("b.test", "/reset"), (seen["app"], seen["url"]))

    def upgrades(self) -> None:
        """After a refused upgrade to another site, the client still can't forge its address."""
        self.set("b.test", "allow", "10.9.9.9")
        client = self.held()
        upgrade = {"Connection": "Upgrade", "Upgrade": "h2c"}
        for headers in (upgrade, FORGED):
            self.assertEqual(403, client.ask(host="b.test", headers=headers).status)
        self.unset("b.test", "allow")

    def rules(self) -> None:
        """A client can't strip a rule's header, or reach another site through the app's port."""
        client, local = self.held(), self.held(self.own_port)
        self.set("a.test", "requestHeaders.X-Internal", "rule")
        self.until(lambda: "x-internal" in client.ask().json()["headers"])
        seen = self.alike(client, headers={"Connection": "X-Internal", "X-Internal": "visitor"})
        self.assertEqual("rule", seen["headers"]["x-internal"])
        seen = local.ask(host="elsewhere.example").json()
        self.assertEqual(("a.test", "rule"), (seen["app"], seen["headers"]["x-internal"]))
        self.unset("a.test", "requestHeaders")

    def trusted_proxies(self) -> None:
        """A change to ``trustedProxies`` applies to held connections."""
        client, told = self.held(), {"X-Forwarded-For": "203.0.113.7"}
        self.assertEqual("127.0.0.1", self.alike(client, headers=told)["ip"])
        self.set("", "trustedProxies", "127.0.0.0/8")
        self.until(lambda: client.ask(headers=told).json()["ip"] == "203.0.113.7")
        self.unset("", "trustedProxies")

    def webhooks(self) -> None:
        """Requests for ood's webhook path don't reach the app."""
        client = self.held()
        self.set("a.test", "source", "https://git.example/a.git")
        told = self.service.ood("deploy", "a.test", "--on-push")
        found = re.search(r"/\.well-known/ood-push/\S+", told)
        assert found is not None, told
        self.until(lambda: get(self.port, "a.test", found[0]).status == 405)
        self.assertEqual(405, client.ask(found[0]).status)

    def https_only(self) -> None:
        """Held connections are redirected once the site becomes HTTPS-only."""
        client = self.held()
        self.set("a.test", "https", "only")
        self.until(lambda: client.ask().status == 308)

    def until(self, condition: Callable[[], bool]) -> None:
        """Wait until a configuration change has reached the workers."""
        wait_until(condition, "a held connection is as any other")
