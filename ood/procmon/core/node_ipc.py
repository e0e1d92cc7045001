"""Messages of Node's cluster channel, from the primary's point of view.

Node sends one JSON object a line. Names and numbers are Node's, the same from Node 16 to 26.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

import msgspec

MESSAGE_BYTES_MAX = 1 << 20
"""Longest message: an app's ``process.send`` may be large, but ood only looks for ``ready``."""

_decode = msgspec.json.Decoder().decode  # noqa: TID251 - Node's messages
_encode = msgspec.json.Encoder().encode

HANDLE_ACK = b'{"cmd":"NODE_HANDLE_ACK"}\n'
"""Acknowledges a message with a descriptor."""

_WORKER = re.compile(r"""\bcluster[\w.'")]*\.worker\.""")


def needs_cluster_worker(err: Iterable[str]) -> bool:
    """Whether an app crashed because it expects ``cluster.worker`` to be set, as under PM2.

    :param err: its last lines; Node shows the source of the error.
    """
    text = "\n".join(err)
    return "TypeError: Cannot read prop" in text and _WORKER.search(text) is not None


@dataclass(frozen=True)
class ListenQuery:
    """A Node cluster worker's request for a listening handle, sent by ``server.listen()``."""

    seq: int
    address: str | None
    port: int
    address_type: int | str
    index: int
    fd: int | None
    data: Any

    @property
    def key(self) -> str:
        """Node's key for this server, equal in all workers."""
        return f"{self.address}:{self.port}:{self.address_type}:{self.fd}:{self.index}"


@dataclass(frozen=True)
class ServerListening:
    """A Node cluster worker's message that a server is listening.

    Node repeats its query, with the actual port if it asked for 0.
    """

    query: ListenQuery


@dataclass(frozen=True)
class ServerClosed:
    """A Node cluster worker's message that the server ``key`` was closed."""

    key: str


@dataclass(frozen=True)
class ExitedAfterDisconnect:
    """A Node cluster worker's message that it is exiting on purpose; it waits for a reply."""

    seq: int


@dataclass(frozen=True)
class Ack:
    """A Node cluster worker's reply that accepts or refuses the message ``seq``."""

    seq: int
    accepted: bool


@dataclass(frozen=True)
class HandleAck:
    """Node's reply that says whether a file descriptor sent to the worker has arrived."""

    arrived: bool


@dataclass(frozen=True)
class UnexpectedHandle:
    """A worker's IPC message that carries a file descriptor, which ood doesn't accept."""


@dataclass(frozen=True)
class PreloadUnsupported:
    """A worker's IPC message that the preload module doesn't work with its Node version."""

    why: str


@dataclass(frozen=True)
class AppMessage:
    """A message from the app: ``process.send(value)``."""

    value: Any


Message = (
    ListenQuery
    | ServerListening
    | ServerClosed
    | ExitedAfterDisconnect
    | Ack
    | HandleAck
    | UnexpectedHandle
    | PreloadUnsupported
    | AppMessage
)


def _integer(value: Any) -> int:
    return value if type(value) is int and -1 <= value < 1 << 53 else -1


def _query(plain: dict[str, Any]) -> ListenQuery:
    address, kind, fd = plain.get("address"), plain.get("addressType"), plain.get("fd")
    return ListenQuery(
        seq=_integer(plain.get("seq")),
        address=address if isinstance(address, str) and len(address) <= 256 else None,
        port=_integer(plain.get("port")),
        address_type=kind if kind in (4, 6, "udp4", "udp6") else -1,
        index=_integer(plain.get("index")),
        fd=None if fd is None else _integer(fd),
        data=plain.get("data"),
    )


def _cluster(plain: dict[str, Any]) -> Message | None:
    if "ack" in plain:
        return Ack(_integer(plain["ack"]), plain.get("accepted") is True)
    act = plain.get("act")
    if act == "queryServer":
        return _query(plain)
    if act == "listening":
        return ServerListening(_query(plain))
    if act == "close":
        return ServerClosed(str(plain.get("key")))
    if act == "exitedAfterDisconnect":
        return ExitedAfterDisconnect(_integer(plain.get("seq")))
    return None


def decode(line: bytes) -> Message | None:
    """Decode a message from Node's IPC channel; return None if it needs no answer.

    :raises ValueError: it isn't JSON.
    """
    try:
        plain = _decode(line)
    except (msgspec.MsgspecError, RecursionError) as error:
        raise ValueError(str(error)) from None
    command = plain.get("cmd") if isinstance(plain, dict) else None
    if not isinstance(command, str) or not command.startswith("NODE_"):
        return AppMessage(plain)
    if command == "NODE_CLUSTER":
        return _cluster(plain)
    if command == "NODE_HANDLE":
        return UnexpectedHandle()
    if command in ("NODE_HANDLE_ACK", "NODE_HANDLE_NACK"):
        return HandleAck(arrived=command == "NODE_HANDLE_ACK")
    if command == "NODE_OOD" and plain.get("ood") == "unfit":
        return PreloadUnsupported(str(plain.get("why"))[:200])
    return None


def _line(message: dict[str, Any]) -> bytes:
    return _encode(message) + b"\n"


def _with_handle(kind: str, message: dict[str, Any]) -> bytes:
    return _line({"cmd": "NODE_HANDLE", "type": kind, "msg": message})


def _reply(query: ListenQuery, seq: int, data: Any) -> dict[str, Any]:
    head = {"cmd": "NODE_CLUSTER", "errno": 0, "key": query.key}
    return {**head, "ack": query.seq, "data": data, "seq": seq}


def listen_reply(query: ListenQuery, seq: int, data: Any) -> bytes:
    """Encode the reply to a worker's ``listen()``: connections will be handed over one by one."""
    address = query.address or "::"
    family = "IPv6" if ":" in address else "IPv4"
    sockname = {"address": address, "family": family, "port": query.port}
    return _line({**_reply(query, seq, data), "sockname": sockname})


def shared_handle_reply(query: ListenQuery, seq: int, data: Any) -> bytes:
    """Encode the reply to a worker's ``listen()`` that accompanies a real socket."""
    kind = "dgram.Native" if isinstance(query.address_type, str) else "net.Native"
    return _with_handle(kind, _reply(query, seq, data))


def error_reply(query: ListenQuery, seq: int, errno: int) -> bytes:
    """Encode the reply that fails a worker's ``listen()``; ``errno`` is positive, as in Python."""
    return _line({**_reply(query, seq, None), "errno": -errno})


def encode_ack(seq: int) -> bytes:
    """Encode the acknowledgement of a Node cluster worker's message ``seq``."""
    return _line({"cmd": "NODE_CLUSTER", "ack": seq})


def encode_new_connection(key: str, seq: int) -> bytes:
    """Encode the message that accompanies a connection handed to a worker's server ``key``."""
    message = {"cmd": "NODE_CLUSTER", "act": "newconn", "key": key, "seq": seq}
    return _with_handle("net.Native", message)


def encode_disconnect(seq: int) -> bytes:
    """Encode the message that asks a Node cluster worker to close its servers and exit."""
    return _line({"cmd": "NODE_CLUSTER", "act": "disconnect", "seq": seq})
