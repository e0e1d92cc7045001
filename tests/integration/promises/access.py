"""Designers' SSH keys and uploads, and apps' mail logins.

After each step, whatever it did, a key reaches at most its own site, a removed key nothing, and
no app has another's mail login.
"""

from __future__ import annotations

import json
import subprocess
from collections.abc import Callable, Iterator, Mapping
from contextlib import closing, suppress
from http.client import HTTPException
from pathlib import Path
from typing import Any

from tests.integration.promises.actions import Action, Actions
from tests.integration.promises.model import BrokenPromiseError
from tests.integration.promises.plan import BESIDE
from tests.integration.promises.server import Server
from tests.integration.promises.sites import MAIL_PASSWORD, Site
from tests.integration.promises.terminal import COMMAND_SECONDS
from tests.support.http import Client
from tests.support.mailserver import MailServer


def mail_leaks(server: Server, sites: Mapping[str, Site]) -> Iterator[str]:
    for site in sites.values():
        for app in () if site.shape.static else site.shape.apps:
            answer = server.ask(site.machine, app, "credentials").body.decode()
            if MAIL_PASSWORD in answer.replace(f'"{MAIL_PASSWORD}{app}"', ""):
                yield f"{app} has another app's mail login: {answer}"


class AccessActions(Actions):
    """The actions of one move, with those of designers and on mail."""

    def _upload(self, send: Callable[[str, bytes], bool]) -> Action:
        """Upload once, or for as long as the step's other move takes, which then judges them."""
        self._require(self._site.upload(send), "an upload")
        if self._terminal.trouble != BESIDE:
            yield from self._keep()
            return
        while self._world.is_busy():
            self._site.upload(send)
        yield

    def _require(self, is_done: bool, what: str) -> None:
        if not is_done and not self._terminal.trouble:
            raise BrokenPromiseError(f"{what} failed for no reason")

    def _add_key(self) -> None:
        keys = self._world.keys
        keys.prepare_server()
        keys.added.add(self._name)
        keys.removed.discard(self._name)
        public = f"{keys.file(self._name)}.pub"
        self._terminal.require(self._run("ssh-key", "add", self._name, public, "--app", self._name))

    def _upload_over_ssh(self, path: str, content: bytes) -> bool:
        line = f"mkdir -p {Path(path).parent} && cat >{path}.part && mv {path}.part {path}"
        return not self._world.keys.run(self._name, line, content).returncode

    def upload_over_ssh(self) -> Action:
        self._add_key()
        yield from self._upload(self._upload_over_ssh)

    def restart_over_ssh(self) -> Action:
        self._add_key()
        self._site.upload(self._upload_over_ssh)
        done = self._world.keys.run(self._name, "ood restart")
        self._require(not done.returncode, f"ood restart over SSH ({done.stderr!r})")
        yield from self._keep()

    def remove_key(self) -> Action:
        """Remove a key during a session."""
        keys = self._world.keys
        self._add_key()
        words = keys.command(self._name, "echo open; exec sleep infinity")
        with subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE) as session:
            try:
                assert session.stdout is not None
                self._require(bool(session.stdout.readline()), "a login")
                outcome = self._run("ssh-key", "remove", self._name)
                if outcome.ok:
                    keys.removed.add(self._name)
                    session.communicate(timeout=COMMAND_SECONDS)
            except subprocess.TimeoutExpired:
                raise BrokenPromiseError("a removed key keeps its session") from None
            finally:
                session.kill()
        yield from self._keep(outcome)

    def _post(self, path: str, body: bytes) -> Any:
        machine = self._site.machine
        token = (machine.home / "api-token").read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        with machine.network(), Client(machine.api_port, "127.0.0.1") as client:
            url = f"/api/v1/apps/{self._name}/{path}"
            return client.ask(url, method="POST", headers=headers, body=body).json()

    def _upload_in_browser(self, path: str, content: bytes) -> bool:
        with suppress(OSError, HTTPException, KeyError):  # the last: it has got an error
            order = json.dumps({"path": path, "size": len(content)}).encode()
            command = f"commands/{self._post('files/upload', order)['id']}"
            self._post(f"{command}/input?end=true", content)
            while (result := self._post(f"{command}/output", b"")["result"]) is None:
                pass  # each request waits for output
            return not (result["status"] or result["error"])
        return False

    def upload_in_browser(self) -> Action:
        """Upload files with the requests of the Files tab."""
        yield from self._upload(self._upload_in_browser)

    def give_mail(self) -> Action:
        machine, login = self._site.machine, (self._name, MAIL_PASSWORD + self._name)
        (file := self._world.server.elsewhere / f"{self._name}.password").write_text(login[1])
        with machine.network():
            provider = MailServer(login=login)
        with closing(provider):
            server = ("--smtp", f"127.0.0.1:{provider.port}", "--tls", "none")
            account = ("--user", login[0], "--password-file", str(file), "--from", "a@example.org")
            outcome = self._run("mail", "enable", self._name, *server, *account)
        if not self._terminal.trouble:
            answer = self._world.server.ask(machine, self._name, "credentials")
            self._require(login[1].encode() in answer.body, f"{outcome.command} ({outcome.text})")
        yield from self._keep(outcome)
