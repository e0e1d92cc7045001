"""A local npm registry that serves packages defined by a test."""

from __future__ import annotations

import hashlib
import io
import json
import tarfile
from collections.abc import Mapping
from functools import partial
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from threading import Thread
from typing import Any


class FileServer:
    """Serves files over HTTP until it is closed.

    :ivar files: their contents by path.
    """

    def __init__(self) -> None:
        self.files: dict[str, bytes] = {}
        self._server = ThreadingHTTPServer(("127.0.0.1", 0), partial(_Handler, self.files))
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        self._thread = Thread(target=self._server.serve_forever)
        self._thread.start()

    def close(self) -> None:
        self._server.shutdown()
        self._thread.join()
        self._server.server_close()


class Registry(FileServer):
    """Serves packages; ``url`` is the value for npm's ``registry`` setting."""

    def publish(self, package: Mapping[str, Any], files: Mapping[str, str]) -> None:
        """Publish a package with these files as the latest version."""
        name, version = package["name"], package["version"]
        archive = _packed({**files, "package.json": json.dumps(package)})
        file = f"/{name}/-/{name}-{version}.tgz"
        dist = {"tarball": self.url + file, "shasum": hashlib.sha1(archive).hexdigest()}
        about = {
            "name": name,
            "dist-tags": {"latest": version},
            "versions": {version: {**package, "dist": dist}},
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
    def __init__(self, answers: Mapping[str, bytes], *arguments: Any) -> None:
        self._answers = answers
        super().__init__(*arguments)

    def do_GET(self) -> None:
        body = self._answers.get(self.path)
        self.send_response(404 if body is None else 200)
        self.end_headers()
        self.wfile.write(body or b"{}")

    def log_message(self, *_: Any) -> None:
        """Suppress request logging."""
