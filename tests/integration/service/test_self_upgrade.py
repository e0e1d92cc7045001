"""A new version of ood takes over in the same process without clients noticing."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.forks import PYTHON
from tests.support.http import Answer, Client, get
from tests.support.load import SERVER, Load
from tests.support.ood import RunningOod, wait_until
from tests.support.unverified import unverified

HELPER = "ood helper"
UPGRADES = """
const server = require('http').createServer((q, r) => r.end());
server.on('upgrade', (request, socket) => {
  const lines = ['HTTP/1.1 101 Switching Protocols', 'Upgrade: x', 'Connection: Upgrade', '', ''];
  socket.write(lines.join('\\r\\n'));
  socket.pipe(socket);
});
server.listen(process.env.PORT);
"""
STUBBORN = """
const fs = require('fs');
if (fs.existsSync(`${__dirname}/slow`)) setInterval(() => {}, 1000);
else require('http').createServer((q, r) => {
  console.log('asked');
  setInterval(() => fs.existsSync(`${__dirname}/answer`) && r.end('done'), 20);
}).listen(process.env.PORT);
"""
KEEP_ALIVE, SHORT, HTTP2 = 16, 4, 2


class RenewalTests(SynchronousTestCase):
    """The real service with apps of several kinds."""

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.service.add_script("site", SERVER, "--instances", "2")
        self.service.ood("start", "site")

    def pids(self, app: str = "site") -> list[int]:
        return [one["pid"] for one in self.service.json("status", app)["workers"]]

    def ask(self) -> Answer:
        port, token = self.service.api_port, (self.service.home / "api-token").read_text().strip()
        with Client(port, f"127.0.0.1:{port}") as client:
            return client.ask(
                "/api/v1/renew", method="POST", headers={"Authorization": f"Bearer {token}"}
            )

    def renew(self) -> None:
        """Make the service re-execute the installed version, which here is the same one."""
        begun = self.service.log().count("is ready: HTTP")
        answer = self.ask()
        self.assertEqual(answer.status, 204, answer.body)
        wait_until(lambda: self.service.log().count("is ready: HTTP") > begun, "it took over")

    def test_apps_of_every_kind_keep_their_processes(self) -> None:
        """Apps of every kind keep their processes and are still supervised."""
        self.service.add_script("other", SERVER, "--instances", "1")
        self.service.ood("config", "-a", "other", "-s", "handoff", "never")
        mailer = "let count = 0; setInterval(() => console.log(`mail ${++count}`), 100);"
        directory = self.service.directory / "mailer"
        directory.mkdir(mode=0o755)
        (directory / "mailer.js").write_text(mailer)
        self.service.ood(
            "init", "mailer", "--cwd", str(directory), "--script", "mailer.js", "--worker"
        )
        for app in ("other", "mailer"):
            self.service.ood("start", app)
        before = {app: self.pids(app) for app in ("site", "other", "mailer")}
        self.renew()
        self.assertEqual({app: self.pids(app) for app in before}, before)
        self.assertEqual(get(self.service.http_port, "other.localhost", "/a").body, b"/a 0")
        sent = self.sent()
        wait_until(lambda: self.sent() > sent, "its lines still arrive")
        for app, (victim, *_) in before.items():
            os.kill(victim, signal.SIGKILL)
            wait_until(lambda: victim not in self.pids(app), f"{app} is replaced")  # noqa: B023
            wait_until(
                lambda: self.service.json("status", app)["state"] == "online",  # noqa: B023
                f"{app} is online",
            )
            self.assertIn("was killed by SIGKILL", self.service.ood("why", app))

    def test_only_workers_that_cannot_be_adopted_are_replaced(self) -> None:
        """Only workers that can't be adopted (cluster channel, spares) are replaced."""
        self.service.add_script("other", SERVER, "--instances", "1")
        self.service.ood("config", "-a", "other", "-s", "handoff", "cluster")
        self.service.ood("restart", "other")
        self.service.ood("config", "-a", "site", "-s", "spare", "1")
        wait_until(lambda: self.online("site") == 3, "there is a spare worker")
        (other,), site = self.pids("other"), self.pids()
        self.renew()
        wait_until(lambda: other not in self.pids("other"), "the old one has ended")
        self.assertEqual(get(self.service.http_port, "other.localhost", "/a").body, b"/a 0")
        wait_until(lambda: self.online("site") == 3, "there is another spare worker")
        self.assertEqual(self.pids()[:2], site[:2])
        self.assertNotIn(site[2], self.pids())

    def test_draining_worker_responds_and_starting_one_is_ended(self) -> None:
        """A worker that drains still responds, and one that starts is ended; other apps run on."""
        service = self.service
        service.add_script("busy", STUBBORN, "--instances", "1")
        service.ood("start", "busy")
        site, (old,) = self.pids(), self.pids("busy")
        directory = Path(f"/proc/{old}/cwd").resolve()

        def states() -> list[str]:
            return sorted(one["state"] for one in service.json("status", "busy")["workers"])

        with ThreadPoolExecutor() as pool:
            try:
                response = pool.submit(get, service.http_port, "busy.localhost", "/")
                wait_until(lambda: "asked" in service.ood("log", "busy"), "it has the request")
                pool.submit(service.ood, "stop", "busy")
                wait_until(lambda: states() == ["draining"], "it drains")
                (directory / "slow").touch()
                pool.submit(service.ood, "start", "busy")
                wait_until(lambda: states() == ["draining", "launching"], "another one starts")
                before = self.pids("busy")
                self.renew()
            finally:
                (directory / "answer").touch()
            self.assertEqual(response.result().body, b"done")
        wait_until(lambda: not any(Path(f"/proc/{one}").exists() for one in before), "both end")
        self.assertEqual(self.pids(), site)

    def online(self, app: str) -> int:
        """Return the number of workers if all are online, else 0."""
        workers = self.service.json("status", app)["workers"]
        return len(workers) if {one["state"] for one in workers} == {"online"} else 0

    def test_old_edge_with_a_client_exits_when_the_service_stops(self) -> None:
        """An old edge that still has a client exits when the service stops, two updates later."""
        self.service.add_script("talk", UPGRADES)
        context = unverified()
        with (
            socket.create_connection(("127.0.0.1", self.service.https_port), 60) as plain,
            context.wrap_socket(plain, server_hostname="talk.localhost") as client,
        ):
            upgrade = b"Connection: Upgrade\r\nUpgrade: x\r\n\r\n"
            client.sendall(b"GET / HTTP/1.1\r\nHost: talk.localhost\r\n" + upgrade)
            self.assertIn(b" 101 ", client.recv(1000))
            edges = self.service.edges()
            self.renew()
            self.renew()
            client.sendall(b"hello")
            self.assertEqual(client.recv(5), b"hello")
            self.assertTrue(any(one.is_running() for one in edges))
            self.service.stop()  # asserts that nothing is left

    def test_install_renews_the_service_and_waits_until_it_answers(self) -> None:
        """After an update, ``ood install`` renews the service and waits until it answers."""
        before, begun = self.pids(), self.service.log().count("is ready: HTTP")
        script = (
            "import sys; from ood.cli.server.switchover import bring_up;"
            "from ood.cli.console.output import Output;"
            "from ood.cli.session import Invocation;"
            "bring_up(Invocation(Output(sys.stdout, sys.stderr), home=sys.argv[1]),"
            " lambda: sys.exit('it was restarted'), True)"
        )
        home = str(self.service.home)
        command = [PYTHON, "-c", script, home]
        subprocess.run(command, check=True, capture_output=True, text=True)
        self.assertEqual(self.pids(), before)
        self.assertGreater(self.service.log().count("is ready: HTTP"), begun)

    def sent(self) -> int:
        """Return the last mail number in the mailer's log."""
        return int(self.service.ood("log", "mailer").rpartition("mail ")[2].split()[0])

    def test_service_renews_itself_if_the_helper_dies(self) -> None:
        """If the helper dies, the service renews itself, so that workers still survive a kill."""
        before, ready = self.pids(), "is ready: HTTP"
        (helper,) = (one for one in self.service.processes() if one.name() == HELPER)
        helper.kill()
        wait_until(lambda: self.service.log().count(ready) == 2, "there is another one")
        self.assertEqual(self.pids(), before)
        self.service.kill()
        (self.service.home / "run" / "api.json").unlink()
        self.service.start()
        self.assertEqual(self.pids(), before)

    def test_version_that_cannot_start_is_refused(self) -> None:
        """A version that can't start is refused with the reason, and the workers are untouched."""
        before = self.pids()
        (self.service.home / "config.json").write_text("{ broken")
        answer = self.ask()
        self.assertEqual(answer.status, 503)
        self.assertIn("config.json", answer.json()["error"]["message"])
        self.assertEqual(self.pids(), before)

    def test_no_request_fails_during_renewal(self) -> None:
        """No request fails during renewal, on keep-alive or new connections, plain or TLS."""
        context = unverified()
        plain = Load(self.service.http_port, KEEP_ALIVE, SHORT)
        secure = Load(self.service.https_port, KEEP_ALIVE, SHORT, tls=context)
        before = self.pids()
        for load in (plain, secure):
            load.start()
        try:
            for _ in range(2):
                self.renew()
                for load in (plain, secure):
                    enough = load.requests + 2 * KEEP_ALIVE
                    wait_until(lambda: load.requests > enough, "it goes on")  # noqa: B023
        finally:
            for load in (plain, secure):
                load.stop()
        self.assertEqual(self.pids(), before)
        self.assertEqual((plain.failures[:5], plain.closes), ([], 0), plain.requests)
        # TLS connections may close, but only after a response that says so; the client reconnects.
        self.assertEqual(secure.failures[:5], [], secure.requests)
        self.service.ood("restart", "site")
        self.assertTrue(set(before).isdisjoint(self.pids()))
