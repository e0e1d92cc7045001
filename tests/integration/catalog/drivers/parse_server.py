"""Parse Server: a user, objects, files and Cloud Code."""

from __future__ import annotations

from tests.integration.catalog.drivers import PASSWORD, Driver

LOGIN = {"username": "owner", "password": PASSWORD}


class App(Driver):
    previous = "9.10.0"
    starts_open = False

    def set_up(self) -> None:
        self._name_application()
        master = {"X-Parse-Master-Key": self.run("printenv", "PARSE_SERVER_MASTER_KEY")}
        self.send("POST", "/parse/schemas/Note", {}, master)
        self.post("/parse/users", LOGIN)

    def log_in(self) -> None:
        self._name_application()
        user = self.post("/parse/login", LOGIN).json()
        self.headers["X-Parse-Session-Token"] = user["sessionToken"]

    def _name_application(self) -> None:
        self.headers["X-Parse-Application-Id"] = self.run("printenv", "PARSE_SERVER_APPLICATION_ID")

    def add(self, label: str, content: bytes) -> None:
        path, kind = f"/parse/files/{label}.txt", {"Content-Type": "text/plain"}
        file = {"__type": "File", **self.send("POST", path, content, kind).json()}
        self.post("/parse/classes/Note", {"label": label, "file": file})

    def read(self) -> dict[str, bytes]:
        notes = self.get("/parse/classes/Note").json()["results"]
        return {note["label"]: self.download(note["file"]["url"]) for note in notes}

    def add_plugin(self) -> None:
        self.write("cloud/main.js", "Parse.Cloud.define('n', () => new Parse.Query('Note').find())")

    def check_plugin(self) -> None:
        assert self.post("/parse/functions/n", {}).json()["result"]
