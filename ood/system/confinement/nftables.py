"""Tables in the kernel's packet filter that limit where users can connect.

They are written by netlink, so they need no program, and a change holds when the call returns.
"""

from __future__ import annotations

import os
import socket
import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

from ood.common import netlink
from ood.common.netlink import attribute
from ood.model.values.networks import Network

ELEMENTS_MAX = 1000
"""Elements in one message: an attribute holds less than 64 KiB."""
ANSWER_BYTES_MAX = 1 << 16
"""More than the kernel puts into one datagram."""

_NETLINK_NETFILTER, _SOL_NETLINK, _SO_SNDBUFFORCE = 12, 270, 32
_SUBSYSTEM, _BATCH_BEGIN, _BATCH_END = 10, 16, 17
_NEW_TABLE, _DELETE_TABLE, _NEW_CHAIN, _NEW_RULE, _GET_RULE = 0, 2, 3, 6, 7
_NEW_SET, _NEW_ELEMENTS, _DELETE_ELEMENTS = 9, 12, 14
_CREATE, _APPEND, _NESTED = 0x400, 0x800, 0x8000
_BOTH_FAMILIES, _OUTPUT_HOOK, _LOOPBACK_INDEX = 1, 3, 1
_META_INTERFACE, _META_USER, _META_GROUP, _META_FAMILY, _META_PROTOCOL = 5, 10, 11, 15, 16
_EQUAL, _UNEQUAL, _AT_MOST, _AT_LEAST = 0, 1, 3, 5
_ACCEPT, _JUMP = 1, 0xFFFFFFFD
_NETWORK_HEADER = 1
_DESTINATIONS = {4: (socket.AF_INET, 16), 6: (socket.AF_INET6, 24)}
"""Family and offset of the destination address, by IP version."""
_TRANSPORT_HEADER, _PORT_OFFSET, _FLAGS_OFFSET = 2, 2, 13
_SYN, _SYN_AND_ACK = b"\x02", b"\x12"
_FIRST, _SECOND = 8, 9
"""Adjacent registers of four bytes."""
_USER_TYPE, _PORT_TYPE = 24, 13
_SETS = {
    "users": (_USER_TYPE, 4),
    "closed": (_PORT_TYPE, 2),
    "allowed": (_USER_TYPE << 6 | _PORT_TYPE, 8),
}
"""Type and length of each set's keys."""
_CHAIN = "output"


@dataclass(frozen=True)
class PortRules:
    """``users`` can't connect to the ports ``closed``, except for the pairs ``allowed``."""

    users: frozenset[int] = frozenset()
    closed: frozenset[int] = frozenset()
    allowed: frozenset[tuple[int, int]] = frozenset()

    def keys(self) -> dict[str, set[bytes]]:
        """Return the elements of each of the kernel's sets."""
        return {
            "users": {struct.pack("=I", user) for user in self.users},
            "closed": {struct.pack("!H", port) for port in self.closed},
            "allowed": {
                struct.pack("=I", user) + struct.pack("!Hxx", port) for user, port in self.allowed
            },
        }


@dataclass(frozen=True)
class Exemption:
    """Connections that a limited user may make; None matches any.

    :ivar ports: the first and last of a range.
    :ivar group: the primary group of the process.
    :ivar is_local: whether it holds only within this machine.
    """

    network: Network | None = None
    ports: tuple[int, int] | None = None
    group: int | None = None
    is_local: bool = False


