"""Additional ports of an app: ood listens on them and hands over the raw connections."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Callable, Collection
from functools import partial

from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.net.accept import Acceptor
from ood.net.connect import LOOPBACK
from ood.net.listen import FIRST_UNPRIVILEGED_PORT

EVERYWHERE = "::"
"""All addresses of the machine, including IPv4."""
EVERYWHERE_V4 = "0.0.0.0"  # noqa: S104 - where there is no IPv6
EXTRA_PORTS_MAX = 16
"""Limit on an app's additional ports (metrics, a debugger, an old address); more is a mistake."""
BACKLOG = 511

Give = Callable[[int, socket.socket], bool]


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


class ExtraPorts:
    """Listens on an app's additional ports, and hands their connections to its workers."""

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        give: Give,
        log: Callable[[str], None],
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._give = give
        self._log = log
        self._open: dict[int, Acceptor] = {}
        self._failed: set[int] = set()
        self._public: frozenset[int] = frozenset()

    @property
    def ports(self) -> frozenset[int]:
        return frozenset(self._open)

    def update(
        self, wanted: Collection[int], *, privileged: bool, public: Collection[int] = ()
    ) -> None:
        """Listen on exactly the ports ``wanted``.

        :param public: ports that other machines may reach, as configured by the user.
        """
        changed = self._public ^ set(public)
        for port in [port for port in self._open if port not in wanted or port in changed]:
            self._open.pop(port).close()
        self._failed = (self._failed & set(wanted)) - changed
        self._public = frozenset(public)
        for port in wanted:
            if port not in self._open and port not in self._failed:
                self._open_port(port, privileged)

    def _open_port(self, port: int, privileged: bool) -> None:
        public = port in self._public
        try:
            if port < FIRST_UNPRIVILEGED_PORT and not privileged and not public:
                raise PermissionError(
                    0, "only apps that run as root can listen on ports below 1024"
                )
            if len(self._open) >= EXTRA_PORTS_MAX:
                raise OSError(0, f"an app can have at most {EXTRA_PORTS_MAX} additional ports")
            sock = _listen_everywhere(port) if public else listen_tcp(port)
            accepted = partial(self._accepted, port)
            self._open[port] = Acceptor(self._reactor, self._clock, sock, accepted)
        except OSError as error:
            self._failed.add(port)
            reason = error.strerror or os.strerror(error.errno or 0)
            where = "" if public else f" on {LOOPBACK}"
            self._log(f"the app's port {port} is not available{where}: {reason}")

    def _accepted(self, port: int, sock: socket.socket) -> None:
        if not self._give(port, sock):
            sock.close()

    def close(self) -> None:
        self.update((), privileged=False)
