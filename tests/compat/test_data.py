"""Data written by the first release still loads: a complete home and a Raft log."""

from __future__ import annotations

import base64
import hashlib
import http.client
import re
import socket
import ssl
import sys
import tarfile
from pathlib import Path

from twisted.internet import reactor
from twisted.trial.unittest import SynchronousTestCase, TestCase

from ood.common.clock import MonotonicClock
from ood.raft import Node
from ood.raft.log import WalPersistence
from ood.raft.memory import MemoryTransport
from tests.compat.surface import RELEASED, released, samples
from tests.support.apps import nodes
from tests.support.http import ANSWER_SECONDS, get
from tests.support.ood import RunningOod, wait_until
from tests.support.ports import free_ports
from tests.support.unverified import unverified

ROOT = Path(__file__).parent.parent.parent
OLD_DIRECTORY = "/srv/example"
OLD_PORTS = ("12110", "12111", "12112", "12120")
NEWER, OLDER = "20261218-041634-28a5", "20261218-041628-3041"


def unpack(directory: Path) -> Path:
    """Unpack the first release's data into ``directory``; return its location."""
    with tarfile.open(RELEASED / "data.tar.xz") as archive:
        archive.extraction_filter = lambda member, _: member  # keep file modes
        archive.extractall(directory)
    return directory / "example"


def move(example: Path) -> list[int]:
    """Rewrite the example's paths and ports for this machine; return the new ports."""
    ports = free_ports(len(OLD_PORTS))
    changes = {OLD_DIRECTORY: str(example), **dict(zip(OLD_PORTS, map(str, ports), strict=True))}
    pattern = re.compile("|".join(changes))
    for path in example.rglob("*.json"):
        text = path.read_text(encoding="utf-8")
        path.write_text(pattern.sub(lambda found: changes[found[0]], text), encoding="utf-8")
    return ports


class HomeTests(SynchronousTestCase):
    if not nodes():
        skip = "there is no node"

    def setUp(self) -> None:
        self.service = RunningOod(next(iter(nodes().values())))
        self.addCleanup(self.service.close)
        example = unpack(self.service.directory)
        *_, self.balanced = move(example)
        self.service.home = example / "home"
        self.service.environment["OOD_HOME"] = str(self.service.home)
        self.service.start()

    def https(self, host: str) -> tuple[int, str]:
        """Ask for a page over HTTPS; return its status and the certificate's SHA-256."""
        context = unverified()
        connection = http.client.HTTPConnection(host)
        plain = socket.create_connection(("127.0.0.1", self.service.https_port), ANSWER_SECONDS)
        with context.wrap_socket(plain, server_hostname=host) as connection.sock:
            connection.request("GET", "/")
            status = connection.getresponse().status
            certificate = connection.sock.getpeercert(binary_form=True)
        assert certificate is not None
        return status, hashlib.sha256(certificate).hexdigest()

    def test_released_home_loads_is_served_and_can_be_changed(self) -> None:
        """Everything in the home loads, is served, and can be changed."""
        self.check_apps()
        self.check_records()
        self.check_certificates()
        self.check_rules()
        self.check_balancer()
        self.check_metrics()
        self.check_releases()
        self.check_commands()

    def all_online(self) -> bool:
        return {one["state"] for one in self.service.json("status")["apps"]} == {"online"}

    def check_apps(self) -> None:
        ood = self.service
        apps = {one["name"]: one for one in ood.json("status")["apps"]}
        self.assertEqual(set(apps), {"shop.example", "docs.example", "api.example"})
        wait_until(self.all_online, "every app is online")
        self.assertEqual(len(apps["shop.example"]["workers"]), 2)
        self.assertIn("combined", ood.ood("config", "-g", "accessLog"))
        self.assertEqual(
            ood.json("config", "-a", "shop.example", "-g")["env"], {"GREETING": "Grüße"}
        )

    def check_records(self) -> None:
        ood = self.service
        self.assertIn("was killed by SIGKILL", ood.ood("log", "shop.example", "--stream", "ood"))
        (crash,) = ood.json("why", "shop.example")["deaths"]
        self.assertEqual((crash["signal"], crash["release"]), ("SIGKILL", NEWER))

    def check_certificates(self) -> None:
        found = {one["name"]: one for one in self.service.json("cert", "list")["certificates"]}
        for name, source in (("shop.example", "file"), ("api.example", "acme")):
            self.assertEqual(found[name]["source"], source)
            self.assertEqual(self.https(name), (200, found[name]["fingerprint"]))
        self.assertRaises(ssl.SSLError, self.https, "unknown.example")

    def check_rules(self) -> None:
        port = self.service.http_port
        self.assertIn(b"Back at noon.", get(port, "docs.example").body)
        self.service.ood("maintenance", "docs.example", "off")
        self.assertEqual(get(port, "docs.example").status, 401)
        token = base64.b64encode(b"ben:open sesame").decode()
        page = get(port, "docs.example", Authorization=f"Basic {token}")
        self.assertEqual((page.status, page.body), (200, b"<h1>docs</h1>\n"))

    def check_balancer(self) -> None:
        (service,) = self.service.json("lb", "show-services")
        self.assertEqual((service["port"], service["scheduler"]), (self.balanced, "wlc"))
        self.assertEqual(get(self.balanced, "shop.example").status, 200)

    def check_metrics(self) -> None:
        """Check that every released metric still exists, with the same labels."""
        api = self.service.api_port
        token = (self.service.home / "api-token").read_text().strip()
        text = get(api, f"127.0.0.1:{api}", "/metrics", Authorization=f"Bearer {token}").body
        self.assertEqual(set(released("metrics.txt")) - samples(text.decode()), set())

    def check_releases(self) -> None:
        ood = self.service
        before = ood.json("releases", "shop.example")["releases"]
        self.assertEqual([one["name"] for one in before], [NEWER, OLDER])
        ood.ood("scale", "shop.example", "1")
        ood.ood("rollback", "shop.example")
        after = ood.json("releases", "shop.example")["releases"]
        self.assertEqual([one["name"] for one in after if one["current"]], [OLDER])

    def check_commands(self) -> None:
        ood = self.service
        for verb in ("stop", "start", "restart", "delete"):
            ood.ood(verb, "api.example")
        ood.ood("init", "api.example", "--upstream", f"127.0.0.1:{self.balanced}")
        apps = {one["name"]: one["running"] for one in ood.json("status")["apps"]}
        self.assertEqual(apps, {"shop.example": True, "docs.example": True, "api.example": False})


class RaftTests(TestCase):
    async def test_node_recovers_every_value_from_the_old_log(self) -> None:
        sys.path.insert(0, str(ROOT / "examples" / "raft-kv"))
        self.addCleanup(sys.path.pop, 0)
        from machine import KeyValue

        example = unpack(Path(self.mktemp()))
        clock = MonotonicClock(reactor)
        machine = KeyValue()
        node = Node(
            "a",
            "kv",
            MemoryTransport(clock),
            WalPersistence(example / "raft-a", reactor),
            clock=clock,
            machine=machine,
            address="127.0.0.1:7001",
        )
        await node.start()
        self.addCleanup(node.stop)
        await node.read()
        values = {f"key{number}": f"value {number}" for number in range(1, 41)}
        self.assertEqual(machine.values, values)
