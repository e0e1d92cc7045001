"""``ood ssh-key``, with the real sshd and its clients."""

from __future__ import annotations

import json
import os
import pwd
import re
import shlex
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path
from select import select
from typing import Any
from urllib.request import Request, urlopen

from twisted.trial.unittest import SkipTest

from tests.support import once, sshd
from tests.support.developers import SECRET, SERVER, DeveloperCase
from tests.support.ood import COMMAND_SECONDS, wait_until

AS_ON_DEBIAN = ("AuthorizedKeysFile=.ssh/authorized_keys", "StrictModes=yes", "AcceptEnv=LC_*")


class SshCase(DeveloperCase):
    def setUp(self) -> None:
        if sshd.is_missing():
            raise SkipTest("OpenSSH is not installed")
        stack = ExitStack()
        self.addCleanup(stack.close)
        stack.enter_context(once.alone(once.directory("ssh-account")))
        stack.callback(self.remove_account)
        self.user = ""
        super().setUp()
        self.sshd = sshd.SshServer(*AS_ON_DEBIAN)
        self.addCleanup(self.sshd.stop)
        self.add_key(self.app)

    def remove_account(self) -> None:
        if self.user:
            subprocess.run(["userdel", "--force", self.user], check=True, capture_output=True)

    def add_key(self, *apps: str) -> None:
        options = (word for app in apps for word in ("--app", app))
        key = str(self.sshd.directory / "user.pub")
        added = self.service.run("--json", "ssh-key", "add", "ann", key, *options)
        users = (user for user in pwd.getpwall() if user.pw_dir == f"{self.service.home}/ssh")
        self.user = next(users).pw_name
        if "can't reach" in added.stdout:
            raise SkipTest("other users can't reach this checkout")
        self.assertEqual(json.loads(added.stdout)["user"], self.user)

    def words(self, program: str, *arguments: str) -> list[str]:
        return [program, "-F", f"{self.sshd.directory}/config", f"-oUser={self.user}", *arguments]

    def client(self, program: str, *arguments: str, given: str = "") -> tuple[int, str]:
        done = subprocess.run(
            self.words(program, *arguments),
            input=given,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        return done.returncode, done.stdout

    def ssh(self, command: str, *options: str, given: str = "") -> tuple[int, str]:
        return self.client("ssh", "-q", *options, "other", command, given=given)

    def open_session(self, *arguments: str) -> Any:
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT}
        process = subprocess.Popen(self.words(*arguments), bufsize=0, **pipes)
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        return process

    def open_shell(self) -> Any:
        shell = self.open_session("ssh", "-qtt", "other")
        self.type(shell, "echo $((6 * 7))", b"42")
        return shell

    def type(self, session: Any, line: str, expected: bytes) -> None:
        session.stdin.write(f"{line}\n".encode())
        seen = []
        while expected not in (answer := session.stdout.readline()):
            seen.append(answer)
            self.assertTrue(answer, seen)

    def api(self, path: str, method: str = "GET") -> Any:
        token = (self.service.home / "api-token").read_text().strip()
        url = f"http://127.0.0.1:{self.service.api_port}/api/v1{path}"
        with urlopen(
            Request(url, None, {"Authorization": f"Bearer {token}"}, method=method)
        ) as got:
            return json.loads(got.read() or "null")


