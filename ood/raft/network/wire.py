"""Messages between members and clients, as bytes.

The type of a call is one of the words below; its arguments are msgpack.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import msgspec

from ood.raft.core.types import Message
from ood.raft.errors import FrameError

# Both sides of a connection must speak the same version; see docs/internals/raft.md.
PROTOCOL_VERSION = 1

HELLO = "hello"
MESSAGES = "raft"
COMMAND = "command"
QUERY = "query"
LEADER = "leader"
JOIN = "join"
JOIN_LEARNER = "join-learner"
LEAVE = "leave"
TRANSFER = "transfer"
STATUS = "status"


class Hello(msgspec.Struct, frozen=True, array_like=True):
    """The first call on every connection, and its answer.

    :ivar id: the sender's id; with TLS the certificate has to include it.
    :ivar incarnation: identifies the sender's disk; empty for a client.
    :ivar address: where the sender can be connected to; ``None`` for a client.
    :ivar empty: the sender has no log yet, so it can join.
    :ivar removed: set in the response to a member that was removed.
    :ivar replaced: set in the response to a member that is recorded with another incarnation.
    :ivar origin: identifies the first members of the sender's log; empty if that is unknown.
    """

    version: int
    cluster: str
    id: str
    incarnation: str = ""
    address: Any = None
    empty: bool = False
    removed: bool = False
    origin: str = ""
    replaced: bool = False


class Command(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A command that is forwarded to the leader.

    :ivar delivery: identifies this delivery, so that a transport may repeat it without harm.
    """

    data: bytes
    session: str | None = None
    sequence: int = 0
    delivery: str = ""


_encoder = msgspec.msgpack.Encoder()
_messages = msgspec.msgpack.Decoder(list[Message])
_hello = msgspec.msgpack.Decoder(Hello)
_command = msgspec.msgpack.Decoder(Command)

encode = _encoder.encode


def encode_messages(messages: Sequence[Message]) -> bytes:
    """Encode messages for one member as one body."""
    return _encoder.encode(messages)


def decode_messages(body: bytes) -> list[Message]:
    """Decode the Raft messages in a frame's body.

    :raises FrameError: the body is invalid.
    """
    return _decode(_messages, body)  # type: ignore[no-any-return]


def decode_hello(body: bytes) -> Hello:
    return _decode(_hello, body)  # type: ignore[no-any-return]


def decode_command(body: bytes) -> Command:
    return _decode(_command, body)  # type: ignore[no-any-return]


def decode(body: bytes) -> Any:
    return _decode(_any, body)


_any: msgspec.msgpack.Decoder[Any] = msgspec.msgpack.Decoder()


def _decode(decoder: msgspec.msgpack.Decoder[Any], body: bytes) -> Any:
    try:
        return decoder.decode(body)
    except msgspec.MsgspecError as error:
        raise FrameError(f"arguments that can't be decoded: {error}") from error
