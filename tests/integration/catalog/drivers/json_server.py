"""JSON Server: posts and a route. It takes no uploads, so their content is a field."""

from __future__ import annotations

from tests.integration.catalog.drivers import Driver


class App(Driver):
    previous = "0.17.3"
    has_login = False

    def add(self, label: str, content: bytes) -> None:
        self.post("/posts", {"id": label, "text": content.decode()})

    def read(self) -> dict[str, bytes]:
        return {post["id"]: post["text"].encode() for post in self.get("/posts").json()}

    def add_plugin(self) -> None:
        self.write("data/routes.json", '{"/own": "/posts"}')
        self.write("json-server.json", '{"routes": "data/routes.json"}')

    def check_plugin(self) -> None:
        assert self.get("/own").json() == self.get("/posts").json()
