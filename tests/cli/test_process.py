"""The ``ood`` command as a process, against an API on a loopback socket."""

from __future__ import annotations

import json
import os
import shutil
import signal
import socket
import sys
import tempfile
from pathlib import Path

from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.utils import getProcessOutputAndValue
from twisted.web.resource import Resource
from twisted.web.server import Site

from ood.common.home import StateDirectory
from ood.composition.foundation import load_or_create_token
from ood.model.deployment.release import STARTING, Step
from ood.model.status import AppStatus
from tests.cli.process import ProcessCase


class ProcessTests(ProcessCase):
    async def shell(self, line: str) -> str:
        """Run a shell command line and return its stderr, followed by its exit status."""
        environ = {**os.environ, "OOD_HOME": str(self.home)}
        environ["PYTHONPATH"] = os.pathsep.join(map(os.path.abspath, sys.path))
        words = f'ood() {{ "{sys.executable}" -m ood.cli.main "$@"; }}; {line}; echo $? >&2'
        _, err, _ = await getProcessOutputAndValue("/bin/sh", ("-c", words), environ)
        return err.decode()

    async def test_credentials_in_a_url_are_hidden_from_the_process_list(self) -> None:
        code = "from ood.cli.main import hide_credentials; hide_credentials(); "
        code += "print(open('/proc/self/cmdline').read())"
        words = ("-c", code, "https://t0ken@git.example/shop")
        out, err, _ = await getProcessOutputAndValue(sys.executable, words, os.environ)
        self.assertIn(b"https://***@git.example/shop", out, err)
        self.assertNotIn(b"t0ken", out)

    async def test_nowhere_to_write(self) -> None:
        """A closed or full stdout causes at most a one-line error, never a traceback."""
        self.assertEqual(await self.shell("ood status >&-"), "0\n")
        full = "ood: can't write the output: No space left on device\n1\n"
        for line in ("ood status", "ood help", "ood --json status"):
            self.assertEqual(await self.shell(f"{line} >/dev/full"), full)
        self.assertEqual(await self.shell("ood nothing 2>&-"), "2\n")

    async def test_a_directory_that_is_gone(self) -> None:
        """``init`` in a deleted working directory reports that the directory is gone."""
        gone = self.home / "gone"
        gone.mkdir()
        error = await self.shell(f"cd {gone} && rmdir {gone} && ood init new.example")
        self.assertIn("the current directory no longer exists", error)
        self.assertTrue(error.endswith("1\n"))

    async def test_typical_sequence_of_commands_works(self) -> None:
        for line, text in (
            ("start shop.example", "is online"),
            ("scale shop.example +1", "2 workers"),
            ("status", "4002"),
            ("config -a shop.example -s env.MODE x", "env.MODE  x"),
            ("log shop.example", "first\\x1b[2J line"),
            ("stop shop.example", "is stopped"),
        ):
            status, out, err = await self.ood(*line.split())
            self.assertEqual((status, err), (0, ""), line)
            self.assertIn(text, out)
            self.assertNotIn("\x1b", out)

    async def test_api_error_goes_to_stderr_with_exit_status_1(self) -> None:
        self.assertEqual(
            await self.ood("start", "nobody"),
            (1, "", "ood: there is no app nobody\n  - apps: shop.example\n"),
        )

    async def test_usage_error_has_exit_status_2(self) -> None:
        status, out, err = await self.ood("strat", "shop.example")
        self.assertEqual((status, out), (2, ""))
        self.assertIn("did you mean: ood start", err)

    async def test_error_without_a_service_says_how_to_start_one(self) -> None:
        """Without a service, the error names the home and the command to start one."""
        await self.service.stopService()
        status, _, err = await self.ood("status")
        self.assertEqual((status, err.count("\n")), (1, 2))
        self.assertIn(f"not running (state directory: {self.home}", err)
        self.assertIn(f"twistd -n ood --home {self.home}", err)

    async def test_settings_while_it_does_not_run(self) -> None:
        """Settings can be changed, with the usual validation, while the service isn't running."""
        change = ("config", "--set", "httpPort", "18490")
        status, out, _ = await self.ood(*change)
        self.assertNotIn("isn't running", out)
        await self.service.stopService()
        home = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, home)
        status, out, err = await self.ood(*change, home=home)
        self.assertEqual((status, err), (0, ""))
        self.assertEqual(
            out, "httpPort  18490\nood isn't running; this takes effect at its next start.\n"
        )
        kept = json.loads((home / "config.json").read_text())
        self.assertEqual(kept["settings"], {"httpPort": 18490})
        status, _, err = await self.ood("config", "--set", "httpPort", "x", home=home)
        self.assertEqual(status, 1)
        self.assertIn("httpPort", err)
        running = StateDirectory(home)
        running.open()
        self.addCleanup(running.close)
        status, _, err = await self.ood(*change, home=home)
        self.assertEqual(status, 1)
        self.assertIn("not running", err)
        # A service that systemd restarts in a crash loop holds the home's lock intermittently.
        reactor.callLater(1, running.close)
        status, _, err = await self.ood(*change, home=home)
        self.assertEqual((status, err), (0, ""))

    async def test_service_with_another_home_is_reported(self) -> None:
        """A service with another home is detected and reported."""
        other = Path(tempfile.mkdtemp())
        self.addCleanup(shutil.rmtree, other)
        load_or_create_token(other)
        shutil.copytree(self.home / "run", other / "run")
        status, _, err = await self.ood("status", home=other)
        self.assertEqual(status, 1)
        self.assertIn(f"doesn't belong to {other}", err)

    async def test_home_option_overrides_the_environment(self) -> None:
        """``--home`` overrides OOD_HOME, before or after the command name."""
        for line in (("--home", str(self.home), "status"), ("status", "--home", str(self.home))):
            status, _, err = await self.ood(*line, home=Path("/nowhere"))
            self.assertEqual((status, err), (0, ""))

    async def test_another_web_server_on_the_api_port_is_recognized(self) -> None:
        await self.service.stopService()
        sock = socket.create_server(("127.0.0.1", 0))
        self.port = sock.getsockname()[1]
        self.announce()
        sock.setblocking(False)
        port = reactor.adoptStreamPort(sock.fileno(), sock.family, Site(Resource()))
        sock.close()
        status, _, err = await self.ood("status")
        await port.stopListening()
        self.assertEqual((status, err.count("\n")), (1, 2))
        self.assertIn("is not ood", err)

    async def test_lines_are_printed_as_they_are_logged(self) -> None:
        """Lines are printed as they are logged, and the end of the service is reported."""
        command = self.spawn("log", "shop.example", "-f")
        await command.until(b"first")
        self.controller.log("shop.example", "second")
        await command.until(b"second")
        await self.service.stopService()
        self.assertEqual(await command.ended, 1)
        self.assertIn(b"the log has ended", command.err)

    async def test_ctrl_c_ends_a_command_silently_with_status_130(self) -> None:
        command = self.spawn("log", "-f")
        await command.until(b"first")
        command.transport.signalProcess(signal.SIGINT)
        self.assertEqual(await command.ended, 130)
        self.assertEqual(command.err, b"")

    async def test_late_ctrl_c_says_that_the_deployment_continues(self) -> None:
        """If Ctrl-C comes too late to cancel a deployment, the user is told that it continues."""
        for step, said in (("copying", False), (STARTING, True)):
            told = Step(step=step, elapsed_ms=0)
            ended: Deferred[AppStatus] = Deferred()
            self.controller.deploy = lambda _name, _order, tell, t=told, e=ended: (tell(t), e)[1]
            command = self.spawn("deploy", "shop.example", terminal=True)
            await command.until(step.encode())
            command.transport.signalProcess(signal.SIGINT)
            self.assertEqual(await command.ended, 130)
            self.assertEqual(b"will finish anyway" in command.out, said)

    async def test_command_exits_silently_when_its_stdout_is_closed(self) -> None:
        """The command exits silently when its stdout is closed, as in ``ood log -f | head``."""
        command = self.spawn("log", "-f")
        await command.until(b"first")
        command.transport.closeStdout()
        self.controller.log("shop.example", "to nobody")
        self.assertEqual(await command.ended, 1)
        self.assertEqual(command.err, b"")
