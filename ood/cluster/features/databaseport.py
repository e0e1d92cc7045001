"""A port on loopback through which a site reaches its database on another machine."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Collection
from typing import Any

from twisted.internet.interfaces import IAddress
from twisted.internet.protocol import Factory
from twisted.logger import Logger

from ood.common.background import Background
from ood.errors import OodError
from ood.net.connect import LOOPBACK
from ood.net.passing import Side, WaitingSide
from ood.net.socketowners import connected_user

CONNECTIONS_MAX = 200
"""Maximum number of connections of a site's workers on this machine to one database: PostgreSQL and
MariaDB take some 100 from all machines, unless their administrator changes that.
"""
BACKLOG = 128
"""Length of the kernel's accept queue."""


class SiteSide(WaitingSide):
    """A connection of a site."""

    def __init__(self, port: DatabasePort) -> None:
        super().__init__(port.open)
        self._port = port

    def connectionMade(self) -> None:
        super().connectionMade()
        self._port.accept(self)


class DatabasePort(Factory):
    """:param users: returns the IDs of the users who may connect, besides root and ood's own.
    :param reach: connects to the database.
    :ivar open: the present connections.
    :raises CannotListenError: another program has the port.
    """

    log = Logger()
    noisy = False

    def __init__(
        self,
        reactor: Any,
        port: int,
        *,
        users: Callable[[], Collection[int]],
        reach: Callable[[], Awaitable[Side]],
    ) -> None:
        self._users = users
        self._reach = reach
        self.open: set[Side] = set()
        self._background = Background()
        self.port = port
        self._listening = reactor.listenTCP(port, self, BACKLOG, LOOPBACK)

    def buildProtocol(self, addr: IAddress | None) -> SiteSide | None:  # noqa: ARG002
        """Return the protocol for a new connection, or None to close it."""
        if len(self.open) >= CONNECTIONS_MAX:
            self.log.warn(
                "port {port}: a site has {count} connections to its database, and gets no more",
                port=self.port,
                count=CONNECTIONS_MAX,
            )
            return None
        return SiteSide(self)

    def accept(self, site: SiteSide) -> None:
        """Connect a site with its database, if it is the site."""
        transport: Any = site.transport
        peer, own = transport.getPeer(), transport.getHost()
        user = connected_user((peer.host, peer.port), (own.host, own.port))
        if user in {None, 0, os.geteuid(), *self._users()}:
            self._background.run("reaching a database", self._connect(site))
        else:
            self.log.warn(
                "port {port} is for a site's database, not for user {user}",
                port=self.port,
                user=user,
            )
            transport.abortConnection()

    async def _connect(self, site: SiteSide) -> None:
        try:
            site.join(await self._reach())
        except OodError:  # problems are reported elsewhere
            site.abort()

    def abort_all(self) -> None:
        """End all connections: the database is on another machine from now on."""
        for site in tuple(self.open):
            site.abort()

    async def close(self) -> None:
        """Stop listening, and end all connections."""
        await self._listening.stopListening()
        await self._background.stop()
        self.abort_all()
