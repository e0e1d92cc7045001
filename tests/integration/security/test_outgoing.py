"""The kernel refuses the connections that ``allowOutgoing`` doesn't name."""

from __future__ import annotations

import socket

from tests.sandbox.support import ConfinedTestCase
from tests.support.ports import free_ports

REFUSED = "ECONNREFUSED"
PROBE = """
const [step, port] = process.argv.slice(2);
const report = (result) => { require('fs').writeFileSync(`${step}.txt`, result); process.exit(); };
require('net').connect(+port || new URL(process.env.REDIS_URL).port, '127.0.0.1')
  .on('connect', () => report('done')).on('error', (error) => report(error.code));
"""


class OutgoingTests(ConfinedTestCase):
    def listening(self) -> int:
        (port,) = free_ports(1)
        for host in ("127.0.0.1", "127.0.0.2"):
            self.addCleanup(socket.create_server((host, port)).close)
        self.addCleanup(socket.create_server(("::1", port), family=socket.AF_INET6).close)
        return port

    def test_app_reaches_only_what_is_allowed(self) -> None:
        port, other = self.listening(), self.listening()
        site = self.deployed(allowOutgoing="none")

        def reached() -> list[str]:
            hosts = ("127.0.0.1", "127.0.0.2", "::1")
            return [host for host in hosts if site.tries("connect", port, host) != REFUSED]

        self.assertEqual(reached(), [])
        self.assertEqual(site.tries("datagram", port), "EPERM")
        self.assertEqual(site.tries("connect", self.service.http_port), REFUSED)
        self.assertEqual(site.tries("connect", site.port), "done")
        for value, hosts in (
            ("127.0.0.2/31", ["127.0.0.2"]),
            (f"[::1]:{port},127.0.0.1:{port}", ["127.0.0.1", "::1"]),
            (port, ["127.0.0.1", "127.0.0.2", "::1"]),
        ):
            site.set("allowOutgoing", value)
            self.assertEqual((reached(), site.tries("connect", other)), (hosts, REFUSED))
        self.service.ood("config", "-a", site.name, "--unset", "allowOutgoing")
        self.assertEqual(site.tries("connect", other), "done")

    def test_only_the_installation_connects_anywhere(self) -> None:
        port, steps = self.listening(), ("install", "build", "release")
        commands = {f"{step}Command": f"node probe.js {step} {port}" for step in steps}
        files = {"probe.js": PROBE, "package.json": '{"main": "server.js"}'}
        site = self.deployed(files, allowOutgoing="none", **commands)
        self.service.ood("database", "add", site.name, "redis")
        self.service.ood("run", site.name, "--", "node", "probe.js", "run", str(port))
        self.service.ood("run", site.name, "--", "node", "probe.js", "database")
        results = [site.tries("read", f"{step}.txt") for step in (*steps, "run", "database")]
        self.assertEqual(results, ["done", REFUSED, REFUSED, REFUSED, "done"])

    def test_app_is_not_built_if_the_limit_cannot_be_enforced(self) -> None:
        refused = self.init(self.planned(), allowOutgoing="none", confine=False)
        self.assertIn("allowOutgoing can't be enforced", refused.stderr)
        refused = self.init(self.planned(), allowOutgoing="mail.example:25")
        self.assertIn("host names aren't supported", refused.stderr)
