"""Apps that worked with ``node server.js`` behind another proxy also work under ood."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
from pathlib import Path

from twisted.trial.unittest import SkipTest, SynchronousTestCase

from tests.support.apps import SOURCES, installed, require_node
from tests.support.http import Client, get
from tests.support.ood import RunningOod, wait_until

CLOSING = """
const fs = require('fs');
const server = require('http').createServer((q, r) => r.end('here')).listen(process.env.PORT);
process.once('SIGINT', () => server.close((error) => {
  // Longer than a launcher gets to pass the signal on.
  setTimeout(() => fs.writeFileSync('saved', `${error}`), 2500);
}));
process.on('beforeExit', () => fs.appendFileSync('saved', ' beforeExit'));
"""
"""An app that handles SIGINT only once, and exits when its event loop is empty."""
VISITOR = "127.0.0.2"
"""A source address that no other client of the app uses."""
HANDOFFS = ("guard", "never", "cluster")
"""The hand-off modes; the first is the usual one."""
MADE_UP = ("X-Forwarded-For", "X-Real-IP", "x-forwarded_host", "Forwarded", "X-Forwarded-Prefix")


def curl(*arguments: str) -> str:
    """Send a request with forged forwarding headers; return the response's head and body."""
    headers = [part for name in MADE_UP for part in ("-H", f"{name}: 192.0.2.66")]
    command = ["curl", "-ski", "--max-time", "60", "--interface", VISITOR, *headers, *arguments]
    done = subprocess.run(command, check=False, capture_output=True, text=True)
    assert done.returncode == 0, (done.returncode, *arguments)
    return done.stdout