class SshTests(SshCase):
    def test_files_from_sftp_scp_and_rsync_survive_an_update(self) -> None:
        local = Path(self.service.directory, "a theme.js")
        local.write_text("dark")
        batch = f'mkdir themes/dark\nput "{local}" themes/dark/sftp.js\n'
        self.assertEqual(self.client("sftp", "-b-", "other", given=batch)[0], 0)
        self.assertEqual(self.client("scp", "-q", str(local), "other:themes/dark/scp.js"), (0, ""))
        names = {"sftp.js", "scp.js"}
        if shutil.which("rsync"):
            rsync = ["rsync", "-a", "-e", " ".join(self.words("ssh")), local, "other:themes/dark/"]
            subprocess.run(rsync, check=True)
            names.add(local.name)
        shell = self.open_shell()
        self.update()
        self.type(shell, "echo $((7 * 7))", b"49")
        status, output = self.ssh("cd themes/dark; grep -lx dark *; exit 5")
        self.assertEqual((status, {*output.splitlines()}), (5, names))
        logins = [one for one in self.api("/actions")["actions"] if one["kind"] == "ssh_login"]
        self.assertEqual(
            {json.dumps(one["by"]) for one in logins}, {'{"via": "ssh", "name": "ann"}'}
        )
        self.assertEqual(logins[0]["detail"], "from 127.0.0.1; exit status 5")

    def test_key_gets_its_apps_and_nothing_else(self) -> None:
        key = str(self.sshd.directory / "user.pub")
        printed = self.service.run("ssh-key", "add", "ann", key, "--app", self.app).stdout
        self.assertRegex(printed, rf"(?m)^  sftp .*{self.user}@{self.app}$")
        self.assertEqual(self.ssh("id -un"), (0, self.as_app("id -un")))
        home = self.service.home
        for command in ("echo >>server.js", f"cat {self.secret}", f"cat {home}/ssh-keys.json"):
            self.assertIn("Permission denied", self.ssh(command)[1])
        self.assertEqual(self.ssh(f"ood status {self.other}")[0], 1)
        as_other = f"-oSetEnv=LC_OOD_APP={self.other}"
        self.assertEqual(self.ssh("cat ~/secret", as_other)[0], 1)
        forwarded = self.client("ssh", "-W", f"127.0.0.1:{self.service.api_port}", "other")
        self.assertIn("administratively prohibited", forwarded[1])
        self.add_key(self.app, self.other)
        self.assertIn("-o SetEnv=LC_OOD_APP=", self.ssh("true")[1])
        self.assertEqual(self.ssh("cat ~/secret", as_other), (0, f"{SECRET}\n"))
        self.service.ood("config", "-a", self.other, "-s", "confine", "false")
        self.assertIn("not sandboxed", self.ssh("true", as_other)[1])

    def test_removing_a_key_ends_its_sessions(self) -> None:
        shell = self.open_shell()
        self.service.ood("ssh-key", "remove", "ann")
        self.assertEqual(shell.wait(COMMAND_SECONDS), 1)
        self.assertIn(b"no longer has access", shell.stdout.read())
        wait_until(lambda: self.ssh("true")[0] == 255, "sshd refuses the key")

    def test_only_a_busy_session_holds_up_an_upgrade(self) -> None:
        shell, sftp = self.open_shell(), self.open_session("sftp", "-b-", "other")
        self.type(sftp, "pwd", b"Remote working directory")
        self.type(shell, "sh -c 'echo $((8 * 8)); read line'", b"64")
        with self.assertRaises(OSError) as refused:
            self.api("/renew", "POST")
        self.assertIn(b"a command is running", refused.exception.read())
        self.type(shell, "\necho $((9 * 9))", b"81")
        self.api("/renew", "POST")
        self.assertEqual(shell.wait(COMMAND_SECONDS), 1)
        self.assertIn(b"ood is being upgraded", shell.stdout.read())
        wait_until(lambda: self.ssh("true")[0] == 0, "the new service accepts the key")