class _Table:
    """The table outlives this process, as workers do. Each method may raise :class:`OSError`."""

    def __init__(self, name: str) -> None:
        self._named = _text(1, name)
        self._socket: socket.socket | None = None

    def has_rule(self) -> bool:
        """Whether the rule is still there: a firewall that reloads may remove all tables."""
        answers = self._exchange(_message(_GET_RULE, self._named, netlink.DUMP))
        return any(answer.error is None for answer in answers)

    def close(self) -> None:
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def _replace(self, contents: Sequence[bytes]) -> None:
        """Replace the table at once; without ``contents``, remove it."""
        new, delete = (_message(kind, self._named) for kind in (_NEW_TABLE, _DELETE_TABLE))
        hook = _nested(4, _number(1, _OUTPUT_HOOK), _number(2, 0))
        chain = _message(_NEW_CHAIN, self._named + _text(3, _CHAIN) + hook + _text(7, "filter"))
        self._commit([new, delete, *((new, chain, *contents) if contents else ())])

    def _rule(self, chain: str, *expressions: bytes) -> bytes:
        payload = self._named + _text(2, chain) + _nested(4, *expressions)
        return _message(_NEW_RULE, payload, _CREATE | _APPEND)

    def _commit(self, changes: Sequence[bytes]) -> None:
        begin, end = (_header(kind, 0, b"", _SUBSYSTEM) for kind in (_BATCH_BEGIN, _BATCH_END))
        for answer in self._exchange(b"".join((begin, *changes, end))):
            if answer.error:
                raise OSError(answer.error, os.strerror(answer.error))

    def _exchange(self, request: bytes) -> list[netlink.Message]:
        """Send a request; return the answers, which the kernel has queued by then."""
        if self._socket is None:  # it stays open, because closing waits for the kernel's clean-up
            kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
            self._socket = socket.socket(socket.AF_NETLINK, kind, _NETLINK_NETFILTER)
            self._socket.setsockopt(_SOL_NETLINK, netlink.CAP_ACK, 1)
        if len(request) > ANSWER_BYTES_MAX:
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, 2 * len(request))
        self._socket.send(request)
        answers: list[netlink.Message] = []
        with suppress(BlockingIOError):
            while True:
                answers += netlink.messages(self._socket.recv(ANSWER_BYTES_MAX))
        return answers


class PortTable(_Table):
    """Keeps users from local ports. With nft(8), its only rule reads::

    oif lo tcp flags & (syn | ack) == syn meta skuid @users tcp dport @closed
        meta skuid . tcp dport != @allowed reject with tcp reset
    """

    def replace(self, rules: PortRules) -> None:
        """Replace the table at once; remove it if no user is restricted."""
        contents = [*self._definition(), *self._differences(PortRules(), rules)]
        self._replace(contents if rules.users else ())

    def update(self, before: PortRules, after: PortRules) -> None:
        """Change a table that has the rules ``before``."""
        self._commit([*self._differences(before, after)])

    def _definition(self) -> Iterator[bytes]:
        for number, (name, (kind, length)) in enumerate(_SETS.items()):
            keys = _number(4, kind) + _number(5, length)
            yield _message(_NEW_SET, self._named + _text(2, name) + keys + _number(10, number))
        yield self._rule(_CHAIN, *_port_rule())

    def _differences(self, before: PortRules, after: PortRules) -> Iterator[bytes]:
        old, new = before.keys(), after.keys()
        for name in _SETS:
            yield from self._elements(_DELETE_ELEMENTS, name, [*old[name] - new[name]])
            yield from self._elements(_NEW_ELEMENTS, name, [*new[name] - old[name]])

    def _elements(self, kind: int, name: str, keys: Sequence[bytes]) -> Iterator[bytes]:
        for start in range(0, len(keys), ELEMENTS_MAX):
            elements = (_nested(1, _value(1, key)) for key in keys[start : start + ELEMENTS_MAX])
            yield _message(kind, self._named + _text(2, name) + _nested(3, *elements))


class OutgoingTable(_Table):
    """Refuses the connections and datagrams of users, except for their exemptions."""

    def replace(self, users: Mapping[int, Iterable[Exemption]]) -> None:
        self._replace([change for user in users for change in self._chain(user, users[user])])

    def _chain(self, user: int, exemptions: Iterable[Exemption]) -> Iterator[bytes]:
        chain = f"user_{user}"
        yield _message(_NEW_CHAIN, self._named + _text(3, chain))
        yield self._rule(chain, *_opens_connection(_UNEQUAL), _verdict(_ACCEPT))
        for exemption in exemptions:
            yield self._rule(chain, *_matches(exemption), _verdict(_ACCEPT))
        yield self._rule(chain, *_opens_connection(_EQUAL), _reset())
        yield self._rule(chain, _expression("reject", _number(1, 2), attribute(2, b"\1")))  # ICMP
        yield self._rule(_CHAIN, _meta_is(_META_USER, user), _verdict(_JUMP, _text(2, chain)))


