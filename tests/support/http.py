"""A plain HTTP/1.1 client whose Host header is independent of the address it connects to."""

from __future__ import annotations

import http.client
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from tests.support.ipv6 import loopback

ANSWER_SECONDS = 60


@dataclass(frozen=True)
class Answer:
    """A complete response.

    :ivar fields: the headers as received, including repeated ones.
    """

    status: int
    headers: Mapping[str, str]
    body: bytes
    fields: Sequence[tuple[str, str]] = ()

    def json(self) -> Any:
        return json.loads(self.body)


class Client:
    """A keep-alive connection whose requests can name any Host.

    :param port: the port to connect to.
    :param host: the default Host header.
    :param address: the address to connect to; by default the loopback addresses alternate.
    :param seconds: the timeout.
    """

    def __init__(
        self, port: int, host: str, address: str = "", seconds: float = ANSWER_SECONDS
    ) -> None:
        address = address or loopback(port)
        self._connection = http.client.HTTPConnection(address, port, timeout=seconds)
        self._connection.auto_open = 0  # fail instead of reconnecting silently
        self._connection.connect()
        self._host = host

    def __enter__(self) -> Client:
        return self

    def __exit__(self, *_: object) -> None:
        self._connection.close()

    def ask(
        self,
        path: str = "/",
        *,
        method: str = "GET",
        host: str | None = None,
        headers: Mapping[str, str] | None = None,
        body: bytes | None = None,
    ) -> Answer:
        """Send a request and return its response."""
        fields = {"Host": host or self._host, **(headers or {})}
        self._connection.request(method, path, body=body, headers=fields)
        response = self._connection.getresponse()
        fields_back = response.getheaders()
        return Answer(response.status, dict(fields_back), response.read(), fields_back)


def get(port: int, host: str, path: str = "/", *, address: str = "", **headers: str) -> Answer:
    """Send one GET on a new connection."""
    with Client(port, host, address) as client:
        return client.ask(path, headers={name.replace("_", "-"): v for name, v in headers.items()})
