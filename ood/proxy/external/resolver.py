"""Addresses of external servers; names are resolved in a thread."""

from __future__ import annotations

import socket
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.threads import deferToThreadPool

from ood.model.http.upstreams import UpstreamAddress
from ood.net.bytesonly import as_bytes_only
from ood.net.connect import connecting_socket
from ood.proxy.ipc.opener import OpenerClient


@dataclass(frozen=True)
class SocketAddress:
    """An address that a socket connects to.

    :ivar where: the argument of ``connect``.
    """

    family: socket.AddressFamily
    where: Any


def start_connecting(address: SocketAddress, opener: OpenerClient | None = None) -> socket.socket:
    """Return a non-blocking socket that connects, or has connected.

    :param opener: connects to unix sockets that this process may not open.
    :raises OSError: the attempt failed at once.
    """
    try:
        sock = connecting_socket(address.family, address.where)
    except PermissionError:
        if opener is None or address.family != socket.AF_UNIX:
            raise
        sock = socket.socket(fileno=opener.connect_unix_socket(address.where))
        sock.setblocking(False)
    return as_bytes_only(sock) if address.family == socket.AF_UNIX else sock


def literal_addresses(upstream: UpstreamAddress) -> tuple[SocketAddress, ...]:
    """Return the address of ``upstream`` if it needs no lookup; empty for a host name."""
    if upstream.path:
        return (SocketAddress(socket.AF_UNIX, upstream.path),)
    if not upstream.literal:
        return ()
    return (_address(upstream.host, upstream.port),)


def _address(host: str, port: int) -> SocketAddress:
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    return SocketAddress(family, (host, port))


def resolve_name(reactor: Any, upstream: UpstreamAddress) -> Deferred[tuple[SocketAddress, ...]]:
    """Resolve a name; fire with its addresses, or an empty tuple on failure."""

    def resolve() -> tuple[SocketAddress, ...]:
        try:
            found = socket.getaddrinfo(upstream.host, upstream.port, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError):
            return ()
        return tuple(dict.fromkeys(_address(str(info[4][0]), upstream.port) for info in found))

    return deferToThreadPool(reactor, reactor.getThreadPool(), resolve)