class MovedAppsOnNode20(SynchronousTestCase):
    """One service runs all apps of a test.

    :cvar major: the major version of Node.
    :cvar deploys: whether to test deployments too; they are slow and stop workers the same way.
    """

    major = 20
    deploys = False

    def setUp(self) -> None:
        self.service = RunningOod(require_node(self.major))
        self.addCleanup(self.service.close)
        self.service.start()

    def add(self, name: str, *options: str) -> Path:
        """Start one of the apps; return its directory."""
        directory = self.service.directory / name
        shutil.copytree(SOURCES / name, directory)
        self.service.add(f"{name}.example", directory, *options)
        return directory

    def visit(self, client: Client) -> int:
        """Return the visit's number, which also counts ood's own requests for the home page."""
        name, number = client.ask().body.split()
        self.assertEqual(b"visit", name)
        return int(number)

    def check_saved(self, directory: Path, visits: int | None = None) -> None:
        """Check the file that the app saved when it was stopped, then remove the file."""
        file = directory / "visits.json"
        wait_until(file.exists, "visits.json is written")
        wait_until(lambda: file.stat().st_size, "it is complete")
        saved = json.loads(file.read_text())["visits"]
        self.assertEqual(saved if visits is None else visits, saved)
        file.unlink()

    def test_worker_saves_its_data_whatever_the_reason_for_the_stop(self) -> None:
        """A worker runs until it is stopped, and saves its data whatever the reason for the stop.

        An open keep-alive connection doesn't prevent that.
        """
        service, name = self.service, "save.example"
        self.add("stdin")
        save = self.add("save", "--interpreter", "node", "--script", "server.js")
        closing = self.service.directory / "closing.example"
        service.add_script("closing.example", CLOSING)
        service.ood("config", "-a", "closing.example", "-s", "stopSignal", "SIGINT")
        (closing / "package.json").write_text('{"scripts": {"start": "node server.js"}}')
        service.ood(
            "config", "-a", "closing.example", "-s", "interpreter", "npm", "-s", "script", "start"
        )
        with Client(service.http_port, name) as client:
            visits = self.visit(client)
            service.ood("restart", name)
            self.check_saved(save, visits + 1)  # ood has requested the home page
        service.ood("scale", name, "2")
        service.ood("scale", name, "1")
        self.check_saved(save)
        left = [save]
        commands = (("deploy", name, str(SOURCES / "save")),) * 2 + (("rollback", name),)
        for command in commands if self.deploys else ():
            service.ood(*command)
            left.append(Path(service.json("status", name)["cwd"]))
            self.check_saved(save if left[-2] == save else left[-1])  # a release passes it on
            (left[-1] / "visits.json").unlink(missing_ok=True)
        with Client(service.http_port, name) as client:
            visits = self.visit(client)
            service.ood("stop", name)
            self.check_saved(left[-1], visits)
        service.ood("start", name)
        self.assertEqual(b"up\n", get(service.http_port, "stdin.example").body)
        self.assertEqual([], service.json("why", "stdin.example")["deaths"])
        service.stop()
        self.check_saved(left[-1])
        self.assertEqual("undefined beforeExit", (closing / "saved").read_text())

    def ask(self, name: str, path: str, *options: str, tls: bool) -> str:
        """Return the response of the app ``name`` to a client that forges headers."""
        service, host = self.service, f"{name}.localhost"
        port, scheme = (service.https_port, "https") if tls else (service.http_port, "http")
        where = ("--resolve", f"{host}:{port}:127.0.0.1", f"{scheme}://{host}:{port}{path}")
        return curl(*options, *where)

    def test_app_sees_the_real_client_in_every_mode(self) -> None:
        """In every hand-off mode and protocol, the app sees the real client, not forged headers."""
        if shutil.which("curl") is None:
            raise SkipTest("curl is not installed")
        shop, express = self.service.directory / "shop", installed("trust-proxy")
        shutil.copytree(SOURCES / "force-https", shop)
        # With a proxy's headers, a client isn't local: the apps need public names.
        self.service.add("shop", shop, "--domain", "shop.localhost")
        self.service.add(HANDOFFS[0], express, "--domain", f"{HANDOFFS[0]}.localhost")
        for handoff in HANDOFFS[1:]:
            domain = ("--domain", f"{handoff}.localhost")
            self.service.ood("init", handoff, "--cwd", str(express), *domain)
            self.service.ood("config", "-a", handoff, "-s", "handoff", handoff)
            self.service.ood("start", handoff)
        self.assertIn("\nLocation: https://shop.localhost:", self.ask("shop", "/", tls=False))
        self.assertIn(" 302 ", self.ask(HANDOFFS[0], "/heroku", tls=False))
        self.check_web_server_in_front()
        ways = [("--http1.1",), ("--http2",), ("--http1.1", "-H", "Connection: close")]
        for tls in (False, True):
            for options in ways:
                if tls:
                    self.assertTrue(self.ask("shop", "/", *options, tls=True).endswith("shop\n"))
                    self.assertIn(" 200 ", self.ask(HANDOFFS[0], "/heroku", *options, tls=True))
                for name in HANDOFFS:
                    self.check_visitor(name, options, tls=tls)

    def check_web_server_in_front(self) -> None:
        """Forwarding headers from a local web server on the apps' own ports are trusted."""
        told = {"X_Forwarded_For": "192.0.2.9", "X_Forwarded_Proto": "https"}
        for name in HANDOFFS:
            port = self.service.json("config", "-a", name, "-g")["port"]
            for connection in ("keep-alive", "close"):
                answer = get(port, "shop.example", "/one", Connection=connection, **told).json()
                self.assertEqual(("192.0.2.9", "https"), (answer["ip"], answer["protocol"]), name)

    def check_visitor(self, name: str, options: tuple[str, ...], *, tls: bool) -> None:
        port = self.service.https_port if tls else self.service.http_port
        scheme, host = "https" if tls else "http", f"{name}.localhost"
        trusts = ["one", "all", "loopback", *(["none"] if name == "guard" else [])]
        answers = self.ask(name, f"/{{{','.join(trusts)}}}", *options, tls=tls)
        found = re.findall(r"\n\n(\{.*?\})(?=HTTP/|\Z)", answers, re.DOTALL)
        self.assertEqual(len(trusts), len(found), answers)
        for seen in map(json.loads, found):
            headers = seen["headers"]
            told = {key: headers[key] for key in headers if "forwarded" in key or "real" in key}
            self.assertEqual(
                (VISITOR, scheme, host), (seen["ip"], seen["protocol"], seen["hostname"])
            )
            self.assertEqual(
                {
                    "x-forwarded-for": VISITOR,
                    "x-forwarded-proto": scheme,
                    "x-forwarded-host": f"{host}:{port}",
                    "x-forwarded-port": str(port),
                    "x-real-ip": VISITOR,
                    "forwarded": f'for={VISITOR};proto={scheme};host="{host}:{port}"',
                },
                told,
            )


class MovedAppsOnNode22(MovedAppsOnNode20):
    major = 22


class MovedAppsOnNode24(MovedAppsOnNode20):
    major = 24
    deploys = True
