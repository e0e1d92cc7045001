"""Converts messages between HTTP/2 and HTTP/1.1 (RFC 9113 8.2 and 8.3, RFC 8441).

A request is converted to the input of :func:`parse_request`, so that both versions obey the same
rules. Before that, everything is refused that would have another meaning in HTTP/1.1: line ends in
values, colons in names, fields of a connection.
"""

from __future__ import annotations

import base64
import hashlib
import re
from collections.abc import Callable, Sequence

from ood.proxy.core.grammar import HEAD_BYTES_CEILING
from ood.proxy.core.heads import Request, Response, connect_method_error, parse_request

Field = tuple[bytes, bytes]

_NAMES = re.compile(rb"(?:[!#$%&'*+\-.^_`|~0-9a-z]+\n)*")
_FORBIDDEN = re.compile(rb"[\x00-\x08\x0a-\x1f\x7f]")
_PADDED = re.compile(rb"(?:\A|\x00)[ \t]|[ \t](?:\x00|\Z)")
_PSEUDO = frozenset((b":method", b":scheme", b":authority", b":path", b":protocol"))
_OF_A_CONNECTION = frozenset(
    (b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade")
)
_NOT_SENT = _OF_A_CONNECTION | {b"host", b"http2-settings"}
_TARGET = re.compile(rb"[!-~]+")
_KEY = re.compile(rb"\nsec-websocket-key: ([^\r]*)")
_ACCEPT = re.compile(rb"\n(?i:sec-websocket-accept):[ \t]*([^\r]*?)[ \t]*\r")
_WEBSOCKET = b"258EAFA5-E914-47DA-95CA-C5AB0DC85B11"
_METHOD = re.compile(rb"[!#$%&'*+\-.^_`|~0-9A-Za-z]+")


class StreamError(Exception):
    """A request that violates HTTP/2: its stream is reset with PROTOCOL_ERROR."""


def read_request(
    fields: Sequence[Field], *, ended: bool, key: Callable[[], bytes] = bytes
) -> Request:
    """Convert the header fields of an HTTP/2 stream to a request.

    :param ended: there is no body.
    :param key: generates a Sec-WebSocket-Key for a WebSocket (RFC 8441).
    :raises StreamError: it violates HTTP/2.
    :raises MalformedError: it has to be answered with an error.
    """
    pseudo, regular = _split_pseudo(fields)
    _check(pseudo, regular)
    host = _host(pseudo, regular)
    if pseudo[b":method"] == b"CONNECT":
        if pseudo.get(b":protocol") != b"websocket":
            raise connect_method_error()
        method, extra = b"GET", _websocket_fields(regular, key())
    else:
        method, extra = pseudo[b":method"], _framing(regular, ended=ended)
    head = b"%b %b HTTP/1.1\r\nhost: %b\r\n%b%b\r\n" % (
        method,
        pseudo[b":path"],
        host,
        b"".join([b"%b: %b\r\n" % field for field in regular]),
        extra,
    )
    request = parse_request(head, HEAD_BYTES_CEILING)
    if request is None:  # not possible: the head has its end
        raise StreamError("the head has no end")
    return request


def _split_pseudo(fields: Sequence[Field]) -> tuple[dict[bytes, bytes], list[Field]]:
    """Return pseudo-header fields by name, and the others, with the cookie's parts joined."""
    pseudo: dict[bytes, bytes] = {}
    regular: list[Field] = []
    crumbs: list[bytes] = []
    for name, value in fields:
        if name[:1] == b":":
            if regular or crumbs or name in pseudo or name not in _PSEUDO:
                raise StreamError("a pseudo-field is unknown, repeated or not at the start")
            pseudo[name] = value
        elif name == b"cookie":
            crumbs.append(value)
        elif name == b"te":
            if value.lower() != b"trailers":
                raise StreamError("TE may only be trailers")
            regular.append((name, b"trailers"))
        else:
            regular.append((name, value))
    if crumbs:
        regular.append((b"cookie", b"; ".join(crumbs)))
    return pseudo, regular


def _check(pseudo: dict[bytes, bytes], regular: list[Field]) -> None:
    names = [name for name, _ in regular]
    if not _NAMES.fullmatch(b"".join([name + b"\n" for name in names])):
        raise StreamError("a field's name is not allowed")
    if not _OF_A_CONNECTION.isdisjoint(names):
        raise StreamError("a field is specific to HTTP/1.1 connections")
    values = b"\x00".join([value for _, value in regular])
    if values.count(b"\x00") >= max(len(regular), 1) or _PADDED.search(values):
        raise StreamError("a field's value holds NUL, or begins or ends with a space")
    if _FORBIDDEN.search(values.replace(b"\x00", b"")):
        raise StreamError("a header's value contains a control character")
    wanted = {b":method", b":scheme", b":path"}
    if not wanted <= pseudo.keys() or pseudo[b":scheme"] not in (b"http", b"https"):
        raise StreamError("method, scheme or path is missing or wrong")
    path = pseudo[b":path"]
    if not _TARGET.fullmatch(path) or not (path[:1] == b"/" or path == b"*"):
        raise StreamError("the path is invalid")
    if not _METHOD.fullmatch(pseudo[b":method"]):
        raise StreamError("the method is not a word")
    if b":protocol" in pseudo and pseudo[b":method"] != b"CONNECT":
        raise StreamError(":protocol is for CONNECT")


def _host(pseudo: dict[bytes, bytes], regular: list[Field]) -> bytes:
    """Remove the Host from ``regular`` and return it."""
    hosts = [value for name, value in regular if name == b"host"]
    authority = pseudo.get(b":authority")
    if authority is None:
        if len(hosts) != 1:
            raise StreamError("there is no authority, or more than one Host")
        authority = hosts[0]
    elif any(host.lower() != authority.lower() for host in hosts):
        raise StreamError("Host is not the authority")
    if _FORBIDDEN.search(authority) or b" " in authority:
        raise StreamError("the authority is not a host name")
    regular[:] = [field for field in regular if field[0] != b"host"]
    return authority


def _framing(regular: list[Field], *, ended: bool) -> bytes:
    """Return the field that HTTP/1.1 requires for a body of unknown length."""
    lengths = [value for name, value in regular if name == b"content-length"]
    if ended:
        if any(length.strip(b"0") for length in lengths):
            raise StreamError("a body is announced, but there is none")
        return b""
    return b"" if lengths else b"transfer-encoding: chunked\r\n"


def _websocket_fields(regular: list[Field], key: bytes) -> bytes:
    """Return the fields that open a WebSocket in HTTP/1.1."""
    regular[:] = [
        field for field in regular if field[0] not in (b"sec-websocket-key", b"content-length")
    ]
    return b"connection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-key: %b\r\n" % key


def request_to_h2(request: Request, scheme: bytes) -> list[Field]:
    """Convert an HTTP/1.1 request head to HTTP/2 header fields, for an upstream."""
    return [
        (b":method", request.method),
        (b":scheme", scheme),
        (b":authority", request.host or b""),
        (b":path", request.target),
        *(field for field in trailers_to_h2(request.fields) if field[0] not in _NOT_SENT),
    ]


def response_to_http1(fields: Sequence[Field], *, bodiless: bool) -> bytes:
    """Convert a response's head to HTTP/1.1; a body without a length is chunked.

    :param bodiless: there is no body, whatever the fields say.
    """
    status = next((value for name, value in fields if name == b":status"), b"")
    lines = [b"%b: %b\r\n" % field for field in fields if field[0][:1] != b":"]
    if not bodiless and not any(name == b"content-length" for name, _ in fields):
        lines.append(b"transfer-encoding: chunked\r\n")
    return b"HTTP/1.1 %b \r\n%b\r\n" % (status, b"".join(lines))


def accepts_websocket_key(request: Request, response: Response) -> bool:
    """Whether an app has accepted our WebSocket key (RFC 6455 4.1).

    An HTTP/1.1 client checks that itself; over HTTP/2 it has sent no key.
    """
    key, found = _KEY.search(b"\n" + request.fields), _ACCEPT.search(b"\n" + response.fields)
    if key is None or found is None:
        return False
    digest = hashlib.sha1(key[1] + _WEBSOCKET, usedforsecurity=False).digest()
    return found[1] == base64.b64encode(digest)


def response_to_h2(status: int, lines: bytes) -> list[Field]:
    """Convert a response's head to HTTP/2.

    :param lines: its fields without those of the connection, each with its line end.
    """
    fields: list[Field] = [(b":status", b"%d" % status)]
    for line in lines.split(b"\r\n"):
        name, colon, value = line.partition(b":")
        if colon:
            fields.append((name.lower(), value.strip(b" \t")))
    return fields


def trailers_to_h2(lines: bytes) -> list[Field]:
    return response_to_h2(0, lines)[1:]


def trailers_to_http1(fields: Sequence[Field]) -> bytes:
    """Convert a request's trailers to HTTP/1.1.

    :raises StreamError: they violate HTTP/2.
    """
    names = b"".join([name + b"\n" for name, _ in fields])
    if not _NAMES.fullmatch(names) or any(_FORBIDDEN.search(value) for _, value in fields):
        raise StreamError("a trailer field is invalid")
    return b"".join([b"%b: %b\r\n" % field for field in fields])
