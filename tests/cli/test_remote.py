"""``ood --host``, through a real sshd to a real API."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from pathlib import Path

import psutil
from twisted.internet.threads import deferToThread
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.cli.connection.ssh import KNOWN_ERRORS, SCRIPT, SshError, check_host
from tests.cli.process import ProcessCase
from tests.support.sshd import SshServer, is_missing


class RemoteTests(ProcessCase):
    """The remote machine is this one, reached over ssh."""

    async def _start(self) -> None:
        if is_missing():
            raise SkipTest("sshd or ssh is not installed (openssh-server)")
        await super()._start()
        server = SshServer()
        self.addCleanup(server.stop)
        self.directory = server.directory
        self.patch(os, "environ", {**os.environ, "PATH": f"{self.directory}:{os.environ['PATH']}"})

    async def remote(self, *words: str, host: str = "other") -> tuple[int, str, str]:
        there = ("--host", host, "--home", str(self.home))
        return await self.ood(*there, *words, home=Path("/nowhere"))

    async def test_commands_work_as_they_do_locally(self) -> None:
        """Commands work as they do locally, including following a log."""
        for line, text in (
            ("start shop.example", "is online"),
            ("status", "4001"),
            ("config -a shop.example -s env.MODE x", "env.MODE  x"),
            ("log shop.example", "first"),
            ("--json status shop.example", '"online"'),
        ):
            status, out, err = await self.remote(*line.split())
            self.assertEqual((status, err), (0, ""), line)
            self.assertIn(text, out)
        command = self.spawn(
            "log", "shop.example", "-f", "--host", "other", "--home", str(self.home)
        )
        await command.until(b"first")
        self.controller.log("shop.example", "second")
        await command.until(b"second")

    async def test_token_is_not_sent_to_another_user_on_the_remote_port(self) -> None:
        """The token is not sent to another user's program that holds the remote port."""
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        with self.stranger(0) as listener:
            address = json.dumps({"port": listener.getsockname()[1]})
            (self.home / "run" / "api.json").write_text(f"{address}\n")
            status, _, err = await self.remote("status")
        self.assertEqual(status, 1)
        self.assertIn("ood is not running on other", err)

    def stranger(self, port: int) -> socket.socket:
        """Return a listening socket that belongs to another user."""
        listener = socket.socket()
        os.fchown(listener.fileno(), 12_345, -1)
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.bind(("127.0.0.1", port))
        listener.listen()
        return listener

    async def test_a_stranger_meanwhile(self) -> None:
        """A running command doesn't connect to a program that takes the port during a restart."""
        if os.geteuid() != 0:
            raise SkipTest("needs root")
        there = ("--host", "other", "--home", str(self.home))
        command = self.spawn("status", "--watch", *there, terminal=True)
        await command.until(b"shop.example")
        await self.service.stopService()
        with self.stranger(self.port) as listener:
            await command.until(b"ood is not running on other")
            listener.setblocking(False)
            self.assertRaises(BlockingIOError, listener.accept)

    async def test_a_long_place(self) -> None:
        """A TMPDIR too long for a socket path still works."""
        long = self.directory / ("x" * 100)
        long.mkdir()
        self.patch(os, "environ", {**os.environ, "TMPDIR": str(long)})
        status, _, err = await self.remote("status")
        self.assertEqual((status, err), (0, ""))

    async def test_nothing_is_left(self) -> None:
        """The temporary directory for ssh's sockets is removed when the command ends."""
        self.patch(os, "environ", {**os.environ, "TMPDIR": str(self.directory)})
        status, _, _ = await self.remote("status")
        self.assertEqual(status, 0)
        self.assertEqual(list(self.directory.glob("ood-*")), [])

    async def test_ssh_exits_when_the_command_is_killed(self) -> None:
        self.patch(os, "environ", {**os.environ, "TMPDIR": str(self.directory)})
        there = ("--host", "other", "--home", str(self.home))
        command = self.spawn("log", "shop.example", "-f", *there)
        await command.until(b"first")
        sockets = f"{self.directory}/ood-"
        running = psutil.process_iter(["cmdline"])
        [ssh] = [one for one in running if sockets in " ".join(one.info["cmdline"] or ())]
        command.transport.signalProcess("KILL")
        await deferToThread(ssh.wait, self.timeout)

    async def test_web_tunnels_the_port_of_the_remote_api(self) -> None:
        """``ood web`` tunnels the remote API's port number, and fails if that is taken locally."""
        taken = await self.remote("web", "--no-open")  # the service has this port already
        self.assertEqual(taken[0], 1)
        self.assertIn("can't open a tunnel to other", taken[2])

    async def test_connection_and_login_failures_are_explained_with_a_remedy(self) -> None:
        for host, words in (
            ("locked", "access denied"),
            ("silent", "no SSH server responds"),
            ("-oProxyCommand=touch /tmp/x", "is not a valid host"),
        ):
            status, _, err = await self.remote("status", host=host)
            self.assertEqual((status, err.count("\n")), (1, 2), err)
            self.assertIn(words, err)

    async def test_no_ood_there(self) -> None:
        """A stopped or missing remote ood is reported differently from an unreachable machine."""
        (self.home / "run" / "api.json").unlink()
        status, _, err = await self.remote("status")
        self.assertEqual(status, 1)
        self.assertIn(f"ood is not running on other (state directory: {self.home})", err)
        (self.home / "api-token").unlink()
        status, _, err = await self.remote("status")
        self.assertEqual(status, 1)
        self.assertIn("api-token: No such file", err)
        self.assertIn("log in as the user who runs ood there", err)

    async def test_commands_on_local_files_suggest_running_through_ssh(self) -> None:
        """Commands that work on local files suggest running them through ssh instead."""
        for line in ("init new.example", "doctor", "import x.json", "install"):
            status, _, err = await self.remote(*line.split())
            self.assertEqual(status, 1, line)
            self.assertIn(f"ssh other ood {line.split()[0]}", err)
        status, _, err = await self.remote("deploy", "shop.example", ".")
        self.assertEqual(status, 1)
        self.assertIn("is a local path", err)


