"""A generic netlink socket.

The kernel handles a request within ``send``, so replies are ready when it returns and nothing here
needs a reactor.
"""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Sequence
from struct import Struct
from typing import Protocol

from ood.common.netlink import (
    ACK,
    CAP_ACK,
    DONE,
    DUMP_INTERRUPTED,
    ERROR,
    NetlinkMessage,
    decode_family_id,
    decode_messages,
    encode_family_request,
    encode_request,
)
from ood.errors import UnavailableError

NETLINK_GENERIC = 16
SOL_NETLINK = 270

RECEIVE_BYTES = 65536
"""The kernel never puts more into one datagram of a dump (32 KiB today)."""

BATCH_REQUESTS = 100
"""Requests in a datagram: their acknowledgements fit into the smallest default receive buffer,
and larger batches are hardly faster.
"""

ANSWER_SECONDS = 5
"""Reply timeout, so that a broken kernel can't hang the reactor."""

DUMP_ATTEMPTS = 5
"""Attempts to read a table that changes during the dump."""

_TIMEVAL = Struct("@ll")


class IpvsUnavailableError(UnavailableError):
    """IPVS is missing or can't be configured."""

    code = "ipvs_unavailable"
    http_status = 503


class NetlinkTransport(Protocol):
    """Carries datagrams to the kernel, or to a fake."""

    def send(self, data: bytes) -> object: ...

    def recv(self, size: int) -> bytes: ...

    def close(self) -> None: ...


def open_transport() -> NetlinkTransport:
    """Open a generic netlink socket with a receive timeout."""
    try:
        sock = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_GENERIC)
    except OSError as error:
        raise IpvsUnavailableError(f"netlink can't be used: {error.strerror}") from error
    sock.bind((0, 0))
    sock.setsockopt(SOL_NETLINK, CAP_ACK, 1)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, _TIMEVAL.pack(ANSWER_SECONDS, 0))
    return sock


class NetlinkChannel:
    """A synchronous client for one generic netlink family, such as IPVS.

    :ivar family: the family's number in this kernel.
    """

    def __init__(self, transport: NetlinkTransport, family: str) -> None:
        self._transport = transport
        self._sequence = 0
        self.family = self._find(family)

    def _find(self, family: str) -> int:
        self._sequence += 1
        self._transport.send(encode_family_request(family, self._sequence))
        for message in self._answers(self._sequence):
            if message.error is not None:
                raise IpvsUnavailableError(
                    f"this kernel has no {family}: {os.strerror(message.error)}",
                    "load the module ip_vs, or set balancerEngine to userspace",
                )
            return decode_family_id(message)
        raise AssertionError("unreachable: _answers yields or raises")  # pragma: no cover

    def change(self, commands: Sequence[tuple[int, bytes]]) -> list[int]:
        """Send changes, batched into datagrams; return their errnos (0 is success)."""
        outcomes: list[int] = []
        for begin in range(0, len(commands), BATCH_REQUESTS):
            outcomes += self._batch(commands[begin : begin + BATCH_REQUESTS])
        return outcomes

    def _batch(self, commands: Sequence[tuple[int, bytes]]) -> list[int]:
        first = self._sequence + 1
        self._sequence += len(commands)
        self._transport.send(
            b"".join(
                encode_request(self.family, command, ACK, first + index, payload)
                for index, (command, payload) in enumerate(commands)
            )
        )
        outcomes: dict[int, int] = {}
        while len(outcomes) < len(commands):
            for message in self._receive():
                if message.type == ERROR and message.sequence >= first:
                    outcomes[message.sequence] = message.error or 0
        return [outcomes[first + index] for index in range(len(commands))]

    def ask(self, command: int, flags: int = 0, payload: bytes = b"") -> list[NetlinkMessage]:
        """Return the answers to a request.

        A dump is repeated if the table changed while it was read.
        """
        answers: list[NetlinkMessage] = []
        for _ in range(DUMP_ATTEMPTS):
            self._sequence += 1
            self._transport.send(
                encode_request(self.family, command, flags, self._sequence, payload)
            )
            answers = self._collect(self._sequence, many=bool(flags))
            if not any(answer.flags & DUMP_INTERRUPTED for answer in answers):
                break
        return answers

    def _collect(self, sequence: int, *, many: bool) -> list[NetlinkMessage]:
        answers: list[NetlinkMessage] = []
        while True:
            for message in self._answers(sequence):
                if message.type == DONE:
                    return answers
                if message.error:
                    raise OSError(message.error, os.strerror(message.error))
                answers.append(message)
                if not many:
                    return answers

    def _answers(self, sequence: int) -> list[NetlinkMessage]:
        """Return the messages of the next datagram that answers ``sequence``."""
        while True:
            found = [message for message in self._receive() if message.sequence == sequence]
            if found:
                return found

    def _receive(self) -> list[NetlinkMessage]:
        try:
            return list(decode_messages(self._transport.recv(RECEIVE_BYTES)))
        except OSError as error:
            if error.errno in {errno.EAGAIN, errno.ENOBUFS}:
                raise IpvsUnavailableError(
                    f"the kernel did not respond within {ANSWER_SECONDS} s: {error.strerror}"
                ) from error
            raise

    def close(self) -> None:
        self._transport.close()
