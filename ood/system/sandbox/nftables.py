"""Keeps a table in the kernel's packet filter as ood wrote it.

It is written by netlink, so it needs no program, and a change holds when the call returns.
"""

from __future__ import annotations

import os
import socket
import struct
from abc import ABC, abstractmethod
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from typing import Generic, TypeVar

from ood.common import netlink
from ood.common.netlink import encode_attribute
from ood.system.sandbox.expressions import nested, number, text, value

ELEMENTS_MAX = 1000
"""Elements in one message: an attribute holds less than 64 KiB."""
ANSWER_BYTES_MAX = 1 << 16
"""More than the kernel puts into one datagram."""
NETLINK_NETFILTER, CHANGES = 12, 1 << 6
"""The protocol, and its multicast group for changes of the ruleset."""
INPUT, OUTPUT = "input", "output"
"""The chains that get all incoming, and all outgoing packets."""
USER_KEY, PORT_KEY = (24, 4), (13, 2)
USER_AND_PORT_KEY, TWO_PORTS_KEY = (24 << 6 | 13, 8), (13 << 6 | 13, 8)
"""Type and length of a set's keys."""

_SOL_NETLINK, _SO_SNDBUFFORCE = 270, 32
_SUBSYSTEM, _BATCH_BEGIN, _BATCH_END = 10, 16, 17
_NEW_TABLE, _GET_TABLE, _DELETE_TABLE, _NEW_CHAIN, _GET_CHAIN = 0, 1, 2, 3, 4
_NEW_RULE, _GET_RULE, _NEW_SET, _GET_GENERATION = 6, 7, 9, 16
_NEW_ELEMENTS, _GET_ELEMENTS, _DELETE_ELEMENTS = 12, 13, 14
_CREATE, _APPEND = 0x400, 0x800
_BOTH_FAMILIES = 1
_HOOKS = {INPUT: 1, OUTPUT: 3}
_OWNED_BY_SOCKET = 2
_EXPIRING_AND_DYNAMIC = 0x30
_HOST_BYTE_ORDER = struct.pack("=BBI", 0, 4, 1)
"""Without this note on a set of users, nft(8) would list and save other ids."""

Rules = TypeVar("Rules")


