"""Directus: a collection's items, files, and extensions of the API and the interface."""

from __future__ import annotations

import json

from tests.integration.catalog.drivers import EMAIL, PASSWORD, Driver
from tests.support.mailserver import MailServer
from tests.support.ood import wait_until

LOGIN = {"email": EMAIL, "password": PASSWORD}
MANIFEST = {"path": "index.mjs", "source": "index.mjs", "host": "*"}
EXTENSIONS = {
    "endpoint": "export default (router) => router.get('/', (_, answer) => answer.send('Hello'))",
    "interface": "export default { id: 'own', name: 'Own interface', types: ['string'] }",
}


class App(Driver):
    previous, newer = "12.3.1", "12.4.0"
    env = {"TELEMETRY": "false", "PROJECT_OWNER_ENABLED": "false"}

    def set_up(self) -> None:
        self.post("/server/setup", {"admin": LOGIN})
        self.log_in()
        fields = [{"field": name, "type": "string"} for name in ("label", "file")]
        self.post("/collections", {"collection": "notes", "schema": {}, "fields": fields})

    def log_in(self) -> None:
        token = self.post("/auth/login", LOGIN).json()["data"]["access_token"]
        self.headers["Authorization"] = f"Bearer {token}"

    def add(self, label: str, content: bytes) -> None:
        file = self.upload("/files", f"{label}.txt", content).json()["data"]
        self.post("/items/notes", {"label": label, "file": file["id"]})

    def read(self) -> dict[str, bytes]:
        notes = self.get("/items/notes").json()["data"]
        return {note["label"]: self.get(f"/assets/{note['file']}").body for note in notes}

    def send_mail(self, mailbox: MailServer) -> None:
        self.post("/auth/password/request", {"email": EMAIL})
        wait_until(lambda: mailbox.mails, "the owner gets a link to reset the password")
        assert mailbox.mails[0].recipients == [EMAIL]

    def add_plugin(self) -> None:
        for kind, code in EXTENSIONS.items():
            manifest = {**MANIFEST, "type": kind}
            package = {"name": f"own-{kind}", "version": "1.0.0", "directus:extension": manifest}
            self.write(f"extensions/own-{kind}/package.json", json.dumps(package))
            self.write(f"extensions/own-{kind}/index.mjs", code)

    def check_plugin(self) -> None:
        assert self.get("/own-endpoint").body == b"Hello"
        assert b"Own interface" in self.get("/extensions/sources/index.js").body
