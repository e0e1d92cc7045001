"""Encodes the matches and statements of nftables rules, for netlink."""

from __future__ import annotations

import socket
import struct

from ood.common.netlink import encode_attribute
from ood.model.values.networks import Network

USER, GROUP = 10, 11
"""Keys of :func:`meta` for the owner of a packet's socket."""
MARK = 3
"""Key of :func:`meta` for the ``SO_MARK`` of a local packet's socket."""
SYN, SYN_ACK = b"\x02", b"\x12"
SOURCE, DESTINATION = 0, 2
"""Offsets of the ports in a TCP or UDP header."""
FIRST, SECOND = 8, 9
"""Adjacent registers of four bytes, which together hold the key of a set."""
UPDATE, DELETE = 1, 2

_NESTED = 0x8000
_INPUT_INTERFACE, _OUTPUT_INTERFACE, _FAMILY, _PROTOCOL = 4, 5, 15, 16
_LOOPBACK_INDEX = 1
_EQUAL, _UNEQUAL, _AT_MOST, _AT_LEAST = 0, 1, 3, 5
_DROP, _ACCEPT, _JUMP = 0, 1, 0xFFFFFFFD
_NETWORK_HEADER, _TRANSPORT_HEADER, _FLAGS_OFFSET = 1, 2, 13
_DESTINATIONS = {4: (socket.AF_INET, 16), 6: (socket.AF_INET6, 24)}
"""Family and offset of the destination address, by IP version."""

# -- matches


def meta(key: int) -> bytes:
    """Encode an nftables expression that loads packet metadata into the first register."""
    return _expression("meta", number(1, FIRST), number(2, key))


def meta_is(key: int, wanted: int) -> bytes:
    """Encode an nftables match for packets whose metadata ``key`` equals ``wanted``."""
    return meta(key) + _compare(struct.pack("=I", wanted))


def is_local() -> bytes:
    """Encode an nftables match for packets sent over the loopback interface."""
    return meta_is(_OUTPUT_INTERFACE, _LOOPBACK_INDEX)


def is_from_other_host() -> bytes:
    """Encode an nftables match for packets that arrive on any interface but loopback."""
    return meta(_INPUT_INTERFACE) + _compare(struct.pack("=I", _LOOPBACK_INDEX), _UNEQUAL)


def is_tcp() -> bytes:
    """Encode an nftables match for TCP packets."""
    return meta(_PROTOCOL) + _compare(bytes([socket.IPPROTO_TCP]))


def is_handshake(flags: bytes, *, inverted: bool = False) -> bytes:
    """Encode an nftables match for TCP's ``SYN`` or ``SYN_ACK`` packets.

    :param inverted: match all other TCP packets instead.
    """
    in_place = (number(1, FIRST), number(2, FIRST), number(3, 1))
    mask = _expression("bitwise", *in_place, value(4, SYN_ACK), value(5, b"\0"))
    comparison = _compare(flags, _UNEQUAL if inverted else _EQUAL)
    return is_tcp() + _field(_FLAGS_OFFSET, 1, FIRST) + mask + comparison


def to_network(network: Network) -> bytes:
    """Encode an nftables match for packets addressed to ``network``."""
    family, offset = _DESTINATIONS[network.version]
    address = _field(offset, network.max_prefixlen // 8, FIRST, _NETWORK_HEADER)
    within = _between(network.network_address.packed, network.broadcast_address.packed)
    return meta(_FAMILY) + _compare(bytes([family])) + address + within


def to_ports(first: int, last: int) -> bytes:
    """Encode an nftables match for destination ports from ``first`` to ``last``."""
    return port(DESTINATION) + _between(struct.pack("!H", first), struct.pack("!H", last))


def port(offset: int, register: int = FIRST) -> bytes:
    """Encode an nftables expression that loads the ``SOURCE`` or ``DESTINATION`` port."""
    return _field(offset, 2, register)


def lookup(name: str, *, inverted: bool = False) -> bytes:
    """Encode an nftables match that looks up the loaded key in the set ``name``.

    :param inverted: match if the key is not in the set.
    """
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
    """Encode the nftables verdict that accepts a packet."""
    return _verdict(_ACCEPT)


def drop() -> bytes:
    """Encode the nftables verdict that drops a packet silently."""
    return _verdict(_DROP)


def jump(chain: str) -> bytes:
    """Encode the nftables verdict that jumps to another chain."""
    return _verdict(_JUMP, text(2, chain))


def reset() -> bytes:
    """Encode an nftables statement that rejects a packet with a TCP reset."""
    return _expression("reject", number(1, 1))


def unreachable() -> bytes:
    """Encode an nftables statement that rejects a packet with ICMP port unreachable."""
    return _expression("reject", number(1, 2), encode_attribute(2, b"\1"))


def change_set(operation: int, name: str) -> bytes:
    """Encode an nftables statement to ``UPDATE`` or ``DELETE`` the loaded key in a set.

    The rule ends here if the set is full.
    """
    return _expression("dynset", text(1, name), number(3, operation), number(4, FIRST))


def _verdict(code: int, *chain: bytes) -> bytes:
    return _expression("immediate", number(1, 0), nested(2, nested(2, number(1, code), *chain)))


# -- attributes


def _expression(name: str, *attributes: bytes) -> bytes:
    return nested(1, text(1, name), nested(2, *attributes))


def nested(kind: int, *attributes: bytes) -> bytes:
    """Encode a netlink attribute that contains other attributes."""
    return encode_attribute(kind | _NESTED, b"".join(attributes))


def value(kind: int, data: bytes) -> bytes:
    """Encode a netlink attribute with a constant nftables data value."""
    return nested(kind, encode_attribute(1, data))


def number(kind: int, integer: int) -> bytes:
    """Encode a netlink attribute with a 32-bit big-endian integer."""
    return encode_attribute(kind, struct.pack("!I", integer))


def text(kind: int, string: str) -> bytes:
    """Encode a netlink attribute with a NUL-terminated string."""
    return encode_attribute(kind, string.encode() + b"\0")
