"""Starts connections, and detects peers that disappear without closing them."""

from __future__ import annotations

import errno
import os
import select
import socket
from typing import Any

from ood.net.socketowners import listening_user, owners_supported

LOOPBACK = "127.0.0.1"
LOOPBACK_6 = "::1"
CLOSED_PORT = 0
"""A port on which connections are always refused."""

_IN_PROGRESS = (0, errno.EINPROGRESS)


def connecting_socket(
    family: socket.AddressFamily, where: Any, kind: socket.SocketKind = socket.SOCK_STREAM
) -> socket.socket:
    """Return a non-blocking socket that is connecting or connected.

    :param where: the argument of ``connect``.
    :raises OSError: the connection failed at once.
    """
    sock = socket.socket(family, kind)
    sock.setblocking(False)
    error = sock.connect_ex(where)
    if error not in _IN_PROGRESS:
        sock.close()
        raise OSError(error, os.strerror(error))
    return sock


def connect_local(port: int, owner: int | None = None) -> socket.socket | None:
    """Return a socket that connects to ``port`` on loopback; None if that failed at once.

    A program that listens on ``localhost`` may use IPv4 or IPv6.

    :param owner: user whose program must listen there; None means any. After a program has died,
        any user can listen on its port: that counts as refused, unless it is root.
    """
    usual = _connect(socket.AF_INET, LOOPBACK, port, owner)
    if usual is not None and not has_failed(usual):
        return usual
    other = _connect(socket.AF_INET6, LOOPBACK_6, port, owner)
    if other is None or has_failed(other):
        usual, other = other, usual
    if usual is not None:
        usual.close()
    return other


def _connect(
    family: socket.AddressFamily, address: str, port: int, owner: int | None
) -> socket.socket | None:
    try:
        sock = connecting_socket(family, (address, port))
    except OSError:
        return None
    # Checked after connecting: the connection belongs to the current listener, or to nobody.
    if (
        owner is not None
        and not has_failed(sock)
        and not _is_owned_by(owner, family, address, port)
    ):
        sock.close()
        return _connect(family, address, CLOSED_PORT, None)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


def _is_owned_by(owner: int, family: socket.AddressFamily, address: str, port: int) -> bool:
    return not owners_supported() or listening_user(family, address, port) in {owner, 0}


def has_failed(sock: socket.socket) -> bool:
    """Whether a connection has failed; the error remains for the caller."""
    state = select.poll()
    state.register(sock, 0)  # errors are reported in any case
    return bool(state.poll(0))


def is_listening(port: int, owner: int | None = None) -> bool:
    """Whether ``owner``, or anyone, listens on ``port``; loopback answers immediately."""
    sock = connect_local(port, owner)
    if sock is None:
        return False
    with sock:
        done = select.poll()
        done.register(sock, select.POLLOUT)
        return bool(done.poll(0)) and not sock.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)


KEEPALIVE_IDLE_SECONDS = 60
"""Idle time after which the kernel sends the first probe."""
KEEPALIVE_INTERVAL_SECONDS = 15
"""Interval between probes."""
KEEPALIVE_PROBES = 4
"""Unanswered probes after which the connection is reset: after two minutes in total."""


def enable_tcp_keepalive(sock: socket.socket, seconds: int | None = None) -> None:
    """Close a TCP connection when its peer has disappeared; does nothing for other sockets.

    :param sock: the connection, or a listening socket.
    :param seconds: timeout since the last packet, at least four, which also applies to
        unacknowledged data; by default two minutes, and the kernel's own timeout for data.
    """
    idle, interval = (
        (KEEPALIVE_IDLE_SECONDS, KEEPALIVE_INTERVAL_SECONDS)
        if seconds is None
        else (seconds // 2, seconds // 4)
    )
    try:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, idle)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, interval)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, KEEPALIVE_PROBES)
        if seconds is not None:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, seconds * 1000)
    except OSError:  # a Unix socket, whose peer is local, or a closed socket
        return
