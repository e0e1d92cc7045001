"""Actual Budget: each budget is a row and a file. It has no plugins."""

from __future__ import annotations

from tests.integration.catalog.drivers import PASSWORD, Driver


class App(Driver):
    previous, newer = "26.8.1", "latest"

    def set_up(self) -> None:
        self.post("/account/bootstrap", {"password": PASSWORD})

    def log_in(self) -> None:
        answer = self.post("/account/login", {"loginMethod": "password", "password": PASSWORD})
        self.headers["X-Actual-Token"] = answer.json()["data"]["token"]

    def add(self, label: str, content: bytes) -> None:
        headers = {"Content-Type": "application/encrypted-file", "X-Actual-Format": "2"}
        headers |= {"X-Actual-Name": label, "X-Actual-File-Id": label}
        self.send("POST", "/sync/upload-user-file", content, headers)
        assert label in self.run("ls", "user-files/")

    def read(self) -> dict[str, bytes]:
        budgets = self.get("/sync/list-user-files").json()["data"]
        return {budget["name"]: self._file(budget["fileId"]) for budget in budgets}

    def _file(self, name: str) -> bytes:
        return self.send("GET", "/sync/download-user-file", None, {"X-Actual-File-Id": name}).body
