"""Homebridge: user accounts, whose names hold the content, and a plugin's accessory."""

from __future__ import annotations

from contextlib import suppress

from tests.integration.catalog.drivers import PASSWORD, Driver
from tests.integration.catalog.visitor import Visitor
from tests.support.ood import wait_until

OWNER = {"username": "owner", "password": PASSWORD}
PLUGIN = "homebridge-dummy@0.9.0"
SWITCH = {"accessory": "DummySwitch", "name": "Own switch"}


class App(Driver):
    previous, newer = "2.0.2", "2.1.0"
    advice = ("openPorts",)
    options = ("-s", "installCommand", "npm install && npm install homebridge-config-ui-x@5.10.0")

    def set_up(self) -> None:
        self.post("/api/setup-wizard/create-first-user", {**OWNER, "name": "Owner", "admin": True})

    def log_in(self) -> None:
        token = self.post("/api/auth/login", OWNER).json()["access_token"]
        self.headers["Authorization"] = f"Bearer {token}"

    def add(self, label: str, content: bytes) -> None:
        user = {"username": label, "name": content.decode(), "password": PASSWORD, "admin": False}
        self.post("/api/users", user)

    def read(self) -> dict[str, bytes]:
        users = self.get("/api/users").json()
        return {user["username"]: user["name"].encode() for user in users if not user["admin"]}

    def add_plugin(self) -> None:
        self.run("sh", "-c", f"npm install --prefix ~/.homebridge {PLUGIN}")
        config = self.get("/api/config-editor").json()
        self.post("/api/config-editor", {**config, "accessories": [SWITCH]})

    def check_plugin(self) -> None:
        """Ask the bridge on its own port, as Apple Home does."""
        port = self.get("/api/config-editor").json()["bridge"]["port"]
        bridge = Visitor(self._server, f"http://127.0.0.1:{port}")

        def has_accessory() -> bool:
            with suppress(OSError):
                return SWITCH["name"].encode() in bridge.attempt("GET", "/accessories").body
            return False

        wait_until(has_accessory, "the bridge has the plugin's accessory")
