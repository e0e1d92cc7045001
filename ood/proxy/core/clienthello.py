"""Parses the ClientHello, the first message of a TLS connection.

It contains the host (SNI) and the protocols (ALPN), which select the certificate, or an app that
handles TLS itself, without a TLS library. It is parsed as strictly as by OpenSSL, because a
difference could be exploited.
"""

from __future__ import annotations

import re
import struct

import msgspec

HELLO_BYTES_MAX = 16_384
"""Longest first message with its framing: browsers send up to 2 KB, with post-quantum keys."""
HANDSHAKE = 0x16
"""The first byte of every TLS connection."""

ILLEGAL_PARAMETER = 47
DECODE_ERROR = 50
UNRECOGNIZED_NAME = 112
NO_APPLICATION_PROTOCOL = 120

_RECORD_HEADER_BYTES = 5
_RECORD_BYTES_MAX = 16_384
_CLIENT_HELLO = 1
_VERSION_AND_RANDOM_BYTES = 34
_SESSION_ID_BYTES_MAX = 32
_SERVER_NAME = 0
_ALPN = 16
_NAME_BYTES_MAX = 255
_EXTENSION_HEAD = struct.Struct(">HH").unpack_from
_NAME_HEAD = struct.Struct(">HBH").unpack_from
_NAME = re.compile(rb"[a-z0-9_-]{1,63}(?:\.[a-z0-9_-]{1,63})*")
_ADDRESS = re.compile(rb"[0-9]{1,3}(?:\.[0-9]{1,3}){3}|\[?[0-9a-f.]*:[0-9a-f.:]+(?:%[a-z0-9]+)?\]?")


class HelloError(Exception):
    """The data isn't a ClientHello of a supported TLS version.

    :ivar alert: the number of the alert to send.
    """

    def __init__(self, alert: int, why: str) -> None:
        super().__init__(why)
        self.alert = alert


class ClientHello(msgspec.Struct, frozen=True):
    """The server name (SNI) and protocols (ALPN) from a TLS ClientHello.

    :ivar server_name: the requested host, in lower case without a final dot; empty if missing or
        an IP address, which RFC 6066 forbids but some clients send.
    :ivar protocols: in order of preference; may be empty.
    """

    server_name: str
    protocols: tuple[bytes, ...]


def alert_record(alert: int) -> bytes:
    """Encode a fatal TLS alert, for use before the version is negotiated."""
    return b"\x15\x03\x03\x00\x02\x02" + bytes([alert])


def read_hello(data: bytes) -> ClientHello | None:
    """Parse the TLS ClientHello at the start of ``data``; return None if it is incomplete.

    :raises HelloError: it is invalid, or too long.
    """
    message = _join_records(data)
    if message is None:
        if len(data) >= HELLO_BYTES_MAX:
            raise HelloError(DECODE_ERROR, "the first message is too long")
        return None
    return _read_message(message)


def _join_records(data: bytes) -> bytes | None:
    """Return the first handshake message's body, which may span several records."""
    message = b""
    at = 0
    while len(data) >= at + _RECORD_HEADER_BYTES:
        length = int.from_bytes(data[at + 3 : at + 5], "big")
        if data[at] != HANDSHAKE or data[at + 1] != 3 or not 0 < length <= _RECORD_BYTES_MAX:
            raise HelloError(DECODE_ERROR, "not a TLS handshake record")
        at += _RECORD_HEADER_BYTES
        message += data[at : at + length]
        at += length
        if message[:1] not in (b"", bytes([_CLIENT_HELLO])):
            raise HelloError(DECODE_ERROR, "the first message is not a ClientHello")
        end = 4 + int.from_bytes(message[1:4], "big")
        if len(message) >= 4 and end > HELLO_BYTES_MAX:
            raise HelloError(DECODE_ERROR, "the first message is too long")
        if len(message) >= end and len(message) >= 4:
            if len(message) > end:
                raise HelloError(DECODE_ERROR, "something follows the first message")
            return message[4:]
    return None


class _Reader:
    """Reads fields with a length prefix, never beyond the end."""

    __slots__ = ("_at", "_data")

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def __bool__(self) -> bool:
        return self._at < len(self._data)

    def take(self, size: int) -> bytes:
        end = self._at + size
        if end > len(self._data):
            raise HelloError(DECODE_ERROR, "a length exceeds the message")
        data, self._at = self._data[self._at : end], end
        return data

    def number(self, size: int) -> int:
        return int.from_bytes(self.take(size), "big")

    def vector(self, size: int) -> bytes:
        """Return a vector, whose length is in the next ``size`` bytes."""
        return self.take(self.number(size))

    def end(self) -> None:
        """Check that nothing is left."""
        if self:
            raise HelloError(DECODE_ERROR, "a length is too small")


def _read_message(body: bytes) -> ClientHello:
    reader = _Reader(body)
    reader.take(_VERSION_AND_RANDOM_BYTES)
    session_id, ciphers, compressions = reader.vector(1), reader.vector(2), reader.vector(1)
    if len(session_id) > _SESSION_ID_BYTES_MAX or not ciphers or len(ciphers) % 2:
        raise HelloError(DECODE_ERROR, "the session or the ciphers are malformed")
    if not compressions:
        raise HelloError(DECODE_ERROR, "the list of compression methods is empty")
    extensions = _extensions(reader.vector(2)) if reader else {}
    reader.end()
    names, protocols = extensions.get(_SERVER_NAME), extensions.get(_ALPN)
    return ClientHello(
        "" if names is None else _server_name(names),
        () if protocols is None else _protocols(_Reader(protocols)),
    )


def _extensions(body: bytes) -> dict[int, bytes]:
    """Return all extensions, without a reader, which would take most of the parser's time."""
    found: dict[int, bytes] = {}
    at, end = 0, len(body)
    while at < end:
        try:
            kind, size = _EXTENSION_HEAD(body, at)
        except struct.error:
            raise HelloError(DECODE_ERROR, "an extension is cut off") from None
        start, at = at + 4, at + 4 + size
        if kind in found:
            raise HelloError(ILLEGAL_PARAMETER, "an extension occurs twice")
        found[kind] = body[start:at]
    if at > end:
        raise HelloError(DECODE_ERROR, "a length exceeds the message")
    return found


def _server_name(body: bytes) -> str:
    try:
        listed, kind, size = _NAME_HEAD(body)
    except struct.error:
        raise HelloError(DECODE_ERROR, "the name is cut off") from None
    if listed != len(body) - 2 or size != len(body) - 5:
        raise HelloError(DECODE_ERROR, "the name's length is wrong")
    if kind != 0:
        raise HelloError(DECODE_ERROR, "the name's type is not host_name")
    name = body[5:].lower().removesuffix(b".")
    if _ADDRESS.fullmatch(name):
        return ""  # RFC 6066 3 forbids it, but some clients send it: it names no host
    if len(name) > _NAME_BYTES_MAX or not _NAME.fullmatch(name):
        raise HelloError(UNRECOGNIZED_NAME, "the name is not a valid host name")
    return name.decode("ascii")


def _protocols(body: _Reader) -> tuple[bytes, ...]:
    listed = _Reader(body.vector(2))
    body.end()
    protocols = []
    while listed:
        name = listed.vector(1)
        if not name:
            raise HelloError(DECODE_ERROR, "a protocol's name is empty")
        protocols.append(name)
    if not protocols:
        raise HelloError(DECODE_ERROR, "no protocol is named")
    return tuple(protocols)
