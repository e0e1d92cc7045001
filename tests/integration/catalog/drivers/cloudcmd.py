"""Cloud Commander: directories with a file each."""

from __future__ import annotations

from tests.integration.catalog.drivers import Driver

FILES = "/api/v1/fs"


class App(Driver):
    previous, newer = "18.7.3", "18.8.11"
    has_login = False

    def add(self, label: str, content: bytes) -> None:
        self.send("PUT", f"{FILES}/{label}?dir", b"")
        self.send("PUT", f"{FILES}/{label}/upload.txt", content)

    def read(self) -> dict[str, bytes]:
        labels = (file["name"] for file in self.get(f"{FILES}/").json()["files"])
        return {label: self.get(f"{FILES}/{label}/upload.txt").body for label in labels}
