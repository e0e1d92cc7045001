"""Signal K: users, application data and a plugin."""

from __future__ import annotations

import json

from tests.integration.catalog.drivers import PASSWORD, Driver

USERS = "/skServer/security/users"
DATA = "/signalk/v1/applicationData/global"
PLUGIN = (
    "module.exports = () => ({ id: 'hello', name: 'Hello', schema: {}, start() {}, stop() {} });"
)


class App(Driver):
    previous = "2.32.0"

    def set_up(self) -> None:
        owner = {"userId": "owner", "password": PASSWORD, "type": "admin"}
        self.post("/skServer/enableSecurity", owner)
        self._server.ood("restart", self.name)

    def log_in(self) -> None:
        assert self.attempt("GET", USERS).status == 401
        self.post("/signalk/v1/auth/login", {"username": "owner", "password": PASSWORD})

    def add(self, label: str, content: bytes) -> None:
        self.post(f"{USERS}/{label}", {"password": PASSWORD, "type": "readonly"})
        self.post(f"{DATA}/{label}/1.0", {"text": content.decode()})

    def read(self) -> dict[str, bytes]:
        labels = {user["userId"] for user in self.get(USERS).json()} - {"owner"}
        return {label: self.get(f"{DATA}/{label}/1.0").json()["text"].encode() for label in labels}

    def add_plugin(self) -> None:
        package = {"name": "hello", "version": "1.0.0", "keywords": ["signalk-node-server-plugin"]}
        self.write("signalk/node_modules/hello/package.json", json.dumps(package))
        self.write("signalk/node_modules/hello/index.js", PLUGIN)

    def check_plugin(self) -> None:
        assert self.get("/plugins/hello").json()["name"] == "Hello"
