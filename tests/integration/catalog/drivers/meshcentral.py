"""MeshCentral: device groups, by its WebSocket, and files on the server."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlencode

from tests.integration.catalog.drivers import EMAIL, PASSWORD, Driver
from tests.support.mailserver import MailServer
from tests.support.ood import wait_until
from tests.support.websocket import WebSocket

HOME = "user//owner"


class App(Driver):
    previous = "1.1.51"

    def set_up(self) -> None:
        self._submit(action="createaccount", email=EMAIL, password1=PASSWORD, password2=PASSWORD)

    def log_in(self) -> None:
        self._submit(action="login", password=PASSWORD)

    def add(self, label: str, content: bytes) -> None:
        assert self._ask("createmesh", meshname=label, meshtype=2)["result"] == "ok"
        self.upload("/uploadfile.ashx", label, content, field="files", link=HOME)

    def read(self) -> dict[str, bytes]:
        labels = (group["name"] for group in self._ask("meshes")["meshes"])
        return {label: self.get(f"/downloadfile.ashx?link={HOME}/{label}").body for label in labels}

    def send_mail(self, mailbox: MailServer) -> None:
        """With mail, a login leads to a form that confirms the address."""
        self.log_in()
        self._submit(action="checkemail", email=EMAIL)
        wait_until(lambda: mailbox.mails, "the owner gets a link to confirm the address")
        assert mailbox.mails[0].recipients == [EMAIL]

    def _submit(self, **fields: str) -> None:
        form = urlencode({"username": "owner", **fields}).encode()
        self.attempt("POST", "/", form, {"Content-Type": "application/x-www-form-urlencoded"})

    def _ask(self, action: str, **fields: object) -> Any:
        with WebSocket(self.connect(), self.url.netloc, "/control.ashx", self.headers) as control:
            control.receive()  # it ignores requests until it has sent something
            control.send(json.dumps({"action": action, "responseid": "test", **fields}).encode())
            while (answer := json.loads(control.receive()[1]))["action"] != action:
                pass
            return answer
