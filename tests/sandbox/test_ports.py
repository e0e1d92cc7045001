"""A confined site can't connect to the ports on which its neighbours answer without guards."""

from __future__ import annotations

import hashlib
import json
import shutil
import socket
import subprocess

import psutil

from ood.net.connect import is_listening
from tests.sandbox.support import ConfinedTestCase
from tests.support.http import get
from tests.support.ood import wait_until
from tests.support.ports import free_ports

REFUSED = "ECONNREFUSED"


class PortTests(ConfinedTestCase):
    def test_neighbours_ports_are_closed_until_a_setting_opens_them(self) -> None:
        (second,) = free_ports(1)
        site = self.deployed()
        proxied = self.deployed(handoff="never", confine=False)
        other = self.deployed(SECOND_PORT=second)
        worker_port = int(proxied.tries("env", "PORT"))
        wait_until(lambda: other.tries("connect", second) == "done", "its second port is open")

        for port in (second, other.port, worker_port, proxied.port):
            self.assertEqual(site.tries("connect", port), REFUSED, port)
            self.assertEqual(proxied.tries("connect", port), "done", port)
        self.assertEqual(site.tries("connect", worker_port, "::ffff:127.0.0.1"), REFUSED)
        for port in (site.port, self.service.http_port):
            self.assertEqual(site.tries("connect", port), "done", port)
        self.assertEqual(get(other.port, "localhost", "/").status, 200)

        self.assertIn(f"allowConnect {proxied.name}", site.advice("connect"))
        self.follow(site.advice("connect"))
        self.assertEqual(site.tries("connect", worker_port), "done")
        self.assertEqual(site.tries("connect", other.port), REFUSED)
        other.set("partOf", site.name)
        self.assertEqual(site.tries("connect", other.port), "done")

    def test_debugger_is_closed_while_it_runs_unless_a_project_has_named_its_port(self) -> None:
        debugger, foreign = free_ports(2)
        self.addCleanup(socket.create_server(("127.0.0.1", foreign)).close)
        site = self.deployed()
        other = self.deployed({"ood.json": json.dumps({"nodeArgs": [f"--inspect={foreign}"]})})
        self.assertEqual(site.tries("connect", foreign), "done")
        other.set("nodeArgs", f"--inspect=127.0.0.1:{debugger}")
        self.service.ood("restart", other.name)
        other.set("nodeArgs", "--no-warnings")
        self.assertEqual((site.tries("connect", debugger), is_listening(debugger)), (REFUSED, True))

    def test_site_gains_no_port_of_a_neighbour_by_listening_on_it(self) -> None:
        upstream, port, own = free_ports(3)
        server = socket.create_server(("127.0.0.2", upstream))
        self.addCleanup(server.close)
        options = ("--upstream", f"http://127.0.0.2:{upstream}", "--port", str(port))
        self.service.ood("init", "guarded", *options, "-s", "allow", "192.0.2.1")
        site, other = self.deployed(), self.deployed(handoff="never")
        worker_port = int(other.tries("env", "PORT"))
        other.tries("close")
        wait_until(lambda: not is_listening(worker_port), "the neighbour's program doesn't listen")

        for wanted in (upstream, worker_port, own):
            site.tries("listen", wanted)
        wait_until(lambda: site.tries("connect", own) == "done", "its own port is open")
        reached = site.tries("connect", upstream, "127.0.0.2")
        self.assertEqual((reached, is_listening(worker_port)), (REFUSED, False))

    def test_upstream_of_a_part_is_closed_by_the_guards_of_its_site(self) -> None:
        upstream, port = free_ports(2)
        self.addCleanup(socket.create_server(("127.0.0.1", upstream)).close)
        site, guarded = self.deployed(), self.deployed(allow="192.0.2.1")
        options = ("--upstream", f"http://127.0.0.1:{upstream}", "--port", str(port))
        self.service.ood("init", "backend", *options)
        self.addCleanup(self.service.run, "delete", "backend")
        self.assertEqual(site.tries("connect", upstream), "done")
        self.service.ood("config", "-a", "backend", "-s", "partOf", guarded.name)
        self.assertEqual(site.tries("connect", upstream), REFUSED)

    def test_rules_outlast_a_crash_and_a_firewall_and_end_with_the_service(self) -> None:
        if shutil.which("nft") is None:
            self.skipTest("there is no nft")
        table = f"ood_{hashlib.sha256(bytes(self.service.home)).hexdigest()[:8]}"
        site, other = self.deployed(), self.deployed(handoff="never")
        worker, port = site.tries("pid"), int(other.tries("env", "PORT"))

        self.service.kill()
        self.assertIn(str(port), nft("list", table).stdout)
        (self.service.home / "run/api.json").unlink()
        self.service.start()
        self.assertEqual(site.tries("pid"), worker)
        self.assertEqual(site.tries("connect", port), REFUSED)

        self.assertEqual(nft("delete", table).returncode, 0)
        wait_until(lambda: site.tries("connect", port) == REFUSED, "the rules are back")

        self.service.stop()
        self.assertFalse(psutil.pid_exists(worker) and psutil.Process(worker).status() != "zombie")
        self.assertNotEqual(nft("list", table).returncode, 0)
        self.service.start()


def nft(verb: str, table: str) -> subprocess.CompletedProcess[str]:
    command = ["nft", verb, "table", "inet", table]
    return subprocess.run(command, capture_output=True, text=True, check=False)
