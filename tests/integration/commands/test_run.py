"""``ood run``, ``ood shell`` and ``ood env``, with the real command and service."""

from __future__ import annotations

import json
import os
import pwd
import signal
import stat
import subprocess
from pathlib import Path
from typing import Any

import psutil
from twisted.trial.unittest import SkipTest, SynchronousTestCase

from ood.common import landlock
from ood.common.paths import COMMANDS_SOCKET
from ood.deploy.core.releases import RELEASES_KEPT
from tests.support.ood import COMMAND_SECONDS, OOD, RunningOod, wait_until
from tests.support.terminal import Terminal

SERVER = "require('http').createServer((_, response) => response.end()).listen(process.env.PORT);"
SEED = """
const { HOME, DATABASE_URL, PRIVATE } = process.env;
const [uid, cwd, args] = [process.getuid(), process.cwd(), process.argv.slice(2)];
console.log(JSON.stringify({ uid, cwd, args, HOME, DATABASE_URL, PRIVATE }));
"""
WAITS = "echo $$; exec sleep 600"


class CommandCase(SynchronousTestCase):
    """A stopped site with a release, and with a user of its own if the tests run as root."""

    def setUp(self) -> None:
        self.service = RunningOod()
        self.addCleanup(self.service.close)
        self.service.start()
        self.name = f"run{os.getpid()}.test"
        self.source = source = self.service.directory / "source"
        source.mkdir()
        scripts = {"start": "node server.js", "seed": "node seed.js"}
        (source / "package.json").write_text(json.dumps({"scripts": scripts}))
        (source / "server.js").write_text(SERVER)
        (source / "seed.js").write_text(SEED)
        self.addCleanup(self.service.run, "delete", self.name, "--purge")
        self.service.ood("init", self.name, str(source), "--env", "DATABASE_URL=file:x")
        self.release = self.current_release()

    def current_release(self) -> Path:
        release = self.service.json("config", "-a", self.name, "-g", "release")
        return self.service.home / "apps" / self.name / "releases" / release

    def start(self, *arguments: str, **options: Any) -> subprocess.Popen[bytes]:
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        environment = {**self.service.environment, "PRIVATE": "the administrator's"}
        process = subprocess.Popen([*OOD, *arguments], env=environment, **pipes | options)
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        return process

    def finish(self, *arguments: str, given: bytes = b"") -> tuple[int, bytes, bytes]:
        process = self.start(*arguments)
        output, errors = process.communicate(given, COMMAND_SECONDS)
        return process.returncode, output, errors

    def waiting(self, script: str = WAITS) -> tuple[Any, psutil.Process]:
        """Start a command that prints a process id; return ``ood`` and that process."""
        client: Any = self.start("run", self.name, "--", "sh", "-c", script)
        return client, psutil.Process(int(client.stdout.readline()))

    def assert_ends(self, process: psutil.Process) -> None:
        def has_ended() -> bool:
            try:
                return process.status() == psutil.STATUS_ZOMBIE
            except psutil.NoSuchProcess:
                return True

        wait_until(has_ended, "the process ends")


class PipeTests(CommandCase):
    def test_script_runs_with_the_sites_user_release_and_variables_only(self) -> None:
        status, output, errors = self.finish(
            "run", self.name, "npm", "-s", "run", "seed", "--", "-h"
        )
        self.assertEqual(status, 0, errors)
        user = self.service.json("config", "-a", self.name, "-g", "user")
        expected = {
            "uid": pwd.getpwnam(user).pw_uid if os.geteuid() == 0 else os.geteuid(),
            "cwd": str(self.release),
            "args": ["-h"],
            "HOME": str(self.release.parent.with_name("data")),
            "DATABASE_URL": "file:x",
        }
        self.assertEqual(json.loads(output), expected)

    def test_command_is_confined_like_the_workers(self) -> None:
        if os.geteuid() != 0 or not landlock.version():
            raise SkipTest("confinement needs root and Landlock")
        outside = self.service.directory / "outside"
        outside.mkdir()
        outside.chmod(0o777)
        script = f"for file in {outside}/a seed.js $HOME/a $TMPDIR/a; do touch $file; echo $?; done"
        self.assertEqual(self.finish("shell", self.name, given=script.encode())[1], b"1\n1\n0\n0\n")
        script = 'case $(npm config get cache) in "$TMPDIR"/*) ;; *) exit 1;; esac'
        self.assertEqual(self.finish("shell", self.name, given=script.encode())[0], 0)

    def test_streams_and_status_are_the_commands(self) -> None:
        data = bytes(range(256)) * 8192
        script = "cat /dev/stdin; echo failed >/dev/stderr; exit 42"
        done = self.finish("exec", self.name, "--", "sh", "-c", script, given=data)
        self.assertEqual(done, (42, data, b"failed\n"))
        self.assertEqual(self.finish("shell", self.name, given=b"kill -9 $$")[0], 137)
        self.assertEqual(self.finish("run", self.name, "--", "./missing")[0], 127)
        endless: Any = self.start("run", self.name, "--", "yes")
        endless.stdout.readline()
        endless.stdout.close()
        self.assertNotEqual(endless.wait(COMMAND_SECONDS), 0)

    def test_no_process_outlasts_the_command_or_its_client(self) -> None:
        client, child = self.waiting("setsid sleep 600 & echo $!; read line")
        client.stdin.close()
        self.assert_ends(child)
        client, process = self.waiting()
        client.kill()
        self.assert_ends(process)
        client, _ = self.waiting("trap 'exit 7' INT; echo $$; while :; do sleep 0.1; done")
        client.send_signal(signal.SIGINT)
        self.assertEqual(client.wait(COMMAND_SECONDS), 7)

    def test_commands_are_refused_where_they_cannot_run(self) -> None:
        pages = self.service.directory / "pages"
        pages.mkdir()
        (pages / "index.html").write_text("Hello")
        self.service.ood("init", "pages", "--static", str(pages))
        for arguments, status, text in (
            (("run", "missing", "true"), 1, "there is no app"),
            (("shell", "pages"), 1, "it has no Node.js"),
            (("run", self.name), 2, "the command is missing"),
            (("shell", self.name, "--host", "other"), 1, "ssh -t other 'ood shell"),
        ):
            done = self.service.run(*arguments)
            self.assertEqual(done.returncode, status, done.stderr)
            self.assertIn(text, done.stderr)
        directory = (self.service.home / COMMANDS_SOCKET).parent.stat()
        self.assertEqual((directory.st_uid, stat.S_IMODE(directory.st_mode)), (os.geteuid(), 0o700))