class ScriptTests(SynchronousTestCase):
    """The shell script that runs on the remote machine."""

    def run_script(self, *arguments: str, **env: str) -> tuple[int, list[str]]:
        words = ["sh", "-c", SCRIPT, "ood", *arguments]
        done = subprocess.run(
            words, check=False, capture_output=True, text=True, env={"PATH": os.defpath, **env}
        )
        return done.returncode, list(filter(None, done.stdout.splitlines()))

    def test_home_comes_from_argument_then_environment_then_default(self) -> None:
        """The home comes from the argument, then OOD_HOME, then the user's default."""
        home = Path(self.mktemp()).absolute() / "a 'b' $HOME"
        (home / "run").mkdir(parents=True)
        (home / "api-token").write_text("secret\n")
        (home / "run" / "api.json").write_text('{"port": 7}\n')
        expected = [str(home), "secret", '{"port": 7}', str(os.geteuid())]
        for words, env in (([str(home)], {}), ([""], {"OOD_HOME": str(home)})):
            status, lines = self.run_script(*words, **env)
            self.assertEqual((status, lines[:4]), (0, expected))
        status, [where] = self.run_script("", HOME="/nowhere")
        own = "/var/lib/ood" if os.geteuid() == 0 else "/nowhere/.ood"
        self.assertEqual((status in {0, 3, 4}, where), (True, own))


class WordsTests(SynchronousTestCase):
    """Host validation and hints for ssh errors."""

    def test_host_that_ssh_would_misparse_is_invalid(self) -> None:
        """A host that ssh would parse as an option or as several words is invalid."""
        for host in ("server", "user@server", "ssh://user@server:2222", "::1"):
            check_host(host)
        for host in ("", "-oProxyCommand=x", "a b", "a\nb"):
            self.assertRaises(SshError, check_host, host)

    def test_every_hint_is_a_valid_format_string(self) -> None:
        for _, meaning, hint in KNOWN_ERRORS:
            self.assertTrue(meaning and hint.format(host="server"))
