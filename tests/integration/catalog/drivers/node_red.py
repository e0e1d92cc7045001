"""Node-RED: flows, files in the library, and a node from the palette."""

from __future__ import annotations

import re

from tests.integration.catalog.drivers import Driver
from tests.support.ood import wait_until

LIBRARY = "/library/local/functions"
NODE = "node-red-node-random"


class App(Driver):
    previous = "5.0.4"
    env = {"NODE_RED_DISABLE_TELEMETRY": "true"}
    starts_open = False

    def log_in(self) -> None:
        form = {"client_id": "node-red-admin", "grant_type": "password", "scope": "*"}
        form |= {"username": "admin", "password": "wrong"}
        assert self.attempt("POST", "/auth/token", form).status == 403
        assert self.attempt("POST", "/flows", []).status == 401
        form["password"] = self.run("printenv", "ADMIN_PASSWORD")
        token = self.post("/auth/token", form).json()["access_token"]
        self.headers["Authorization"] = f"Bearer {token}"

    def add(self, label: str, content: bytes) -> None:
        self.post("/flow", {"label": label, "nodes": []})
        path = f"{LIBRARY}/{label}.js"
        self.post(path, {"text": content.decode()})  # it responds before it has written the file
        wait_until(lambda: self.attempt("GET", path).status == 200, "the library has the file")

    def read(self) -> dict[str, bytes]:
        labels = (flow["label"] for flow in self.get("/flows").json())
        return {label: self.get(f"{LIBRARY}/{label}.js").body for label in labels}

    def add_plugin(self) -> None:
        self.post("/nodes", {"module": NODE})
        named = re.search(
            r"Settings file *: (\S+)", self._server.ood("log", self.name, "-n", "200")
        )
        self.run("sed", "-i", r's|^ *//httpNodeRoot: .*|httpNodeRoot: "/own",|', named[1])
        assert "/own" in self.run("grep", "httpNodeRoot:", ".node-red/settings.js")

    def check_plugin(self) -> None:
        (node,) = self.get(f"/nodes/{NODE}").json()["nodes"]
        assert node["enabled"] and "err" not in node, node
        assert self.get("/settings").json()["httpNodeRoot"] == "/own/"
