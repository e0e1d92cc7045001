"""Other hosts can't get around access rules through a worker's own port."""

from __future__ import annotations

import os
import socket
import sys

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.http import ANSWER_SECONDS, get
from tests.support.machines import Machines, why_not
from tests.support.ood import RunningOod, UnprivilegedOod, wait_until
from tests.support.sharedservice import SHORT_WAITS
from tests.support.sources import write_sources

EXPOSED = "other machines can connect to its workers directly"
SERVER = """
import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(os.environ["PORT"].encode())
address = os.environ.get(sys.argv[1], ""), int(os.environ["PORT"])
http.server.HTTPServer(address, Handler).serve_forever()
"""


def start_python(service: RunningOod, name: str, variable: str, *options: str) -> str:
    """Start a server that listens on the address in ``variable``; return what ood says."""
    directory = service.directory / name
    write_sources(directory, {"server.py": SERVER})
    service.ood("init", name, "--cwd", str(directory), "--script", "server.py", *options)
    service.ood("config", "-a", name, "-s", "interpreter", sys.executable, "-s", "args", variable)
    return service.ood("start", name)


class WorkerPortTests(SynchronousTestCase):
    def test_port_of_any_program_is_closed_also_after_a_flush_and_a_reboot(self) -> None:
        if reason := why_not():
            raise SkipTest(reason)
        machines = Machines("one", environment=SHORT_WAITS)
        self.addCleanup(machines.close)
        server = machines["one"]
        server.start()

        def is_open(port: int) -> bool:
            with machines.client.network(), socket.socket() as client:
                client.settimeout(ANSWER_SECONDS)
                return client.connect_ex((server.address, port)) == 0

        def worker_port() -> int:
            with machines.client.network():
                return int(get(server.http_port, "report.example", address=server.address).body)

        said = start_python(server, "report.example", "NOTHING", "--user", "root")
        self.assertFalse(is_open(worker_port()))
        self.assertNotIn(EXPOSED, said)

        server.shell("nft", "flush ruleset")
        wait_until(lambda: not is_open(worker_port()), "the rules are back")

        server.kill()
        server.boot()
        server.shell("nft", "flush ruleset")
        server.start()
        server.ood("start", "report.example")
        self.assertFalse(is_open(worker_port()))

    def test_open_port_is_reported_if_ood_cannot_close_it(self) -> None:
        user = ("--user", "nobody") if os.geteuid() == 0 else ()
        with UnprivilegedOod(environment=SHORT_WAITS) as service:
            self.assertNotIn(EXPOSED, start_python(service, "careful", "HOST", *user))
            self.assertIn(EXPOSED, start_python(service, "careless", "NOTHING", *user))
            findings = " ".join(service.run("doctor").stdout.split())
            self.assertIn(f"careless: {EXPOSED}", findings)
            self.assertNotIn(f"careful: {EXPOSED}", findings)
