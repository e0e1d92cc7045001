"""code-server: files in the project, and an extension. Only its editor can save files."""

from __future__ import annotations

import base64
import io
import json
import zipfile
from urllib.parse import urlencode

from tests.integration.catalog.drivers import Driver

EXTENSION = {"name": "own", "publisher": "tests", "version": "1.0.0", "engines": {"vscode": "*"}}
FORM = {"Content-Type": "application/x-www-form-urlencoded"}


class App(Driver):
    previous, newer = "4.138.0", "4.139.1"
    starts_open = False

    def log_in(self) -> None:
        form = urlencode({"password": self.run("printenv", "PASSWORD")}).encode()
        assert self.attempt("POST", "/login", form, FORM).status == 302

    def add(self, label: str, content: bytes) -> None:
        self.write(f"projects/{label}", content.decode())

    def read(self) -> dict[str, bytes]:
        paths = self.run("sh", "-c", "ls -d ~/projects/*").split()
        return {
            path.rpartition("/")[2]: self.get(f"/vscode-remote-resource?path={path}").body
            for path in paths
        }

    def add_plugin(self) -> None:
        package = io.BytesIO()
        with zipfile.ZipFile(package, "w") as archive:
            archive.writestr("extension/package.json", json.dumps(EXTENSION))
        install = "echo $0 | base64 -d >~/own.vsix; code-server --install-extension ~/own.vsix"
        self.run("sh", "-ec", install, base64.b64encode(package.getvalue()).decode())

    def check_plugin(self) -> None:
        assert "tests.own" in self.run("code-server", "--list-extensions")
