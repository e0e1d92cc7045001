"""Verdaccio: packages with their tarballs, and a middleware plugin."""

from __future__ import annotations

from base64 import b64encode

from tests.integration.catalog.drivers import PASSWORD, Driver

PLUGIN = """module.exports = () => ({
  register_middlewares: (app) => app.get('/-/hello', (_, response) => response.end('hello')),
});"""


class App(Driver):
    previous = "6.8.0"
    starts_open = False

    def log_in(self) -> None:
        stranger = {"name": "stranger", "password": PASSWORD}
        assert self.attempt("PUT", "/-/user/org.couchdb.user:stranger", stranger).status == 409
        assert self.attempt("GET", "/@local%2finstalled").status == 401
        form = {"username": "admin", "password": self.run("printenv", "ADMIN_PASSWORD")}
        self._token = self.post("/-/verdaccio/sec/login", form).json()["token"]
        self.headers["Authorization"] = (
            f"Basic {b64encode(':'.join(form.values()).encode()).decode()}"
        )

    def add(self, label: str, content: bytes) -> None:
        name, file = f"@local/{label}", f"{label}-1.0.0.tgz"
        dist = {"tarball": f"{self.origin}/{name}/-/{file}"}
        package = {
            "name": name,
            "dist-tags": {"latest": "1.0.0"},
            "versions": {"1.0.0": {"name": name, "version": "1.0.0", "dist": dist}},
            "_attachments": {file: {"data": b64encode(content).decode(), "length": len(content)}},
        }
        self.send("PUT", f"/@local%2f{label}", package)

    def read(self) -> dict[str, bytes]:
        session = {"Authorization": f"Bearer {self._token}"}
        packages = self.send("GET", "/-/verdaccio/data/packages", None, session).json()
        return {
            package["name"].removeprefix("@local/"): self.download(package["dist"]["tarball"])
            for package in packages
        }

    def add_plugin(self) -> None:
        self.write("registry/plugins/verdaccio-hello/index.js", PLUGIN)
        self.run("sed", "-i", r"/^middlewares:/a\  hello: {enabled: true}", "registry/config.yaml")

    def check_plugin(self) -> None:
        assert self.get("/-/hello").body == b"hello"
