"""Encodes the matches and statements of nftables rules, for netlink."""

from __future__ import annotations

import socket
import struct

from ood.common.netlink import encode_attribute
from ood.model.values.networks import Network

USER, GROUP = 10, 11
"""Keys of :func:`meta` for the owner of a packet's socket."""
SYN, SYN_ACK = b"\x02", b"\x12"
SOURCE, DESTINATION = 0, 2
"""Offsets of the ports in a TCP or UDP header."""
FIRST, SECOND = 8, 9
"""Adjacent registers of four bytes, which together hold the key of a set."""
UPDATE, DELETE = 1, 2

_NESTED = 0x8000
_INTERFACE, _FAMILY, _PROTOCOL = 5, 15, 16
_LOOPBACK_INDEX = 1
_EQUAL, _UNEQUAL, _AT_MOST, _AT_LEAST = 0, 1, 3, 5
_ACCEPT, _JUMP = 1, 0xFFFFFFFD
_NETWORK_HEADER, _TRANSPORT_HEADER, _FLAGS_OFFSET = 1, 2, 13
_DESTINATIONS = {4: (socket.AF_INET, 16), 6: (socket.AF_INET6, 24)}
"""Family and offset of the destination address, by IP version."""

# -- matches


def meta(key: int) -> bytes:
    return _expression("meta", number(1, FIRST), number(2, key))


def meta_is(key: int, wanted: int) -> bytes:
    return meta(key) + _compare(struct.pack("=I", wanted))


def is_local() -> bytes:
    return meta_is(_INTERFACE, _LOOPBACK_INDEX)


def is_tcp() -> bytes:
    return meta(_PROTOCOL) + _compare(bytes([socket.IPPROTO_TCP]))


def is_handshake(flags: bytes, *, inverted: bool = False) -> bytes:
    """Match a TCP connection's ``SYN`` or ``SYN_ACK``; if ``inverted``, its other packets."""
    in_place = (number(1, FIRST), number(2, FIRST), number(3, 1))
    mask = _expression("bitwise", *in_place, value(4, SYN_ACK), value(5, b"\0"))
    comparison = _compare(flags, _UNEQUAL if inverted else _EQUAL)
    return is_tcp() + _field(_FLAGS_OFFSET, 1, FIRST) + mask + comparison


def to_network(network: Network) -> bytes:
    family, offset = _DESTINATIONS[network.version]
    address = _field(offset, network.max_prefixlen // 8, FIRST, _NETWORK_HEADER)
    within = _between(network.network_address.packed, network.broadcast_address.packed)
    return meta(_FAMILY) + _compare(bytes([family])) + address + within


def to_ports(first: int, last: int) -> bytes:
    return port(DESTINATION) + _between(struct.pack("!H", first), struct.pack("!H", last))


def port(offset: int, register: int = FIRST) -> bytes:
    return _field(offset, 2, register)


def lookup(name: str, *, inverted: bool = False) -> bytes:
    return _expression("lookup", text(1, name), number(2, FIRST), number(5, inverted))


def _field(offset: int, length: int, register: int, header: int = _TRANSPORT_HEADER) -> bytes:
    fields = enumerate((register, header, offset, length), 1)
    return _expression("payload", *(number(*field) for field in fields))


def _between(first: bytes, last: bytes) -> bytes:
    if first == last:
        return _compare(first)
    return _compare(first, _AT_LEAST) + _compare(last, _AT_MOST)


def _compare(data: bytes, operator: int = _EQUAL) -> bytes:
    return _expression("cmp", number(1, FIRST), number(2, operator), value(3, data))


# -- statements


def accept() -> bytes:
    return _verdict(_ACCEPT)


def jump(chain: str) -> bytes:
    return _verdict(_JUMP, text(2, chain))


def reset() -> bytes:
    return _expression("reject", number(1, 1))


def unreachable() -> bytes:
    return _expression("reject", number(1, 2), encode_attribute(2, b"\1"))


def change_set(operation: int, name: str) -> bytes:
    """``UPDATE`` or ``DELETE`` the key in the registers. The rule ends here if the set is full."""
    return _expression("dynset", text(1, name), number(3, operation), number(4, FIRST))


def _verdict(code: int, *chain: bytes) -> bytes:
    return _expression("immediate", number(1, 0), nested(2, nested(2, number(1, code), *chain)))


# -- attributes


def _expression(name: str, *attributes: bytes) -> bytes:
    return nested(1, text(1, name), nested(2, *attributes))


def nested(kind: int, *attributes: bytes) -> bytes:
    return encode_attribute(kind | _NESTED, b"".join(attributes))


def value(kind: int, data: bytes) -> bytes:
    return nested(kind, encode_attribute(1, data))


def number(kind: int, integer: int) -> bytes:
    return encode_attribute(kind, struct.pack("!I", integer))


def text(kind: int, string: str) -> bytes:
    return encode_attribute(kind, string.encode() + b"\0")