class LifetimeTests(CommandCase):
    def test_release_is_kept_until_its_command_has_ended(self) -> None:
        client, _ = self.waiting("cd /; echo $$; read line")
        for _ in range(RELEASES_KEPT):
            self.service.ood("deploy", self.name)
        self.assertTrue((self.release / "seed.js").exists())
        client.communicate(b"\n", COMMAND_SECONDS)
        self.assertEqual(client.returncode, 0)
        self.service.ood("deploy", self.name)
        self.assertFalse(self.release.exists())

    def test_late_file_of_a_command_in_another_directory_reaches_the_site(self) -> None:
        client, _ = self.waiting('top=$PWD; cd /; echo $$; read line; touch "$top/late.txt"')
        self.service.ood("deploy", self.name)
        client.communicate(b"\n", COMMAND_SECONDS)
        wait_until((self.current_release() / "late.txt").exists, "the file arrives")

    def test_command_is_told_when_ood_stops(self) -> None:
        client, process = self.waiting()
        self.service.stop()
        self.service.start()
        self.assertFalse(process.is_running())
        self.assertIn(b"ood is shutting down", client.communicate(b"", COMMAND_SECONDS)[1])

    def test_command_ends_before_its_data_is_replaced_or_deleted(self) -> None:
        self.service.ood("deploy", self.name)
        for arguments, reason in (
            (("rollback", self.name, "--data", "--yes"), "is being replaced"),
            (("delete", self.name, "--purge"), "was deleted"),
        ):
            client, process = self.waiting()
            self.service.ood(*arguments)
            self.assertFalse(process.is_running())
            self.assertIn(reason, client.communicate(b"", COMMAND_SECONDS)[1].decode())
            self.assertEqual(client.returncode, 1)


class TerminalTests(CommandCase):
    def test_shell_has_a_terminal_with_its_size_and_job_control(self) -> None:
        with Terminal("shell", self.name, environment=self.service.environment) as terminal:
            terminal.until(rf"{self.name}\$ ")
            terminal.resize(90, 20)
            terminal.press("until [ \"$(stty size)\" = '20 90' ]; do sleep 0.1; done\n")
            terminal.press("sh -c 'echo $DATABASE_URL; exec sleep 600'\n")
            terminal.until("file:x")
            terminal.forget()
            terminal.press("\x03")
            terminal.until(rf"{self.name}\$ ")
            terminal.press("exit 5\n")
            self.assertEqual(terminal.ended(), 5)
            self.assertTrue(terminal.restored())

    def test_command_has_no_way_to_the_administrators_terminal(self) -> None:
        """It has another terminal, and its questions to the real one are dropped."""
        script = r"tty; printf '\033[31mred\033[21t\033]52;c;?\007\033[6nend'"
        arguments = ("run", self.name, "--", "sh", "-c", script)
        with Terminal(*arguments, environment=self.service.environment) as terminal:
            self.assertEqual(terminal.ended(), 0)
            device, text = terminal.seen.split()
            self.assertRegex(device, "^/dev/pts/")
            self.assertNotEqual(device, terminal.device)
            self.assertEqual(text, "\x1b[31mredend")


class VariableTests(CommandCase):
    def test_variables_are_listed_set_and_removed(self) -> None:
        shown = self.service.ood("env", self.name, "A=b=c d", "EMPTY=", "--unset", "DATABASE_URL")
        self.assertNotIn("b=c", shown)
        self.assertEqual(self.service.ood("env", self.name), "A='b=c d'\nEMPTY=''\n")
        self.assertEqual(self.service.ood("env", self.name, "A"), "b=c d\n")
        for words, status in ((("B",), 1), (("--unset", "B"), 1), (("B", "1"), 2), (("B C=1",), 1)):
            self.assertEqual(self.service.run("env", self.name, *words).returncode, status, words)
