"""Asks the kernel which user owns a local TCP socket; see sock_diag(7)."""

from __future__ import annotations

import socket
from functools import cache
from struct import Struct

NETLINK_SOCK_DIAG = 4
SOCK_DIAG_BY_FAMILY = 20
NLM_F_REQUEST = 1
LISTENING, ANY_STATE = 1 << 10, 0xFFFFFFFF
ANY_COOKIE = b"\xff" * 8
ANSWER_BYTES = 8192
ANSWER_SECONDS = 1.0
"""Timeout of a query, so that ood doesn't hang on a kernel that ignores it."""

HEADER = Struct("=IHHII")
REQUEST = Struct("=BBBxI")
PORTS = Struct("!HH")
ADDRESS_BYTES = 16
ANY_INTERFACE = bytes(4)
NUMBER = Struct("=I")
UID_AT, INODE_AT = 80, 84
"""Offsets of the socket's UID and inode in a reply, after the headers, addresses and queues."""

Address = tuple[str, int]
"""Address and port."""


@cache
def owners_supported() -> bool:
    """Whether this kernel reports socket owners."""
    try:
        with socket.socket() as sock:
            sock.bind(("127.0.0.1", 0))
            sock.listen()
            return listening_user(socket.AF_INET, *sock.getsockname()) is not None
    except OSError:
        return False


def listening_user(family: socket.AddressFamily, address: str, port: int) -> int | None:
    """Return the user whose program listens on a port; None if there is none.

    :raises OSError: the query failed.
    """
    return _of_listener(family, address, port, UID_AT)


def listening_inode(family: socket.AddressFamily, address: str, port: int) -> int | None:
    """Return the inode of the socket that listens on a port; None if there is none.

    :raises OSError: the query failed.
    """
    return _of_listener(family, address, port, INODE_AT)


def _of_listener(family: socket.AddressFamily, address: str, port: int, at: int) -> int | None:
    nowhere = socket.inet_ntop(family, bytes(4 if family == socket.AF_INET else ADDRESS_BYTES))
    return _field(family, (address, port), (nowhere, 0), LISTENING, at)


def connected_user(peer: Address, own: Address) -> int | None:
    """Return the user who opened a connection; None if the kernel doesn't report it.

    :param peer: the connection's IPv4 source.
    :param own: its destination.
    """
    try:
        return _field(socket.AF_INET, peer, own, ANY_STATE, UID_AT)
    except OSError:
        return None


def _field(
    family: socket.AddressFamily, source: Address, target: Address, states: int, at: int
) -> int | None:
    body = REQUEST.pack(family, socket.IPPROTO_TCP, 0, states) + PORTS.pack(source[1], target[1])
    for address, _ in (source, target):
        body += socket.inet_pton(family, address).ljust(ADDRESS_BYTES, b"\0")
    body += ANY_INTERFACE + ANY_COOKIE
    head = HEADER.pack(HEADER.size + len(body), SOCK_DIAG_BY_FAMILY, NLM_F_REQUEST, 0, 0)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, NETLINK_SOCK_DIAG) as kernel:
        kernel.settimeout(ANSWER_SECONDS)
        kernel.send(head + body)
        answer = kernel.recv(ANSWER_BYTES)
    if HEADER.unpack_from(answer)[1] != SOCK_DIAG_BY_FAMILY:
        return None
    return int(NUMBER.unpack_from(answer, at)[0])