def _matches(exemption: Exemption) -> Iterator[bytes]:
    if exemption.is_local:
        yield _meta_is(_META_INTERFACE, _LOOPBACK_INDEX)
    if exemption.group is not None:
        yield _meta_is(_META_GROUP, exemption.group)
    if (network := exemption.network) is not None:
        family, offset = _DESTINATIONS[network.version]
        yield _meta(_META_FAMILY) + _compare(bytes([family]))
        yield _field(offset, network.max_prefixlen // 8, _FIRST, _NETWORK_HEADER)
        yield _between(network.network_address.packed, network.broadcast_address.packed)
    if exemption.ports is not None:
        yield _field(_PORT_OFFSET, 2, _FIRST)
        yield _between(*(struct.pack("!H", port) for port in exemption.ports))


def _opens_connection(operator: int) -> Iterator[bytes]:
    """Match the first packet of a TCP connection; with ``_UNEQUAL``, its other packets."""
    yield _meta(_META_PROTOCOL) + _compare(bytes([socket.IPPROTO_TCP]))
    yield _field(_FLAGS_OFFSET, 1, _FIRST)
    in_place = (_number(1, _FIRST), _number(2, _FIRST), _number(3, 1))
    yield _expression("bitwise", *in_place, _value(4, _SYN_AND_ACK), _value(5, b"\0"))
    yield _compare(_SYN, operator)


def _port_rule() -> Iterator[bytes]:
    yield _meta_is(_META_INTERFACE, _LOOPBACK_INDEX)
    yield from _opens_connection(_EQUAL)
    yield _meta(_META_USER)
    yield _lookup("users")
    yield _field(_PORT_OFFSET, 2, _FIRST)
    yield _lookup("closed")
    yield _meta(_META_USER)
    yield _field(_PORT_OFFSET, 2, _SECOND)
    yield _lookup("allowed", inverted=True)
    yield _reset()


def _reset() -> bytes:
    return _expression("reject", _number(1, 1))


def _verdict(code: int, *chain: bytes) -> bytes:
    return _expression("immediate", _number(1, 0), _nested(2, _nested(2, _number(1, code), *chain)))


def _meta_is(key: int, value: int) -> bytes:
    return _meta(key) + _compare(struct.pack("=I", value))


def _meta(key: int) -> bytes:
    return _expression("meta", _number(1, _FIRST), _number(2, key))


def _field(offset: int, length: int, register: int, header: int = _TRANSPORT_HEADER) -> bytes:
    numbers = enumerate((register, header, offset, length), 1)
    return _expression("payload", *(_number(kind, number) for kind, number in numbers))


def _between(first: bytes, last: bytes) -> bytes:
    return _compare(first, _AT_LEAST) + _compare(last, _AT_MOST)


def _compare(value: bytes, operator: int = _EQUAL) -> bytes:
    return _expression("cmp", _number(1, _FIRST), _number(2, operator), _value(3, value))


def _lookup(name: str, *, inverted: bool = False) -> bytes:
    return _expression("lookup", _text(1, name), _number(2, _FIRST), _number(5, inverted))


def _expression(name: str, *attributes: bytes) -> bytes:
    return _nested(1, _text(1, name), _nested(2, *attributes))


def _nested(kind: int, *attributes: bytes) -> bytes:
    return attribute(kind | _NESTED, b"".join(attributes))


def _value(kind: int, value: bytes) -> bytes:
    return _nested(kind, attribute(1, value))


def _number(kind: int, number: int) -> bytes:
    return attribute(kind, struct.pack("!I", number))


def _text(kind: int, text: str) -> bytes:
    return attribute(kind, text.encode() + b"\0")


def _message(kind: int, payload: bytes, flags: int | None = None) -> bytes:
    if flags is None:
        flags = 0 if kind in (_DELETE_TABLE, _DELETE_ELEMENTS) else _CREATE
    return _header(_SUBSYSTEM << 8 | kind, flags, payload, 0)


def _header(kind: int, flags: int, payload: bytes, resource: int) -> bytes:
    body = struct.pack("!BBH", _BOTH_FAMILIES, 0, resource) + payload
    length = netlink.HEADER_BYTES + len(body)
    return struct.pack("=IHHII", length, kind, flags | netlink.REQUEST, 0, 0) + body
