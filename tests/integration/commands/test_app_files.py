"""The API's routes for an app's files and commands, as a developer with a token uses them."""

from __future__ import annotations

import hashlib
import json
import os
import re
import shutil
import signal
import subprocess
from base64 import b64decode
from http.client import HTTPConnection, IncompleteRead
from typing import Any
from unittest import skipIf
from urllib.parse import urlencode

import psutil

from ood.api.commands.files import PAGE_ENTRIES
from ood.api.operations import OPERATIONS
from tests.support.developers import SECRET, DeveloperCase, write_source
from tests.support.ood import COMMAND_SECONDS, OOD, wait_until
from tests.support.sshd import SshServer, is_missing

ODD_NAMES = ("-rf", "a b", "line\nbreak\n", "{port}", "$(id)", "*", "é<b>")


class TokenCase(DeveloperCase):
    def setUp(self) -> None:
        super().setUp()
        self.token = self.add_token("dev", self.app, "--shell")

    def add_token(self, name: str, app: str, *options: str) -> str:
        return self.service.ood("token", "add", name, "--app", app, *options).strip()

    def connect(self) -> HTTPConnection:
        connection = HTTPConnection("127.0.0.1", self.service.api_port, COMMAND_SECONDS)
        self.addCleanup(connection.close)
        return connection

    def attempt(self, method: str, path: str, body: Any = None, token: str = "") -> tuple[int, Any]:
        headers = {"Authorization": f"Bearer {token or self.token}"}
        if isinstance(body, dict):
            body, headers["Content-Type"] = json.dumps(body), "application/json"
        connection = self.connect()
        connection.request(method, f"/api/v1/apps/{self.app}/{path}", body, headers)
        response = connection.getresponse()
        return response.status, json.loads((response.read().splitlines() or [b"null"])[-1])

    def ask(self, method: str, path: str, body: Any = None) -> Any:
        status, answer = self.attempt(method, path, body)
        self.assertLess(status, 300, answer)
        return answer

    def refusal(self, method: str, path: str, body: Any = None) -> str:
        error = self.attempt(method, path, body)[1]["error"]
        return f"{error['code']}: {error['message']}"

    def listed(self, path: str = "", **query: object) -> dict[str, Any]:
        files = self.ask("GET", f"files?{urlencode({'path': path, **query})}")["files"]
        return {entry["name"]: entry for entry in files}

    def text(self, path: str) -> Any:
        return self.ask("GET", f"files/text?{urlencode({'path': path})}")

    def outcome(self, command: str) -> Any:
        while not (result := self.ask("POST", f"commands/{command}/output")["result"]):
            pass
        return result

    def upload(self, path: str, content: bytes, **options: object) -> Any:
        order = {"path": path, "size": len(content), **options}
        command = self.ask("POST", "files/upload", order)["id"]
        while content:
            sent = self.ask("POST", f"commands/{command}/input", content[: 1 << 20])
            content = content[sent["accepted"] :]
        self.ask("POST", f"commands/{command}/input?end=true", b"")
        return self.outcome(command)

    def download(self, path: str) -> Any:
        connection = self.connect()
        connection.request("GET", self.ask("POST", "files/download", {"path": path})["path"])
        return connection.getresponse()