class NftTable(ABC, Generic[Rules]):
    """Base class for an nftables table that ood writes and keeps up to date.

    The table outlives this process, as workers do.

    :cvar static_sets: the names of the sets that ood fills itself, and checks for outside changes.
    :cvar hook: the chain in which packets enter the table.
    :cvar priority: the netfilter priority of that chain.
    :ivar applied: the rules that were last written; None if that failed.
    """

    hook = OUTPUT
    priority = 0
    static_sets: Collection[str] = ()

    def __init__(self, name: str) -> None:
        self._named = text(1, name)
        self._socket: socket.socket | None = None
        self._generation = 0
        self._listing: list[bytes] | None = None
        self.applied: Rules | None = None

    def apply(self, rules: Rules) -> None:
        """Write the table if it differs from ``rules``, whoever changed it. Empty rules remove it.

        :raises OSError: the kernel refused.
        """
        before, self.applied = self.applied, None
        generation = self._read_generation()
        if self._listing is None or (
            generation != self._generation and self._listing != self._read_listing()
        ):
            before = None
        if rules != before:
            self._commit(self._changes(before, rules))
            generation, self._listing = generation + 1, self._read_listing()
            if generation != self._read_generation():  # it may include another program's change
                self._listing = None
        self.applied, self._generation = rules, generation

    def remove(self) -> None:
        if self.applied:
            with suppress(OSError):
                self._commit(self._removal())
        if self._socket is not None:
            self._socket.close()
        self._socket = self.applied = None

    @abstractmethod
    def _contents(self, rules: Rules) -> Iterator[bytes]:
        """Yield the messages that fill a new table."""

    def _changes(self, _before: Rules | None, after: Rules, /) -> Iterator[bytes]:
        yield from self._removal()
        if after:
            yield _message(_NEW_TABLE, self._named)
            yield self._base_chain()
            yield from self._contents(after)

    # -- messages

    def _removal(self) -> list[bytes]:
        return [_message(kind, self._named) for kind in (_NEW_TABLE, _DELETE_TABLE)]

    def _chain(self, name: str, hook: bytes = b"") -> bytes:
        return _message(_NEW_CHAIN, self._named + text(3, name) + hook)

    def _base_chain(self) -> bytes:
        hook = nested(4, number(1, _HOOKS[self.hook]), number(2, self.priority % (1 << 32)))
        return self._chain(self.hook, hook + text(7, "filter"))

    def _rule(self, chain: str, *expressions: bytes) -> bytes:
        payload = self._named + text(2, chain) + nested(4, *expressions)
        return _message(_NEW_RULE, payload, _CREATE | _APPEND)

    def _set(self, name: str, key: tuple[int, int], timeout_ms: int = 0) -> bytes:
        """Encode the message that creates a set.

        :param timeout_ms: for a set that rules fill, the lifetime of its elements.
        """
        fields = text(2, name) + number(4, key[0]) + number(5, key[1]) + number(10, 0)
        if key == USER_KEY:
            fields += encode_attribute(13, _HOST_BYTE_ORDER)
        if timeout_ms:
            fields += number(3, _EXPIRING_AND_DYNAMIC)
            fields += encode_attribute(11, struct.pack("!Q", timeout_ms))
        return _message(_NEW_SET, self._named + fields)

    def _elements(self, name: str, old: set[bytes], new: set[bytes]) -> Iterator[bytes]:
        for kind, keys in ((_DELETE_ELEMENTS, old - new), (_NEW_ELEMENTS, new - old)):
            elements = [nested(1, value(1, key)) for key in keys]
            for start in range(0, len(elements), ELEMENTS_MAX):
                listed = nested(3, *elements[start : start + ELEMENTS_MAX])
                yield _message(kind, self._named + text(2, name) + listed)

    # -- the kernel

    def _read_generation(self) -> int:
        """Return the number of transactions that have changed any table."""
        (answer,) = _checked(self._exchange(_message(_GET_GENERATION, b"", 0)))
        return int.from_bytes(netlink.decode_attributes(answer.payload)[1], "big")

    def _read_listing(self) -> list[bytes]:
        listing = [*self._dump(_GET_TABLE), *self._dump(_GET_CHAIN), *self._dump(_GET_RULE)]
        for name in self.static_sets:
            lists = (
                netlink.decode_attributes(one)[3]
                for one in self._dump(_GET_ELEMENTS, text(2, name))
            )
            elements = (element for one in lists for _, element in netlink.iter_attributes(one))
            listing += [name.encode(), *sorted(elements)]
        return listing

    def _dump(self, kind: int, selector: bytes = b"") -> list[bytes]:
        answers = self._exchange(_message(kind, self._named + selector, netlink.DUMP))
        return [answer.payload for answer in answers if answer.payload.startswith(self._named)]

    def _commit(self, changes: Iterable[bytes]) -> None:
        begin, end = (_header(kind, 0, b"", _SUBSYSTEM) for kind in (_BATCH_BEGIN, _BATCH_END))
        _checked(self._exchange(b"".join((begin, *changes, end))))

    def _exchange(self, request: bytes) -> list[netlink.NetlinkMessage]:
        """Send a request; return the answers, which the kernel has queued by then."""
        if self._socket is None:  # it stays open, because closing waits for the kernel's clean-up
            kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
            self._socket = socket.socket(socket.AF_NETLINK, kind, NETLINK_NETFILTER)
            self._socket.setsockopt(_SOL_NETLINK, netlink.CAP_ACK, 1)
        if len(request) > ANSWER_BYTES_MAX:
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_SNDBUFFORCE, 2 * len(request))
        self._socket.send(request)
        answers: list[netlink.NetlinkMessage] = []
        with suppress(BlockingIOError):
            while True:
                answers += netlink.decode_messages(self._socket.recv(ANSWER_BYTES_MAX))
        return answers


class TemporaryInputTable(NftTable[Sequence[bytes]]):
    """Rules for incoming packets, which the kernel removes when this process ends (Linux 5.12)."""

    hook = INPUT

    def _changes(
        self, _before: Sequence[bytes] | None, after: Sequence[bytes], /
    ) -> Iterator[bytes]:
        yield _message(_NEW_TABLE, self._named + number(2, _OWNED_BY_SOCKET))
        yield from self._contents(after)

    def _contents(self, rules: Sequence[bytes]) -> Iterator[bytes]:
        yield self._base_chain()
        yield from (self._rule(INPUT, rule) for rule in rules)

    def _removal(self) -> list[bytes]:
        return [_message(_DELETE_TABLE, self._named)]


def _checked(answers: Sequence[netlink.NetlinkMessage]) -> Sequence[netlink.NetlinkMessage]:
    for answer in answers:
        if answer.error:
            raise OSError(answer.error, os.strerror(answer.error))
    return answers


def _message(kind: int, payload: bytes, flags: int | None = None) -> bytes:
    if flags is None:
        flags = 0 if kind in (_DELETE_TABLE, _DELETE_ELEMENTS) else _CREATE
    return _header(_SUBSYSTEM << 8 | kind, flags, payload, 0)


def _header(kind: int, flags: int, payload: bytes, resource: int) -> bytes:
    body = struct.pack("!BBH", _BOTH_FAMILIES, 0, resource) + payload
    length = netlink.HEADER_BYTES + len(body)
    return struct.pack("=IHHII", length, kind, flags | netlink.REQUEST, 0, 0) + body
