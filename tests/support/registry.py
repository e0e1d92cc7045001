"""A local npm registry that serves packages defined by a test."""

from __future__ import annotations

import gzip
import hashlib
import io
import json
import tarfile
from collections.abc import Mapping
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any
from urllib.parse import unquote

from ood.model.values.semver import allows


class FileServer:
    """Serves files over HTTP until it is closed.

    :ivar files: their contents by path.
    :ivar logins: the headers ``Authorization`` of all requests.
    """

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self.logins: set[str] = set()
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), partial(_Handler, self))
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self._thread = Thread(target=self._server.serve_forever)
        self._thread.start()

    def get(self, path: str) -> bytes | None:
        return self.files.get(path)

    def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        return 404, b"{}"

    def close(self) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()


class Registry(FileServer):
    """Serves packages and advisories; ``url`` is the value for npm's ``registry`` setting.

    :ivar asked: the bodies of the requests for advisories.
    :ivar time: the time of publication for the next packages.
    :ivar fault: status and body that replace the answer with advisories; a redirect's is its URL.
    """

    def __init__(self) -> None:
        super().__init__()
        self.asked: list[dict[str, list[str]]] = []
        self.time = "2020-01-01T00:00:00.000Z"
        self.fault: tuple[int, bytes] | None = None
        self._advisories: list[tuple[str, dict[str, Any]]] = []

    def advise(self, package: str, name: str, severity: str, *ranges: str, **more: Any) -> None:
        """Publish an advisory; like npm's registry, this has an entry for each range."""
        for versions in ranges:
            entry = {
                "id": 1_100_000 + len(self._advisories),
                "url": f"https://github.com/advisories/{name}",
                "title": f"Hole in {package}",
                "severity": severity,
                "vulnerable_versions": versions,
                "cwe": [],
                "cvss": {"score": 0, "vectorString": None},
            }
            self._advisories.append((package, {**entry, **more}))

    def post(self, path: str, body: bytes) -> tuple[int, bytes]:
        if path != "/-/npm/v1/security/advisories/bulk":
            return super().post(path, body)
        self.asked.append(asked := json.loads(body))
        found: dict[str, list[dict[str, Any]]] = {}
        for package, entry in self._advisories:
            if any(allows(entry["vulnerable_versions"], used) for used in asked.get(package, ())):
                found.setdefault(package, []).append(entry)
        return self.fault or (200, json.dumps(found).encode())

    def publish(self, package: Mapping[str, Any], files: Mapping[str, str]) -> None:
        """Publish a package with these files as the latest version."""
        name, version = package["name"], package["version"]
        archive = _packed({**files, "package.json": json.dumps(package)})
        file = f"/{name}/-/{name.rpartition('/')[2]}-{version}.tgz"
        dist = {"tarball": self.url + file, "shasum": hashlib.sha1(archive).hexdigest()}
        earlier = json.loads(self.files.get(f"/{name}", b'{"versions": {}, "time": {}}'))
        about = {
            "name": name,
            "dist-tags": {"latest": version},
            "versions": {**earlier["versions"], version: {**package, "dist": dist}},
            "time": {**earlier["time"], version: self.time, "modified": self.time},
        }
        self.files |= {f"/{name}": json.dumps(about).encode(), file: archive}


def _packed(files: Mapping[str, str]) -> bytes:
    """Return a tarball of ``files`` in the layout of ``npm pack``."""
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w:gz") as archive:
        for name, text in files.items():
            member = tarfile.TarInfo(f"package/{name}")
            member.size = len(text.encode())
            archive.addfile(member, io.BytesIO(text.encode()))
    return packed.getvalue()


class _Handler(BaseHTTPRequestHandler):
    def __init__(self, served: FileServer, *arguments: Any) -> None:
        self._served = served
        super().__init__(*arguments)

    def do_GET(self) -> None:
        body = self._served.get(unquote(self.path))
        self._answer(404 if body is None else 200, body or b"{}")

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["Content-Length"]))
        is_packed = self.headers["Content-Encoding"] == "gzip"
        self._answer(*self._served.post(self.path, gzip.decompress(body) if is_packed else body))

    def _answer(self, status: int, body: bytes) -> None:
        self._served.logins.update(self.headers.get_all("Authorization", ()))
        self.send_response(status)
        if 300 <= status < 400:
            self.send_header("Location", body.decode())
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: Any) -> None:
        """Suppress request logging."""