class OodCommandTests(SshCase):
    def start(self, *apps: str, code: str = "console.log('started');") -> None:
        (self.source / "server.js").write_text(code + SERVER)
        for app in apps:
            self.service.ood("deploy", app, str(self.source))
        self.service.ood("start", *apps)

    def pids(self, app: str) -> list[int]:
        return [worker["pid"] for worker in self.api(f"/apps/{app}")["workers"]]

    def wait_for_lines(self, *sessions: Any) -> None:
        for session in sessions:
            self.assertTrue(select([session.stdout], [], [], COMMAND_SECONDS)[0])
            self.assertRegex(session.stdout.readline(), rb"\d\d:\d\d:\d\d")

    def test_key_restarts_and_watches_only_its_app(self) -> None:
        self.start(self.app, self.other)
        before, others = self.pids(self.app), self.pids(self.other)
        status, output = self.ssh("ood restart", "-tt")
        self.assertEqual(status, 0, output)
        self.assertIn(self.app, output)
        self.assertNotEqual(self.pids(self.app), before)
        restart = next(one for one in self.api("/actions")["actions"] if "Restart" in one["text"])
        self.assertEqual(restart["by"], {"via": "ssh", "name": "ann"})
        status, output = self.ssh("ood status --json")
        self.assertEqual((status, json.loads(output)["name"]), (0, self.app))
        self.assertNotIn(self.other, output)
        searched = ("log", self.app, "--since", "1h", "--grep", "worker|start")
        self.assertIn("started", self.ssh("ood log")[1])
        self.assertEqual(self.ssh(f"ood {shlex.join(searched)}"), (0, self.service.ood(*searched)))
        for command in ("restart", "log", "status"):
            status, output = self.ssh(f"sudo ood {command} {self.other}")
            self.assertEqual(status, 1)
            self.assertIn(f"there is no app {self.other}", output)
        self.assertEqual(self.ssh("ood restart all")[0], 0)
        self.assertEqual(self.pids(self.other), others)
        self.assertIn("administrator can use --no-verify", self.ssh("ood restart --no-verify")[1])
        self.assertIn("can use ood restart, ood log", self.ssh("ood stop")[1])
        self.service.ood("stop", self.app)
        self.assertIn("can't start it", self.ssh("ood restart")[1])
        self.assertEqual(self.pids(self.app), [])

    def test_failed_restart_says_what_needs_the_administrator(self) -> None:
        code = "if (require('fs').existsSync('themes/broken')) throw Error('bad');"
        self.start(self.app, code=code)
        self.ssh("touch themes/broken")
        status, output = self.ssh("ood restart")
        self.assertEqual(status, self.service.run("restart", self.app).returncode)
        self.assertIn("Error: bad", output)
        advised = {*re.findall(r"[:;] (ood [a-z]+) ", output)} - {"ood log", "ood restart"}
        self.assertLessEqual(advised, {*re.findall(r"ood [a-z]+", output.splitlines()[-1])})

    def test_followed_log_ends_with_the_keys_access(self) -> None:
        self.start(self.app, self.other)
        self.add_key(self.app, self.other)
        follow = ("ssh", "-q", "other")
        both = [self.open_session(*follow, f"ood log -f {app}") for app in (self.app, self.other)]
        self.wait_for_lines(*both)
        self.add_key(self.app)
        self.assertEqual([session.wait(COMMAND_SECONDS) for session in both], [1, 1])
        interrupted = self.open_session("ssh", "-qtt", "other", "ood log -f")
        removed = self.open_session(*follow, "ood log -f")
        self.wait_for_lines(interrupted, removed)
        interrupted.stdin.write(b"\x03")
        self.assertEqual(interrupted.wait(COMMAND_SECONDS), 130)
        self.service.ood("ssh-key", "remove", "ann")
        self.assertEqual(removed.wait(COMMAND_SECONDS), 1)
        self.assertIn(b"no longer has access", removed.stdout.read())

    def test_shell_says_what_to_type_instead(self) -> None:
        self.service.ood("start", self.app)
        self.type(self.open_shell(), "sudo ood restart", f"@{self.app} ood restart".encode())
        self.assertIn("can use ood restart, ood log", self.ssh("cd themes && ood deploy")[1])
        status, output = self.ssh("true; ood log --grep 'a b'")
        *options, target, command = shlex.split(output.splitlines()[-1])[1:]
        self.assertEqual((status, target), (1, f"{self.user}@{self.app}"))
        self.assertEqual(shlex.split(command), ["ood", "log", "--grep", "a b"])
        self.assertEqual(self.ssh(command, *options), (0, ""))

    def test_doctor_repeats_what_adding_a_key_has_found(self) -> None:
        def found() -> list[str]:
            findings = json.loads(self.service.run("doctor", "--json").stdout)["findings"]
            return [one["text"].partition(": ")[2] for one in findings if one["check"] == "ssh"]

        key = str(self.sshd.directory / "user.pub")
        added = self.service.run("--json", "ssh-key", "add", "ann", key, "--app", self.app)
        if not (obstacles := json.loads(added.stdout)["obstacles"]):
            self.skipTest("this machine's own sshd is running")
        self.assertEqual(found(), obstacles)
        self.service.ood("ssh-key", "remove", "ann")
        self.assertEqual(found(), [])


class DatabaseTests(SshCase):
    def test_key_uses_and_dumps_the_apps_database(self) -> None:
        if not any(shutil.which(name) for name in ("redis-server", "valkey-server")):
            self.skipTest("Redis is not installed")
        self.assertIn("manages no database", self.ssh("ood database shell")[1])
        self.service.ood("database", "add", self.app, "redis")
        self.assertEqual(self.ssh("ood database shell", given="SET seeded yes\n"), (0, "OK\n"))
        dump = subprocess.check_output(self.words("ssh", "other", "ood database dump"))
        self.assertTrue(dump.startswith((b"REDIS", b"VALKEY")) and b"seeded" in dump, dump)
        self.assertEqual(self.ssh("ood database dump", "-tt")[0], 1)
        self.assertEqual(os.listdir(self.service.home / "run/uploads"), [])
