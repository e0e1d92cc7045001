"""Service start and stop. A failed start prints one line, exits 1 and changes nothing."""

import os
import resource
import shutil
import signal
import socket
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from tests.support.http import get
from tests.support.ood import RunningOod, wait_until

END_SECONDS = 90


class Refused(SynchronousTestCase):
    """Each test starts a real ``twistd ood`` that must exit by itself."""

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.home = self.service.home

    def refused(self, *, daemon: bool = False) -> str:
        """Start the service; return the one line it leaves on stderr."""
        command = [one for one in self.service.command() if not daemon or one != "-n"]
        done = subprocess.run(
            command,
            check=False,
            cwd=self.service.directory,
            env=self.service.environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=END_SECONDS,
        )
        self.assertEqual((done.returncode, done.stdout), (1, ""), done.stderr)
        lines = done.stderr.splitlines()
        self.assertEqual(len(lines), 1, done.stderr)
        self.assertTrue(lines[0].startswith("ood: "), lines)
        return lines[0]

    def write_document(self, text: str) -> Path:
        self.home.mkdir(mode=0o700)
        path = self.home / "config.json"
        path.write_text(text)
        return path

    def test_second_service_on_the_same_home_names_the_first(self) -> None:
        """A second service on the same home names the first one, which keeps running."""
        self.service.start()
        line = self.refused()
        self.assertIn(f"process {self.service.pid}", line)
        self.assertEqual(self.service.json("status")["apps"], [])

    def test_log_says_that_the_service_is_ready(self) -> None:
        """The log says that the service is ready, and contains no object reprs."""
        self.service.start()
        wait_until(lambda: "is ready: HTTP on port" in self.service.log(), "it says so")
        self.assertNotIn(" object at 0x", self.service.log())

    def test_error_names_the_occupied_port_and_its_occupant(self) -> None:
        """The error names the occupied port, its occupant and a remedy; nothing stays bound."""
        for port in (self.service.http_port, self.service.api_port):
            with socket.create_server(("127.0.0.1", port)):
                line = self.refused()
            self.assertRegex(line, rf":{port} is in use by .* \(pid {os.getpid()}\)")
            self.assertIn("stop that program, or choose another port", line)
        self.service.start()

    def test_occupied_port_as_daemon(self) -> None:
        """An occupied port is reported before the service daemonizes."""
        with socket.create_server(("127.0.0.1", self.service.http_port)):
            self.assertIn(str(self.service.http_port), self.refused(daemon=True))

    def test_error_names_a_home_that_cannot_be_created(self) -> None:
        """The error names a home that can't be created, and suggests ``--home``."""
        (self.service.directory / "file").write_text("")
        self.service.home = self.service.directory / "file" / "home"
        line = self.refused()
        self.assertIn(str(self.service.home), line)
        self.assertIn("--home", line)

    def test_damaged_document_is_named_and_left_as_it_is(self) -> None:
        for text in ("{", '{"schema": 99}', '{"apps": {"x": {"cwd": 1}}, "settings": {"z": 1}}'):
            path = self.write_document(text)
            before = os.stat(path)
            line = self.refused()
            self.assertIn(str(path), line)
            after = os.stat(path)
            self.assertEqual((path.read_text(), after.st_ino), (text, before.st_ino))
            self.assertEqual(after.st_mtime_ns, before.st_mtime_ns)
            shutil.rmtree(self.home)
        # All errors are reported at once.
        self.write_document('{"apps": {"x": {"cwd": 1}}, "settings": {"z": 1}}')
        line = self.refused()
        for word in ("apps.x.cwd", "apps.x.port", "settings.z"):
            self.assertIn(word, line)


class FallingBack(SynchronousTestCase):
    """Starting with an invalid document."""

    def test_last_that_worked(self) -> None:
        """Sites are served with the last working configuration until the file is fixed."""
        with RunningOod() as service:
            site = service.directory / "site"
            site.mkdir()
            (site / "index.html").write_text("here")
            service.ood("init", "files", "--static", str(site))
            service.ood("start", "files")
            path = service.home / "config.json"
            right = path.read_text()
            service.stop()
            faulty = right.replace('"apps"', "apps")
            path.write_text(faulty)
            service.start()
            self.assertIn("line 3, column 3: apps is not a key", service.log())
            self.assertEqual(get(service.http_port, "files.localhost").body, b"here")
            for command in ("config --reload", "stop files"):
                refused = service.run(*command.split())
                self.assertEqual(refused.returncode, 1)
                self.assertIn("line 3, column 3: apps is not a key", refused.stderr)
            self.assertEqual(path.read_text(), faulty)
            path.write_text(right)
            service.ood("config", "--reload")
            service.ood("stop", "files")


class Ending(SynchronousTestCase):
    """SIGTERM, and what is left afterwards."""

    if shutil.which("node") is None:
        skip = "there is no node"

    def test_apps_run_again(self) -> None:
        """After a service restart, a running app comes up again and a stopped one doesn't."""
        with RunningOod() as service:
            site = service.directory / "site"
            site.mkdir()
            (site / "server.js").write_text(
                "require('http').createServer((q, a) => a.end('here')).listen(3000)\n"
            )
            service.add("one", site)
            service.ood("init", "two", "--cwd", str(site))
            service.stop()
            service.start()
            service.ood("start", "one")
            states = {app["name"]: app["state"] for app in service.json("status")["apps"]}
            self.assertEqual(states, {"one": "online", "two": "stopped"})


class Started(SynchronousTestCase):
    """Side effects of starting and stopping."""

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)

    def test_low_limit_on_open_files_is_raised(self) -> None:
        """A low limit on open files is raised as far as allowed: each client needs a file."""
        soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, (soft, hard))
        resource.setrlimit(resource.RLIMIT_NOFILE, (min(1024, hard), hard))
        self.service.start()
        found, _ = resource.prlimit(self.service.pid, resource.RLIMIT_NOFILE)
        self.assertEqual(found, min(65_536, hard))

    def test_told_to_stop_twice(self) -> None:
        """A second SIGTERM or Ctrl-C neither interrupts the shutdown nor logs a traceback."""
        if shutil.which("node") is None:
            self.skipTest("there is no node")
        self.service.start()
        directory = self.service.directory / "site"
        directory.mkdir()
        slow = "http.createServer((q, s) => setTimeout(() => s.end('whole'), 1000)).listen(3000)"
        (directory / "server.js").write_text(f"const http = require('http'); {slow}")
        port = self.service.add("site", directory)
        with socket.create_connection(("127.0.0.1", port), timeout=END_SECONDS) as client:
            client.sendall(b"GET / HTTP/1.1\r\nHost: site\r\n\r\n")
            wait_until(
                lambda: self.service.json("status", "site")["workers"][0]["unacknowledged"] == 0,
                "the worker has the connection",
            )
            for number in (signal.SIGTERM, signal.SIGTERM, signal.SIGINT):
                os.kill(self.service.pid, number)
                wait_until(lambda: "shutting down" in self.service.log(), "it was heard")
            answer = b"".join(iter(lambda: client.recv(1000), b""))
        self.service.stop()
        self.assertTrue(answer.endswith(b"whole"), answer)
        self.assertNotIn("Traceback", self.service.log())
