"""An HTTP client that keeps cookies and sends ``Origin``, as a browser does."""

from __future__ import annotations

import json
import socket
import ssl
from collections.abc import Mapping
from contextlib import closing
from http.client import HTTPConnection
from urllib.parse import urlsplit

from tests.integration.catalog.servers import Server
from tests.support.http import Answer


class Visitor:
    """:ivar headers: sent with each request."""

    def __init__(self, server: Server, url: str) -> None:
        self._server, self.url = server, urlsplit(url)
        self.origin = f"{self.url.scheme}://{self.url.netloc}"
        self.headers = {"Host": self.url.netloc, "Origin": self.origin}
        self._cookies: dict[str, str] = {}

    def connect(self) -> socket.socket:
        if self.url.scheme == "http":
            return self._server.connect(self.url.port or 80)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        plain = self._server.connect(self.url.port or 443)
        return context.wrap_socket(plain, server_hostname=self.url.hostname)

    def attempt(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] = {}
    ) -> Answer:
        """Send a request; a body other than bytes is sent as JSON."""
        if not isinstance(body, bytes | None):
            body, headers = json.dumps(body), {"Content-Type": "application/json", **headers}
        with closing(HTTPConnection(self.url.netloc)) as connection:
            connection.sock = self.connect()
            connection.request(method, path, body, {**self.headers, **headers})
            response = connection.getresponse()
            for cookie in response.headers.get_all("Set-Cookie", ()):
                self._cookies[cookie.partition("=")[0]] = cookie.partition(";")[0]
                self.headers["Cookie"] = "; ".join(self._cookies.values())
            fields = {name.lower(): value for name, value in response.getheaders()}
            return Answer(response.status, fields, response.read())

    def send(
        self, method: str, path: str, body: object = None, headers: Mapping[str, str] = {}
    ) -> Answer:
        """Send a request that must succeed."""
        answer = self.attempt(method, path, body, headers)
        assert answer.status < 300, f"{method} {path}: {answer.status} {answer.body[:1000]!r}"
        return answer

    def get(self, path: str) -> Answer:
        return self.send("GET", path)

    def post(self, path: str, body: object) -> Answer:
        return self.send("POST", path, body)

    def upload(
        self,
        path: str,
        name: str,
        content: bytes,
        kind: str = "text/plain",
        *,
        field: str = "file",
        **texts: str,
    ) -> Answer:
        """Submit a form with one file."""
        head = f'Content-Disposition: form-data; name="{field}"; filename="{name}"\r\n'
        head += f"Content-Type: {kind}\r\n"
        body = b"--part\r\n%b\r\n%b\r\n--part--\r\n" % (head.encode(), content)
        for key, text in texts.items():
            part = f'--part\r\nContent-Disposition: form-data; name="{key}"\r\n\r\n{text}\r\n'
            body = part.encode() + body
        return self.send("POST", path, body, {"Content-Type": "multipart/form-data; boundary=part"})

    def download(self, url: str) -> bytes:
        """Follow a link that the app has made, which must have its current address."""
        assert url.startswith(f"{self.origin}/"), url
        return self.get(url.removeprefix(self.origin)).body