class FileTests(TokenCase):
    def test_uploads_and_edits_survive_an_update_as_the_list_says(self) -> None:
        content = os.urandom(3 << 20)
        for path in ("themes/dark.js", "photo.png", "plugin.js", "~/notes.txt"):
            self.assertEqual(self.upload(path, content)["status"], 0)
        edited = {**self.text("settings.json"), "content": f"\ufeffa {self.other} b\r\n"}
        self.ask("PUT", "files/text", {"path": "settings.json", **edited})
        said = {name: entry["persistence"] for name, entry in self.listed().items()}
        self.assertEqual(
            [
                said[name]
                for name in ("themes", "photo.png", "settings.json", "plugin.js", "server.js")
            ],
            ["persistent", "persistent", "persistent", "temporary", "release"],
        )
        deploy = ("deploy", self.app, str(write_source(self.source, 2)))
        refused = self.service.run(*deploy).stderr
        self.assertIn("plugin.js", self.listed())
        self.service.ood(*deploy, *re.search(r"--accept-loss \S+", refused)[0].split())
        self.assertEqual(said.keys() - self.listed().keys(), {"plugin.js"})
        self.assertEqual(self.text("settings.json")["content"], edited["content"])
        for path in ("themes/dark.js", "photo.png", "~/notes.txt"):
            response = self.download(path)
            self.assertTrue(response.read() == content, path)
            self.assertIn("attachment", response.headers["Content-Disposition"])
            self.assertEqual(response.headers["Content-Type"], "application/octet-stream")

    def test_nothing_is_overwritten_unasked_or_left_half_written(self) -> None:
        opened = {"path": "settings.json", **self.text("settings.json"), "content": "mine"}
        self.as_app("echo theirs >settings.json; echo b >b.txt")
        self.assertIn("changed: ", self.refusal("PUT", "files/text", opened))
        self.assertIn(
            "exists: ", self.refusal("POST", "files/upload", {"path": "b.txt", "size": 1})
        )
        renaming = {"path": "b.txt", "name": "settings.json"}
        self.assertIn("exists: ", self.refusal("POST", "files/rename", renaming))
        self.assertEqual(self.upload("settings.json", b"short", size=6, replace=True)["status"], 1)
        order = {"path": "settings.json", "size": 6, "replace": True}
        command = self.ask("POST", "files/upload", order)["id"]
        self.ask("POST", f"commands/{command}/input", b"can")
        self.ask("DELETE", f"commands/{command}")
        self.assertIn("stopped", self.outcome(command)["error"])
        self.assertEqual(self.text("settings.json")["content"], "theirs\n")
        self.assertEqual(self.listed(search=".ood-"), {})
        self.as_app("head -c 64M /dev/zero >~/large")
        response = self.download("~/large")
        self.as_app("truncate -s 32M ~/large")
        self.assertRaises((IncompleteRead, ConnectionResetError), response.read)

    def test_any_name_is_a_name_and_large_directories_have_pages(self) -> None:
        for name in (*ODD_NAMES, "~"):
            self.upload(f"./{name}", name.encode())
            self.assertEqual(self.text(f"./{name}")["content"], name)
            self.assertIn(name, self.listed(search=name))
            self.ask("POST", "files/rename", {"path": f"./{name}", "name": f"{name}2"})
            self.ask("POST", "files/delete", {"path": f"{name}2"})
        self.assertEqual(self.listed(search="*"), {})
        self.ask("POST", "files/directory", {"path": "~/many"})
        self.as_app(f"cd ~/many; mkdir z; seq -w {PAGE_ENTRIES + 1} | xargs touch")
        self.assertEqual([*self.listed("~/many")][:2], ["z", "001"])
        self.assertEqual([*self.listed("~/many", offset=PAGE_ENTRIES)], ["500", "501"])

    def test_code_and_other_apps_are_out_of_reach_also_through_symlinks(self) -> None:
        self.secret.parent.chmod(0o777)  # only the sandbox protects it
        self.secret.chmod(0o666)
        self.as_app(f"ln -s {self.secret} file; ln -s {self.secret.parent} directory")
        self.as_app(f"ln -s {self.service.home}/api-token token")
        for path in ("file", "directory/secret", "token", "../x", str(self.secret)):
            self.assertTrue(self.refusal("GET", f"files/text?path={path}"))
            self.assertTrue(self.refusal("POST", "files/download", {"path": path}))
        self.assertTrue(self.refusal("GET", "files?path=directory"))
        for path in ("file", "directory/secret", "server.js"):
            order = {"path": path, "size": 1, "replace": True}
            self.assertTrue(self.refusal("POST", "files/upload", order))
        for path in ("directory/secret", "server.js", "~", "~/", ".", ""):
            self.assertTrue(self.refusal("POST", "files/delete", {"path": path}))
            self.assertTrue(self.refusal("POST", "files/rename", {"path": path, "name": "x"}))
        self.assertEqual(self.secret.read_text(), f"{SECRET}\n")

    def test_only_a_developer_of_the_app_with_the_right_gets_any_of_it(self) -> None:
        earlier = self.add_token("earlier", self.app)
        viewer = self.add_token("viewer", self.app, "--read-only")
        neighbour = self.add_token("neighbour", self.other, "--shell")
        routes = [one for one in OPERATIONS if "/files" in one.path or "/commands" in one.path]
        self.assertGreater(len(routes), 10)
        for route in routes:
            path = route.path.partition("{app}/")[2].replace("{command}", "1")
            tokens = (earlier, viewer, neighbour)
            statuses = [self.attempt(route.method, path, {}, token)[0] for token in tokens]
            self.assertEqual(statuses, [403, 403, 404], route.route)
        self.assertEqual(self.service.run("token", "change", "viewer", "--shell").returncode, 1)
        self.service.ood("token", "change", "earlier", "--shell")
        self.assertEqual(self.attempt("GET", "files", token=earlier)[0], 200)
        self.service.ood("config", "-a", self.app, "-s", "confine", "false")
        self.assertIn("not sandboxed", self.refusal("GET", "files"))

    def test_file_returns_from_a_backup(self) -> None:
        if shutil.which("restic") is None:
            self.skipTest("restic is not installed")
        self.upload("themes/dark.css", b"dark")
        self.service.ood("backup", "now")
        self.ask("POST", "files/delete", {"path": "themes/dark.css"})
        self.as_app(f"ln -s {self.secret} link")
        (backup,) = self.ask("GET", "files/backups")["backups"]
        self.assertTrue(self.refusal("POST", "files/restore", {"path": "link"}))
        order = {"path": "themes/dark.css", "at": backup["name"]}
        self.assertEqual(self.ask("POST", "files/restore", order)["result"]["sites"], [self.app])
        self.assertEqual(self.text("themes/dark.css")["content"], "dark")

    def test_list_marks_links_without_a_target_and_files_that_the_app_does_not_see(self) -> None:
        self.service.ood("config", "-a", self.app, "-s", "shared", "themes/,public/photo.png")
        self.as_app("mkdir -p ~/public; cd ~/public; touch stray.png; ln -s nowhere gone.png")
        said = {name: entry["persistence"] for name, entry in self.listed("~/public").items()}
        self.assertEqual((said["stray.png"], said["gone.png"]), ("separate", "missing"))
        said = {name: entry["persistence"] for name, entry in self.listed("~").items()}
        self.assertEqual((said["public"], said["themes"]), ("mixed", "persistent"))


