"""Directus: a collection's items, files and an extension."""

from __future__ import annotations

import json

from tests.integration.catalog.drivers import EMAIL, PASSWORD, Driver

LOGIN = {"email": EMAIL, "password": PASSWORD}
EXTENSION = {"type": "endpoint", "path": "index.mjs", "source": "index.mjs", "host": "*"}
ENDPOINT = "export default (router) => router.get('/', (_, response) => response.send('Hello'))"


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

    def add_plugin(self) -> None:
        package = {"name": "hello", "version": "1.0.0", "directus:extension": EXTENSION}
        self.write("extensions/hello/package.json", json.dumps(package))
        self.write("extensions/hello/index.mjs", ENDPOINT)

    def check_plugin(self) -> None:
        assert self.get("/hello").body == b"Hello"
