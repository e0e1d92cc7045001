"""SillyTavern: lorebooks, attachments and an extension."""

from __future__ import annotations

from base64 import b64encode

from tests.integration.catalog.drivers import Driver


class App(Driver):
    previous = "1.18.0"
    env = {"SILLYTAVERN_EXTENSIONS_MODELS_AUTODOWNLOAD": "false"}
    has_login = False

    def log_in(self) -> None:
        self.headers["X-CSRF-Token"] = self.get("/csrf-token").json()["token"]

    def add(self, label: str, content: bytes) -> None:
        self.post("/api/worldinfo/edit", {"name": label, "data": {"entries": {}}})
        self.post(
            "/api/files/upload", {"name": f"{label}.txt", "data": b64encode(content).decode()}
        )

    def read(self) -> dict[str, bytes]:
        books = self.post("/api/settings/get", {}).json()["world_names"]
        labels = filter(str.islower, books)  # without its own example
        return {label: self.get(f"/user/files/{label}.txt").body for label in labels}

    def add_plugin(self) -> None:
        self.write("$HOME/data/default-user/extensions/hello/manifest.json", "{}")
        self.write("$HOME/data/default-user/extensions/hello/index.js", "// hello")

    def check_plugin(self) -> None:
        assert b"third-party/hello" in self.get("/api/extensions/discover").body
        assert self.get("/scripts/extensions/third-party/hello/index.js").body == b"// hello"