class CommandTests(TokenCase):
    def start(self, script: str) -> Any:
        url = f"http://127.0.0.1:{self.service.api_port}"
        environment = {**os.environ, "OOD_API_URL": url, "OOD_API_TOKEN": self.token}
        pipes = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.PIPE)
        words = [*OOD, "run", self.app, "--", "sh", "-c", script]
        process = subprocess.Popen(words, env=environment, **pipes)
        self.addCleanup(process.__exit__, None, None, None)
        self.addCleanup(process.kill)
        return process

    def test_ood_run_with_a_token_passes_all_streams_and_the_status(self) -> None:
        content = os.urandom(5 << 20)
        process = self.start(f"cat; cat {self.secret}; exit 7")
        output, errors = process.communicate(content, COMMAND_SECONDS)
        self.assertEqual(hashlib.sha256(output).digest(), hashlib.sha256(content).digest())
        self.assertIn(b"Permission denied", errors)
        self.assertEqual(process.returncode, 7)
        interrupted = self.start("trap 'exit 9' INT; echo; while sleep 1; do :; done")
        interrupted.stdout.readline()
        interrupted.send_signal(signal.SIGINT)
        self.assertEqual(interrupted.wait(COMMAND_SECONDS), 9)

    @skipIf(is_missing(), "sshd or ssh is not installed (openssh-server)")
    def test_ood_run_reaches_another_host_over_ssh(self) -> None:
        server = SshServer()
        self.addCleanup(server.stop)
        there = ("--host", "other", "--home", str(self.service.home))
        done = subprocess.run(
            [*OOD, *there, "run", self.app, "--", "sh", "-c", "cat; id -un; exit 7"],
            env={**os.environ, "PATH": f"{server.directory}:{os.environ['PATH']}"},
            input="sent\n",
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
            check=False,
        )
        user = self.service.ood("run", self.app, "--", "id", "-un")
        self.assertEqual((done.returncode, done.stdout), (7, f"sent\n{user}"), done.stderr)
        self.assertIn("Accepted publickey", (server.directory / "log").read_text())

    def test_command_ends_when_it_is_stopped_or_its_token_is_revoked(self) -> None:
        order = {"arguments": ["sh", "-c", "sleep 600 & echo $!; wait"]}
        command = self.ask("POST", "commands", order)["id"]
        while not (output := self.ask("POST", f"commands/{command}/output")["stdout"]):
            pass
        child = psutil.Process(int(b64decode(output)))
        self.ask("DELETE", f"commands/{command}")
        self.assertIn("stopped", self.outcome(command)["error"])
        self.assertFalse(child.is_running() and child.status() != psutil.STATUS_ZOMBIE)
        client = self.start("echo $$; exec sleep 600")
        child = psutil.Process(int(client.stdout.readline()))
        self.service.ood("token", "revoke", "dev")
        self.assertEqual(client.wait(COMMAND_SECONDS), 1)
        wait_until(lambda: not child.is_running(), "its lease runs out", COMMAND_SECONDS)
