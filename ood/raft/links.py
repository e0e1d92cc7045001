"""Connections to the other members.

Each member opens a connection to every other member and sends only on those; it receives on the
connections that the others opened.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from random import Random
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.common.background import Background
from ood.raft.adapters import connect
from ood.raft.core.types import Message
from ood.raft.errors import ConnectionClosedError, RaftError, reason_of
from ood.raft.interfaces import IConnection, IMessageConnection, ITransport
from ood.raft.network.handshake import greet
from ood.raft.network.wire import MESSAGES, Hello, encode_messages

# Shortest and longest pause before connecting again.
RETRY_SECONDS = 0.05
RETRY_SECONDS_MAX = 2.0


class Link:
    """The connection to one member, which is reopened when lost."""

    log = Logger()

    def __init__(
        self,
        member: str,
        address: Any,
        links: Links,
    ) -> None:
        self.member = member
        self.address = address
        self.connection: IConnection | None = None
        self._links = links
        self._background = Background()
        self._logged = ""
        self._stopped = False
        self._background.run(f"link to {member}", self._maintain())

    async def _maintain(self) -> None:
        pause = RETRY_SECONDS
        while True:
            try:
                connection = await self._connect()
            except Exception as error:
                if self._stopped:  # cancelling raises errors that depend on the transport
                    return
                self._log_failure(error)
            else:
                pause = RETRY_SECONDS
                await self._use(connection)
            await deferLater(self._links.clock, pause * self._links.random.uniform(0.5, 1.0))
            pause = min(pause * 2, RETRY_SECONDS_MAX)

    async def _connect(self) -> IConnection:
        links = self._links
        connection = await connect(links.transport, self.address)
        hello = await greet(connection, links.hello(), links.clock, expected=self.member)
        links.answered(hello)
        return connection

    async def _use(self, connection: IConnection) -> None:
        gone: Deferred[None] = Deferred()
        connection.on_close(lambda: None if gone.called else gone.callback(None))
        self.connection = connection
        self._logged = ""
        self.log.info("connected to member {member}", member=self.member)
        try:
            await gone
        finally:
            self.connection = None
            _ = connection.close()
        self._links.lost(self.member)

    def _log_failure(self, error: Exception) -> None:
        """Log why the connection failed, once per reason."""
        text = reason_of(error)
        if text != self._logged:
            self._logged = text
            self.log.warn(
                "no connection to member {member} at {address}: {text}",
                member=self.member,
                address=self.address,
                text=text,
            )

    def send(self, messages: Sequence[Message]) -> bool:
        """Send messages; return False if they were lost."""
        connection = self.connection
        if connection is None:
            return False
        body = encode_messages(messages)
        if IMessageConnection.providedBy(connection):
            return bool(connection.send(MESSAGES, body))
        _ = connection.invoke(MESSAGES, body).addErrback(lambda _: None)
        return True

    def stop(self) -> Deferred[None]:
        """Close the connection; return a Deferred that fires when it is closed."""
        self._stopped = True
        return self._background.stop()


class Links:
    """The connections to all members.

    :param hello: returns this node's identity for handshakes.
    :param lost: called with a member's id when messages to it were lost.
    :param answered: called with a member's identity when it has accepted a connection.
    """

    def __init__(
        self,
        transport: ITransport,
        clock: IReactorTime,
        random: Random,
        hello: Callable[[], Hello],
        lost: Callable[[str], object],
        *,
        answered: Callable[[Hello], object] = lambda _: None,
    ) -> None:
        self.transport = transport
        self.clock = clock
        self.random = random
        self.hello = hello
        self.lost = lost
        self.answered = answered
        self._links: dict[str, Link] = {}

    def want(self, addresses: dict[str, Any]) -> None:
        """Set the members to connect to, with their addresses."""
        for member, link in list(self._links.items()):
            if member not in addresses or addresses[member] != link.address:
                _ = self._links.pop(member).stop()
        for member, address in addresses.items():
            if member not in self._links:
                self._links[member] = Link(member, address, self)

    def send(self, messages: Sequence[Message]) -> None:
        """Send each member its messages, in one frame."""
        by_member: dict[str, list[Message]] = {}
        for message in messages:
            by_member.setdefault(message.target, []).append(message)
        for member, its in by_member.items():
            link = self._links.get(member)
            if link is None or not link.send(its):
                self.lost(member)

    async def invoke(self, member: str, type: str, arguments: bytes) -> bytes:
        """Call a member.

        :raises NotConnectedError: there is no connection; nothing was sent.
        """
        link = self._links.get(member)
        if link is None or link.connection is None:
            raise NotConnectedError(f"no connection to member {member}", "try again in a moment")
        return await link.connection.invoke(type, arguments)

    def connected(self) -> dict[str, bool]:
        """Return whether each member is connected."""
        return {member: link.connection is not None for member, link in self._links.items()}

    async def stop(self) -> None:
        """Close all connections and wait until they are closed."""
        links, self._links = self._links, {}
        for link in links.values():
            await link.stop()


class NotConnectedError(ConnectionClosedError, RaftError):
    """There was no connection, so nothing was sent."""

    code = "not_connected"
