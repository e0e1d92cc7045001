"""Verifies the origin and read position of client connections that workers return.

An app's process could lie about both, so the kernel is asked.
"""

from __future__ import annotations

import fcntl
import os
import socket
import struct
from collections.abc import Collection
from typing import NamedTuple

from ood.interfaces import Backend
from ood.net.closing import UntrustedSocket, close_in_background
from ood.net.fdchannel import ANCILLARY_BYTES, descriptors_in
from ood.net.listen import RawSocket

RECEIVED_OFFSET = 128
"""Offset of ``tcpi_bytes_received`` in the kernel's ``struct tcp_info`` (Linux 4.1)."""
_INFO_BYTES = RECEIVED_OFFSET + 8
_FIONREAD = 0x541B
"""Linux's ioctl for the number of unread bytes."""
FIN = 1
"""The kernel counts a client's FIN as one byte received that is never read."""


_FLAGS = socket.MSG_DONTWAIT | socket.MSG_CMSG_CLOEXEC
_ROOT = 0


class ReturnedSocket(UntrustedSocket):
    """A client connection that a worker gave back.

    :ivar read_before: number of bytes read from it before its return.
    :ivar preferred_worker: the worker that should get it; None if any may.
    """

    read_before = 0
    preferred_worker: Backend | None = None


def count_unread_bytes(sock: socket.socket) -> int:
    answer = fcntl.ioctl(sock.fileno(), _FIONREAD, b"\0\0\0\0")
    return int(struct.unpack("i", answer)[0])


def count_read_bytes(sock: socket.socket) -> int:
    """Return how many bytes were read from ``sock`` since it was accepted.

    :raises OSError: it isn't a TCP socket, or the kernel is too old.
    """
    info = sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _INFO_BYTES)
    if len(info) < _INFO_BYTES:
        raise OSError("the kernel does not count received bytes")
    received: int = struct.unpack_from("Q", info, RECEIVED_OFFSET)[0]
    return received - count_unread_bytes(sock)


def is_unread(sock: socket.socket) -> bool:
    """Whether nothing was read from ``sock`` since ood handed it over.

    A worker that died may have read the beginning of a request; another worker would then take the
    rest for a new request.
    """
    before = getattr(sock, "read_before", 0)
    try:
        return 0 <= count_read_bytes(sock) - before <= FIN
    except OSError:
        return False


def verify_returned_socket(sock: socket.socket, ports: Collection[int]) -> ReturnedSocket | None:
    """Return ``sock`` if it is a client's connection to one of ``ports``, else None.

    On success ``sock`` itself is detached.
    """
    try:
        internet = sock.family in (socket.AF_INET, socket.AF_INET6)
        if not internet or sock.type != socket.SOCK_STREAM:
            return None
        sock.getpeername()
        if sock.getsockname()[1] not in ports:
            return None
        before = count_read_bytes(sock)
    except OSError:
        return None
    returned = ReturnedSocket(fileno=sock.detach())
    returned.setblocking(False)
    returned.read_before = before
    return returned


class Visitor(NamedTuple):
    """The remote address and local port of a visitor's connection.

    :ivar address: the visitor's address and port.
    :ivar local_port: where the connection came in.
    """

    address: tuple[str, int]
    local_port: int


def visitor_of(sock: RawSocket) -> Visitor | None:
    """Return the peer of a connection that an app's process sent.

    None if the connection is closed, or was accepted by another user than this process's or root.
    The app could have created such a connection itself, in a network namespace with any address. A
    socket's owner is the user who called ``accept``, and only root can change it.
    """
    try:
        if os.fstat(sock.fileno()).st_uid not in (os.geteuid(), _ROOT):
            return None
        if sock.family not in (socket.AF_INET, socket.AF_INET6):
            return None
        return Visitor(sock.getpeername()[:2], sock.getsockname()[1])
    except OSError:
        return None


def receive_visitor(stream: RawSocket) -> tuple[bytes, Visitor | None]:
    """Read one byte, and identify the visitor whose socket came with it.

    :raises OSError: the read would block, or failed.
    """
    data, ancillary, _, _ = stream.recvmsg(1, ANCILLARY_BYTES, _FLAGS)
    descriptors = descriptors_in(ancillary)
    try:
        return data, _visitor_of_descriptor(descriptors[0]) if descriptors else None
    finally:
        close_in_background(descriptors)


def _visitor_of_descriptor(descriptor: int) -> Visitor | None:
    try:
        sock = socket.socket(fileno=descriptor)
    except OSError:
        return None  # not a socket
    try:
        return visitor_of(sock)
    finally:
        sock.detach()
