"""Assigns each client to one edge, which holds its TLS session and rate limit state.

The edge that accepts a connection passes it on unread.
"""

from __future__ import annotations

import socket
from functools import partial

import msgspec
from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.common.rendezvous import address_key, by_key
from ood.model.document import Document
from ood.net.closing import close_held
from ood.net.fdchannel import FdChannel
from ood.net.listen import RawSocket
from ood.proxy.listener import EntryPoint, Receiver, UnreadConnection, admit
from ood.proxy.ruleengine import RuleEngine

PORT_BYTES = 2
"""Size of the local port number sent along with a connection."""


class Place(msgspec.Struct, frozen=True):
    """An edge to which clients are assigned.

    :ivar place: identifies it for the hashing of clients.
    :ivar channel: the channel to that edge; None for this edge.
    """

    place: bytes
    channel: FdChannel | None = None
    weight: int = 1


class Peers:
    """One edge's view of all edges.

    :param sites: knows the trusted proxies, each of which has many clients.
    """

    def __init__(
        self, reactor: IReactorFDSet, clock: IReactorTime, number: int, sites: RuleEngine
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._sites = sites
        self._places = [Place(b"%d" % number)]
        self._receivers: dict[int, tuple[Receiver, EntryPoint]] = {}
        self._limited = False

    def converge(self, document: Document) -> None:
        """Note whether any site has per-client rate limits."""
        self._limited = any(app.rate_limit for app in document.apps.values())

    def add(self, number: int, sock: socket.socket) -> None:
        """Start sharing clients with the edge at the other end of ``sock``."""

        channel = FdChannel(
            self._reactor, self._clock, sock, self._received, lambda: self.remove(number)
        )
        self._places.append(Place(b"%d" % number, channel))
        channel.start()

    def remove(self, number: int) -> None:
        """Stop sharing with another edge; it still gets connections in transit."""
        for one in [*self._places]:
            if one.channel is not None and one.place == b"%d" % number:
                self._places.remove(one)
                one.channel.close()

    def stop(self) -> None:
        for one in self._places[1:]:
            self.remove(int(one.place))

    def share(self, receiver: Receiver, entry: EntryPoint) -> Receiver:
        """Return a receiver for ``entry`` that gives ``receiver`` this edge's share.

        It also gets connections that others accepted there for this edge, even when this edge no
        longer accepts.
        """
        self._receivers[entry.port] = receiver, entry
        return partial(self._accepted, receiver)

    def _accepted(self, receiver: Receiver, incoming: UnreadConnection) -> None:
        shared = len(self._places) > 1 and (self._limited or incoming.entry.scheme == b"https")
        if not (shared and self._pass_on(incoming)):
            receiver(incoming)

    def _pass_on(self, incoming: UnreadConnection) -> bool:
        """Pass a connection to its edge; return False if that is this edge, or isn't reading."""
        address, port = incoming.address
        key, sites = address_key(address), self._sites
        if not self._limited and (
            address.startswith("127.") or sites.trusts(address) or sites.greets(address)
        ):
            key += port.to_bytes(PORT_BYTES, "big")  # one address, many clients
        channel = by_key(self._places, key).channel
        if channel is None or channel.blocked:
            return False
        if not channel.send(
            incoming.entry.port.to_bytes(PORT_BYTES, "big"), incoming.sock.fileno()
        ):
            return False
        incoming.sock.close()
        return True

    def _received(self, data: bytes, descriptors: list[int]) -> None:
        known = self._receivers.get(int.from_bytes(data, "big"))
        if known is None or len(descriptors) != 1:
            close_held(descriptors)
            return
        receiver, entry = known
        sock = RawSocket(fileno=descriptors[0])
        try:
            address = sock.getpeername()
        except OSError:
            sock.close()  # the client has disconnected
        else:
            admit(receiver, sock, address, entry)
