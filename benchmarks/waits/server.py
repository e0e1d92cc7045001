"""A server of some size, and the two ways to use it: the command and the API."""

from __future__ import annotations

import http.client
import json
import re
import shutil
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks.data.apps import SOURCES, App
from benchmarks.data.run import UPLOAD_BYTES
from benchmarks.waits.rows import APP
from ood.api.types import PREFIX
from ood.common.paths import DOCUMENT_FILE, LOGS_DIRECTORY, TOKEN_FILE
from tests.support.load import SERVER
from tests.support.manyapps import write_home
from tests.support.ood import COMMAND_SECONDS, FreshOod, wait_until

FINISHED = (0, 3)
"""Exit statuses of a command that has done its work; with 3, it has found a problem."""
BACKED_UP_APPS_MAX = 10
"""Other apps in a backup. Each takes a run of restic, and a hundred would take minutes."""
LOG_LINE = "2026-01-01T00:00:00.000Z 0 out GET /products/{} 200 in 12 ms\n"


class Size(NamedTuple):
    """:ivar apps: a third each are Node.js apps with one worker, static sites and stopped."""

    apps: int
    uploads: int
    log_lines: int


class Server:
    def __init__(self, service: FreshOod) -> None:
        self.service = service
        self.app = App(service, APP)

    def command(self, line: str) -> None:
        if line.startswith("update"):
            self.app.change()
        done = self.service.run(*self._filled(line).split())
        assert done.returncode in FINISHED, f"ood {line}: {done.stdout}{done.stderr}"

    def request(self, line: str) -> None:
        method, path, *body = self._filled(line).split(maxsplit=2)
        if path.endswith("/deploy"):
            self.app.change()
        answer = self._send(method, PREFIX + path, *body)
        assert not re.search(rb'^\{"error"', answer, re.MULTILINE), f"{line}: {answer[-999:]!r}"

    def load_page(self) -> None:
        """Request the web interface's page, and then the files that it names."""
        for path in re.findall(r'"(/ui/[^"]+)"', self._send("GET", "/ui/").decode()):
            self._send("GET", path)

    def back_up_first(self) -> None:
        for app in self.service.json("status")["apps"][BACKED_UP_APPS_MAX:]:
            if app["name"] != APP:
                self.request(f'PATCH /apps/{app["name"]} {{"backups": false}}')
        self.command(f"backup --to {self.service.directory / 'backups'}")

    def workers(self) -> list[dict[str, object]]:
        return [worker for app in self.service.json("status")["apps"] for worker in app["workers"]]

    def _filled(self, text: str) -> str:
        return text.replace("SOURCE", str(self.app.source))

    def _send(self, method: str, path: str, body: str | None = None) -> bytes:
        token = (self.service.home / TOKEN_FILE).read_text().strip()
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        port = self.service.api_port
        with closing(http.client.HTTPConnection("127.0.0.1", port, COMMAND_SECONDS)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            answer = response.read()
        assert response.status < 400, f"{method} {path}: {response.status} {answer[:999]!r}"
        return answer


@contextmanager
def running(size: Size) -> Iterator[Server]:
    service = FreshOod(environment={"PYTHONDONTWRITEBYTECODE": "", "PYTHONUNBUFFERED": ""})
    _write_other_apps(service.home, service.directory / "site", size.apps - 1)
    log = service.home / LOGS_DIRECTORY / APP / "current.log"
    log.parent.mkdir(parents=True)
    log.write_text("".join(map(LOG_LINE.format, range(size.log_lines))))
    with service:
        server = Server(service)
        _write_source(server.app)
        server.command(f"init {APP} SOURCE")
        try:
            server.command(f"start {APP}")
            server.app.grow(size.uploads, UPLOAD_BYTES)
            server.command(f"update {APP}")  # the first snapshot copies every upload
            wait_until(
                lambda: all(worker["state"] == "online" for worker in server.workers()),
                "every worker is online",
            )
            yield server
        finally:
            for name in ("new", APP):  # with their system users
                service.run("delete", name, "--purge", "--yes")


def _write_other_apps(home: Path, site: Path, count: int) -> None:
    write_home(home, site, count)
    (site / "server.js").write_text(SERVER)
    document = json.loads((home / DOCUMENT_FILE).read_text())
    for app in document["apps"].values():
        if "script" in app:
            app["running"] = True
    (home / DOCUMENT_FILE).write_text(json.dumps(document))


def _write_source(app: App) -> None:
    app.source.mkdir()
    (app.source / "package.json").write_text('{"scripts": {"start": "node server.js"}}')
    shutil.copy(SOURCES / "server.js", app.source)
    shutil.copy(SOURCES / "uploads.js", app.source / "store.js")
    app.change()
