"""Clients that send the generated requests and read the responses."""

from __future__ import annotations

import base64
import contextlib
import http.client
import io
import json
import socket
from collections.abc import Sequence
from typing import Any, NamedTuple, cast

from h2.config import H2Configuration
from h2.connection import H2Connection
from h2.events import ConnectionTerminated, DataReceived, ResponseReceived, StreamEnded, StreamReset
from h2.exceptions import ProtocolError

from tests.integration.generatedrequests.generator import Generated
from tests.support.unverified import unverified

PATIENCE_SECONDS = 30
ODD_SECONDS = 0.05
"""Timeout for a response that may never come."""


_TLS = {protocol: unverified(protocol) for protocol in ("http/1.1", "h2")}


class Answer(NamedTuple):
    """A response.

    :ivar told: the app's account of the request; empty if the response isn't from the app.
    :ivar text: the fields and the body.
    """

    status: int
    told: dict[str, Any]
    text: bytes = b""


def _answer(status: int, told: str | None, text: bytes) -> Answer:
    return Answer(status, json.loads(base64.b64decode(told)) if told else {}, text)


class _Shared(io.BufferedReader):
    """A reader shared by successive responses."""

    def makefile(self, *_: object) -> _Shared:
        """Stand in for a socket."""
        return self

    def close(self) -> None:
        """Stay open for the next response."""


def connected(
    port: int,
    source: str,
    *,
    address: str = "127.0.0.1",
    secure: str = "",
    name: str = "",
    seconds: float | None = None,
) -> socket.socket:
    """Connect from the address ``source``.

    :param secure: the protocol to speak over TLS, if any.
    :param seconds: the timeout for connecting, if the port may be closed.
    """
    sock = socket.create_connection((address, port), seconds or PATIENCE_SECONDS, (source, 0))
    sock.settimeout(PATIENCE_SECONDS)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    if secure:
        return _TLS[secure].wrap_socket(sock, server_hostname=name)
    return sock


def _response(reader: socket.socket, request: Generated) -> Answer:
    """Read the final response to a request."""
    while True:
        response = http.client.HTTPResponse(reader, method=request.method.decode())
        response.begin()
        text = repr(response.getheaders()).encode() + response.read()
        if response.status >= 200:
            return _answer(response.status, response.getheader("X-Told"), text)


def ask_http1(
    sock: socket.socket, requests: Sequence[Generated], *, cut: int | None = None
) -> list[Answer]:
    """Send requests; return their responses up to the first one that is missing.

    :param cut: if given, pipeline all requests, split into two writes at this offset.
    """
    answers = []
    reader = cast(socket.socket, _Shared(sock.makefile("rb", buffering=0)))
    with contextlib.suppress(OSError, http.client.HTTPException):
        if cut is not None:
            data = b"".join(request.http1() for request in requests)
            sock.sendall(data[:cut])
            sock.sendall(data[cut:])
        for request in requests:
            if not request.sound:
                sock.settimeout(ODD_SECONDS)
            if cut is None:
                sock.sendall(request.http1())
            answers.append(_response(reader, request))
    return answers


def ask_http2(sock: socket.socket, requests: Sequence[Generated]) -> list[Answer]:
    """Send requests on concurrent streams; return the responses, with status 0 for a reset."""
    config = H2Configuration(
        header_encoding=None,
        validate_outbound_headers=False,
        normalize_outbound_headers=False,
        validate_inbound_headers=False,
    )
    connection = H2Connection(config)
    connection.initiate_connection()
    answers: dict[int, Answer] = {}
    waiting = set()
    for request in requests:
        stream = connection.get_next_available_stream_id()
        connection.send_headers(stream, _fields(request), end_stream=not request.payload)
        if request.payload:
            connection.send_data(stream, request.payload, end_stream=True)
        waiting.add(stream)
        answers[stream] = Answer(0, {})
    if not all(request.sound for request in requests):
        sock.settimeout(ODD_SECONDS)
    with contextlib.suppress(OSError, ProtocolError):
        while waiting:
            sock.sendall(connection.data_to_send())
            data = sock.recv(65536)
            if not data:
                break
            for event in connection.receive_data(data):
                if isinstance(event, ResponseReceived):
                    found = dict(event.headers)
                    told = found.get(b"x-told", b"").decode()
                    text = repr(event.headers).encode()
                    answers[event.stream_id] = _answer(int(found[b":status"]), told, text)
                elif isinstance(event, DataReceived):
                    answer = answers[event.stream_id]
                    answers[event.stream_id] = answer._replace(text=answer.text + event.data)
                    connection.acknowledge_received_data(len(event.data), event.stream_id)
                elif isinstance(event, StreamEnded | StreamReset):
                    waiting.discard(event.stream_id)
                elif isinstance(event, ConnectionTerminated):
                    waiting.clear()
    return list(answers.values())


def _fields(request: Generated) -> list[tuple[bytes, bytes]]:
    return [
        (b":method", request.method),
        (b":scheme", b"http"),
        (b":authority", request.host),
        (b":path", request.target),
        *request.all_fields(),
    ]
