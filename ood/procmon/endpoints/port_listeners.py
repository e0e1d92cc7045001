"""Listens on the ports that apps have hard-coded. Several apps can have the same one."""

from __future__ import annotations

import errno
import os
import socket
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Protocol

from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.model.conflicts import local_upstream_ports
from ood.model.document import Document
from ood.net.accept import Acceptor
from ood.net.connect import LOOPBACK, LOOPBACK_6
from ood.net.socketowners import SocketOwner, client_of

EVERYWHERE = "::"
"""All addresses of the machine, including IPv4."""
EVERYWHERE_V4 = "0.0.0.0"  # noqa: S104 - where there is no IPv6
BACKLOG = 511


def listen_tcp(port: int, address: str = LOOPBACK) -> socket.socket:
    sock = socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET)
    try:
        sock.setblocking(False)
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if address == EVERYWHERE:
            sock.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        sock.bind((address, port))
        sock.listen(BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock


def _listen_everywhere(port: int) -> socket.socket:
    try:
        return listen_tcp(port, EVERYWHERE)
    except OSError as error:
        if error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
            raise
        return listen_tcp(port, EVERYWHERE_V4)


class PortClaimant(Protocol):
    """An app for which ood listens on a port."""

    name: str

    @property
    def uid(self) -> int | None: ...

    @property
    def is_clone(self) -> bool: ...

    def offers(self, port: int) -> bool:
        """Whether the port is the only way for other apps to reach its server."""

    def admits(self, uid: int) -> bool:
        """Whether the sandbox lets a user connect to the app."""

    def has_opened(self, client: SocketOwner) -> bool:
        """Whether one of the app's processes has this socket."""

    def accepted(self, port: int, sock: socket.socket) -> None: ...

    def released(self, port: int) -> None: ...


@dataclass
class _Port:
    """An open port.

    :ivar was_shared: whether the firewall has ever opened it for a second claimant.
    """

    acceptors: list[Acceptor]
    public: bool
    claimants: list[PortClaimant] = field(default_factory=list)
    was_shared: bool = False


class PortListeners:
    """Gives each connection to the app that has opened it, or else to the first with that port.

    :ivar upstream_ports: the local ports that proxy apps forward to.
    """

    def __init__(self, reactor: IReactorFDSet, clock: IReactorTime) -> None:
        self._reactor = reactor
        self._clock = clock
        self._open: dict[int, _Port] = {}
        self.upstream_ports: set[int] = set()

    def converge(self, document: Document) -> None:
        """Give up the ports that have become an app's ``port``, before the proxy binds them."""
        self.upstream_ports = set()
        for app in document.apps.values():
            if app.upstreams:
                self.upstream_ports |= local_upstream_ports(app)
            if app.port in self._open:
                self._evict(app.port)

    def claim(self, port: int, claimant: PortClaimant, *, public: bool) -> None:
        """Listen on a port for an app. One that opens it to the network has it to itself.

        :raises OSError: the port is not available.
        """
        if public:
            self._evict(port)
        entry = self._open.get(port)
        if entry is None:
            entry = self._open[port] = _Port(self._listen(port, public=public), public)
        elif entry.public:
            raise OSError(errno.EADDRINUSE, os.strerror(errno.EADDRINUSE))
        else:
            entry.was_shared = True
        entry.claimants.append(claimant)
        entry.claimants.sort(key=lambda one: one.is_clone)

    def _listen(self, port: int, *, public: bool) -> list[Acceptor]:
        sockets = [_listen_everywhere(port) if public else listen_tcp(port)]
        if not public:
            with suppress(OSError):  # the machine may have no IPv6
                sockets.append(listen_tcp(port, LOOPBACK_6))
        accepted = partial(self._accepted, port)
        return [Acceptor(self._reactor, self._clock, sock, accepted) for sock in sockets]

    def release(self, port: int, claimant: PortClaimant) -> None:
        if claimant in (claimants := self.claimants(port)):
            claimants.remove(claimant)
            for acceptor in () if claimants else self._open.pop(port).acceptors:
                acceptor.close()
            claimant.released(port)

    def _evict(self, port: int) -> None:
        for claimant in [*self.claimants(port)]:
            self.release(port, claimant)

    def claimants(self, port: int) -> list[PortClaimant]:
        return self._open[port].claimants if port in self._open else []

    def _accepted(self, port: int, sock: socket.socket) -> None:
        entry = self._open[port]
        allowed = _for_client(entry.claimants, sock) if entry.was_shared else entry.claimants
        if allowed:
            allowed[0].accepted(port, sock)
        else:
            sock.close()


def _for_client(claimants: list[PortClaimant], sock: socket.socket) -> list[PortClaimant]:
    """Return the apps that a connection may go to, by what the kernel says about its client."""
    client = client_of(sock)
    if client is None:
        return []
    own = [app for app in claimants if app.uid == client.uid]
    if len(own) > 1:
        own.sort(key=lambda app: not app.has_opened(client))
    return own or [app for app in claimants if app.admits(client.uid)]
