"""Client connections whose next request has not arrived completely: parked, not read.

Their bytes stay in the kernel, so that the socket can still be handed to a worker.  A
level-triggered reactor would call for them again and again, so ``SO_RCVLOWAT`` asks for more
bytes than there are now.
"""

from __future__ import annotations

import socket
from collections.abc import Callable

import msgspec
from twisted.internet.interfaces import IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer

from ood.proxy import limits
from ood.proxy.context import ProxyContext
from ood.proxy.core.grammar import HEAD_BYTES_MAX, MalformedError
from ood.proxy.core.heads import Preface, Request, classify_first_bytes
from ood.proxy.core.proxyheader import ProxyHeader, read_proxy_header
from ood.proxy.listener import PendingLimiter, UnreadConnection, peek

Head = Request | Preface | MalformedError
"""Kinds of a connection's first bytes."""


def classify_head(context: ProxyContext, data: bytes) -> Head:
    """Classify a connection's first bytes as a request, another preface, or an error."""
    context.live.wake()  # the tick expires cached heads, even after an immediate hand-off
    try:
        return classify_first_bytes(data, context.heads.request)
    except MalformedError as error:
        if len(data) >= HEAD_BYTES_MAX and context.longest_head() > HEAD_BYTES_MAX:
            return Preface.LONG
        return error


@implementer(IReadDescriptor)
class PendingConnection:
    """A client connection that is left unread until its next request head has arrived.

    :param take: called with the connection, with the kind of its first bytes and their number; they
        are unread.
    :ivar deadline: when it times out.
    """

    __slots__ = ("_context", "_fd", "_incoming", "_limiter", "_peeked", "_take", "deadline")

    def __init__(
        self,
        context: ProxyContext,
        limiter: PendingLimiter,
        incoming: UnreadConnection,
        take: Callable[[UnreadConnection, Head, int], None],
    ) -> None:
        self._context = context
        self._limiter = limiter
        self._take = take
        self._incoming = incoming
        self._fd = incoming.sock.fileno()
        self._peeked = 0
        context.live.wake()
        self.deadline = context.live.now + limits.HEAD_DEADLINE_SECONDS

    @property
    def address(self) -> str:
        return self._incoming.address[0]

    def wait(self, peeked: int) -> None:
        """Wait for a new connection's head; ``peeked`` bytes have arrived."""
        if self._limiter.add(self):
            self._park()
            self._expect_more_than(peeked)
        else:
            self._incoming.sock.close()

    def wait_idle(self) -> None:
        """Wait for a kept-alive connection's next request."""
        self.deadline = self._context.live.now + limits.KEEP_ALIVE_IDLE_SECONDS
        self._park()

    def _park(self) -> None:
        self._context.live.add(self)
        self._context.reactor.addReader(self)

    def _expect_more_than(self, peeked: int) -> None:
        if peeked != self._peeked:
            self._peeked = peeked
            self._incoming.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, peeked + 1)

    def fileno(self) -> int:
        return self._fd

    def logPrefix(self) -> str:
        return "PendingConnection"

    def doRead(self) -> None:
        data = peek(self._incoming.sock, HEAD_BYTES_MAX)
        if data is None:
            return
        if len(data) > self._peeked:
            self._peeked_data(data)
        else:
            self.reset()  # the client has closed or reset its side

    def _peeked_data(self, data: bytes) -> None:
        head = classify_head(self._context, data)
        if head is not Preface.INCOMPLETE or self._incoming.entry.scheme == b"https":
            self._deliver(head, len(data))
        elif self._peeked or self._begin_head():
            self._expect_more_than(len(data))

    def _begin_head(self) -> bool:
        """Count a connection as new once data arrives; return False if it was closed."""
        self.deadline = self._context.live.now + limits.HEAD_DEADLINE_SECONDS
        if self._limiter.add(self):
            return True
        self.reset()
        return False

    def _deliver(self, head: Head, peeked: int) -> None:
        self._leave()
        self._expect_more_than(0)
        self._take(self._incoming, head, peeked)

    def connectionLost(self, _reason: Failure) -> None:
        self.reset()

    def _leave(self) -> None:
        self._context.reactor.removeReader(self)
        self._context.live.discard(self)
        self._limiter.discard(self)

    def expired(self) -> None:
        """Answer a slow client that began a request with 408; disconnect a silent one."""
        if self._peeked:
            late = MalformedError(408, "its headers did not arrive in time")
            self._deliver(late, self._peeked)
        else:
            self.reset()

    def drain(self) -> None:
        """Close the connection if no request has begun."""
        if not self._peeked:
            self.reset()

    def reset(self) -> None:
        self._leave()
        self._incoming.sock.close()


class ProxyProtocolConnection(PendingConnection):
    """A connection from a balancer, which begins with the PROXY protocol.

    Only the header is read from the socket; the rest is as on any connection. It can't be handed
    off, because a worker would see the balancer's address.

    :param then: handles the connection after the header.
    """

    __slots__ = ("_then",)

    def __init__(
        self,
        context: ProxyContext,
        limiter: PendingLimiter,
        incoming: UnreadConnection,
        then: Callable[[UnreadConnection], None],
    ) -> None:
        # If the header comes too late, the client is unknown and gets no answer.
        super().__init__(context, limiter, incoming, lambda late, _head, _size: late.sock.close())
        self._then = then

    def _peeked_data(self, data: bytes) -> None:
        try:
            header = read_proxy_header(data)
        except ValueError as error:
            self._context.rules.log_bad_proxy_header(self.address, str(error))
            self.reset()
            return
        if header is None:
            self._expect_more_than(len(data))
        else:
            self._header_received(header)

    def _header_received(self, header: ProxyHeader) -> None:
        self._leave()
        self._expect_more_than(0)
        incoming = self._incoming
        try:
            incoming.sock.recv(header.length, socket.MSG_DONTWAIT)
        except OSError:
            incoming.sock.close()
            return
        if header.address:
            address = (header.address, header.port)
            incoming = msgspec.structs.replace(incoming, address=address, proxied=True)
        self._then(incoming)
