"""SillyTavern: lorebooks, attachments, extensions and a server plugin."""

from __future__ import annotations

from base64 import b64encode

from tests.integration.catalog.drivers import Driver

CONFIG = "config.yaml"
EXTENSIONS = {"own": "data/default-user/extensions", "all": "public/scripts/extensions/third-party"}
PLUGIN = """exports.info = { id: 'hello', name: 'Hello', description: 'Greets' };
exports.init = async (router) => router.get('/', (_, response) => response.send('Hello'));"""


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
        for name, directory in EXTENSIONS.items():
            self.write(f"{directory}/{name}/manifest.json", "{}")
            self.write(f"{directory}/{name}/index.js", "// hello")
        self.write("plugins/hello.cjs", PLUGIN)
        self.run("sed", "-i", "--follow-symlinks", "/^enableServerPlugins:/s/false/true/", CONFIG)

    def check_plugin(self) -> None:
        for name in EXTENSIONS:
            assert f"third-party/{name}".encode() in self.get("/api/extensions/discover").body
            assert self.get(f"/scripts/extensions/third-party/{name}/index.js").body == b"// hello"
        assert self.get("/api/plugins/hello/").body == b"Hello"
