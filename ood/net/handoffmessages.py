"""Hand-off messages of the join protocol, shared by the service and its proxy processes."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Annotated, Any

import msgspec
from msgspec import Meta

MESSAGE_BYTES_MAX = 65_536
"""Longest message in both directions, by the protocol."""
Count = Annotated[int, Meta(ge=0, lt=1 << 53)]


class InvalidMessageError(ValueError):
    """A worker's message violates the join protocol."""


class Ack(msgspec.Struct, frozen=True):
    """A worker's acknowledgement of the handed-off connections up to number ``n``."""

    n: Count


class Nack(msgspec.Struct, frozen=True):
    """A worker's refusal of handed-off connection ``n``; ``full`` if it had no free descriptor."""

    n: Annotated[int, Meta(ge=1, lt=1 << 53)]
    full: bool = False


class Backlog(msgspec.Struct, frozen=True):
    """A worker's warning that handed-off requests pile up, and now take ``ms``.

    :ivar path: of one such request; workers of earlier releases don't send it.
    """

    ms: Count
    method: str = ""
    path: str = ""


KINDS: Mapping[str, type[msgspec.Struct]] = {"ack": Ack, "nack": Nack}

_decode_object = msgspec.json.Decoder(dict[str, Any]).decode  # noqa: TID251 - workers' messages


def decode(line: bytes, kinds: Mapping[str, type[msgspec.Struct]] = KINDS) -> msgspec.Struct | None:
    """Decode a worker's JSON message; return None for an unknown kind.

    :raises InvalidMessageError: it is invalid.
    """
    try:
        plain = _decode_object(line)
        kind = kinds.get(str(plain.get("ood")))
        return None if kind is None else msgspec.convert(plain, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise InvalidMessageError(str(error)) from None


def connection_message(server: int, *, ktls: bool = False) -> bytes:
    """Return the two bytes that hand a connection to a worker's server number ``server``.

    :param ktls: whether the connection uses kernel TLS.
    """
    return bytes((ord("T" if ktls else "C"), 64 + server))


def check_protocol(condition: bool, problem: str) -> None:
    """Check a requirement of the join protocol on a worker's message.

    :raises InvalidMessageError: ``condition`` is false.
    """
    if not condition:
        raise InvalidMessageError(problem)
