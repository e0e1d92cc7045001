"""Netlink and generic netlink messages.

Numbers are in the machine's byte order, as in the kernel.
"""

from __future__ import annotations

from collections.abc import Iterator
from struct import Struct
from typing import NamedTuple

CONTROL_FAMILY = 0x10
"""The family that resolves names of other families."""

NOOP, ERROR, DONE = 1, 2, 3
"""Message types of netlink itself."""

REQUEST, ACK = 0x01, 0x04
DUMP = 0x300
DUMP_INTERRUPTED = 0x10
"""Flag of a dump during which the table changed."""

CAP_ACK = 10
"""Socket option: acknowledgements without a copy of the request."""

_GET_FAMILY = 3
_FAMILY_ID, _FAMILY_NAME = 1, 2
_TYPE_MASK = 0x3FFF
"""The upper two bits of an attribute's type are flags."""

_HEADER = Struct("=IHHIIBBH")
_MESSAGE = Struct("=IHHII")
_ATTRIBUTE = Struct("=HH")
_INT = Struct("=i")
_SHORT = Struct("=H")

HEADER_BYTES = 16
GENERIC_BYTES = 4


class NetlinkError(Exception):
    """The data is not a valid netlink message."""


class NetlinkMessage(NamedTuple):
    """A decoded netlink message from the kernel.

    :ivar command: the generic command; 0 for messages of netlink itself.
    :ivar error: errno of an acknowledgement (0 is success), None for other messages.
    :ivar payload: the attributes, after all headers.
    """

    type: int
    flags: int
    sequence: int
    command: int
    payload: bytes
    error: int | None = None


def encode_attribute(kind: int, value: bytes) -> bytes:
    """Encode a netlink attribute, padded to four bytes."""
    length = len(value) + 4
    return _ATTRIBUTE.pack(length, kind) + value + b"\0" * (-length % 4)


def encode_request(family: int, command: int, flags: int, sequence: int, payload: bytes) -> bytes:
    """Encode a request to version 1 of a generic netlink family."""
    length = HEADER_BYTES + GENERIC_BYTES + len(payload)
    return _HEADER.pack(length, family, flags | REQUEST, sequence, 0, command, 1, 0) + payload


def decode_messages(data: bytes) -> Iterator[NetlinkMessage]:
    """Yield the netlink messages in a datagram."""
    at, end = 0, len(data)
    while at < end:
        if end - at < HEADER_BYTES:
            raise NetlinkError(f"{end - at} bytes are too few for a header")
        length, kind, flags, sequence, _ = _MESSAGE.unpack_from(data, at)
        if length < HEADER_BYTES or at + length > end:
            raise NetlinkError(f"a message of {length} bytes where {end - at} are left")
        yield _message(data[at + HEADER_BYTES : at + length], kind, flags, sequence)
        at += length + 3 & ~3


def _message(body: bytes, kind: int, flags: int, sequence: int) -> NetlinkMessage:
    if kind in {ERROR, DONE}:
        if len(body) < 4:
            raise NetlinkError("an acknowledgement without a status")
        error = -_INT.unpack_from(body)[0]
        return NetlinkMessage(kind, flags, sequence, 0, body[4:], error)
    if kind == NOOP:
        return NetlinkMessage(kind, flags, sequence, 0, body)
    if len(body) < GENERIC_BYTES:
        raise NetlinkError("a generic message without a command")
    return NetlinkMessage(kind, flags, sequence, body[0], body[GENERIC_BYTES:])


def decode_attributes(data: bytes) -> dict[int, bytes]:
    """Decode netlink attributes by type; the last of duplicates wins."""
    return dict(iter_attributes(data))


def iter_attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and value of each netlink attribute."""
    at, end = 0, len(data)
    unpack = _ATTRIBUTE.unpack_from
    while at + 4 <= end:
        length, kind = unpack(data, at)
        if length < 4 or at + length > end:
            raise NetlinkError(f"an attribute of {length} bytes where {end - at} are left")
        yield kind & _TYPE_MASK, data[at + 4 : at + length]
        at += length + 3 & ~3


def encode_family_request(name: str, sequence: int) -> bytes:
    """Encode the request that looks up a generic netlink family's ID by name."""
    wanted = encode_attribute(_FAMILY_NAME, name.encode() + b"\0")
    return encode_request(CONTROL_FAMILY, _GET_FAMILY, 0, sequence, wanted)


def decode_family_id(message: NetlinkMessage) -> int:
    """Return the generic netlink family ID in the reply to :func:`encode_family_request`."""
    number: int = _SHORT.unpack(decode_attributes(message.payload)[_FAMILY_ID])[0]
    return number
