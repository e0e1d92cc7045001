"""An edge-triggered epoll that the reactor sees as a single descriptor.

The reactor changes its poll set at each pause and resumption of reading or writing, which would
be too expensive for a relay. Here, a socket is registered once for all events and reported when
its state changes.
"""

from __future__ import annotations

import select
import socket
from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorFDSet, IReactorTime, IReadDescriptor
from twisted.logger import Logger
from twisted.python.failure import Failure
from zope.interface import implementer

Handler = Callable[[int], None]

EVENTS_PER_TURN = 512
"""Events to handle before yielding to the reactor: a few milliseconds of work."""

EDGE_TRIGGERED = select.EPOLLIN | select.EPOLLOUT | select.EPOLLRDHUP | select.EPOLLET
ENDED = select.EPOLLRDHUP | select.EPOLLHUP | select.EPOLLERR
FAILED = select.EPOLLERR
WRITABLE = select.EPOLLOUT
READABLE = select.EPOLLIN | ENDED
REREAD = select.EPOLLIN | select.EPOLLRDHUP
"""Events with which to call a handler so that it reads a socket until it blocks or ends."""


@implementer(IReadDescriptor)
class EdgeTriggeredPoller:
    """Dispatches events of registered sockets to their handlers."""

    log = Logger()

    def __init__(self, reactor: IReactorFDSet, clock: IReactorTime) -> None:
        self._reactor = reactor
        self._clock = clock
        self._epoll = select.epoll()
        self._handlers: dict[int, Handler] = {}
        self._closing: list[socket.socket] = []
        self._unfinished: list[Callable[[], None]] = []
        self._call: IDelayedCall | None = None
        self._dispatching = False
        reactor.addReader(self)

    def fileno(self) -> int:
        return self._epoll.fileno()

    def logPrefix(self) -> str:
        return "balancer"

    def listen(self, sock: socket.socket, handler: Handler) -> None:
        """Call ``handler`` as long as ``sock`` is readable."""
        self._handlers[sock.fileno()] = handler
        self._epoll.register(sock.fileno(), select.EPOLLIN)

    def pause(self, sock: socket.socket) -> None:
        """Ignore ``sock`` until it is registered again."""
        if self._handlers.pop(sock.fileno(), None) is not None:
            self._epoll.unregister(sock.fileno())

    def watch(self, sock: socket.socket, handler: Handler) -> None:
        """Call ``handler`` whenever ``sock`` becomes readable or writable."""
        self._handlers[sock.fileno()] = handler
        self._epoll.register(sock.fileno(), EDGE_TRIGGERED)

    def release(self, sock: socket.socket) -> None:
        """Unregister ``sock`` and close it.

        While events are being handled, closing is postponed: its number could otherwise be reused
        by another connection and get this one's events.
        """
        number = sock.fileno()
        if number < 0:
            return
        if self._handlers.pop(number, None) is not None and self._dispatching:
            self._epoll.unregister(number)
            self._closing.append(sock)
        else:
            sock.close()

    def call_soon(self, work: Callable[[], None]) -> None:
        """Call ``work`` in the next reactor turn, for events that epoll won't report again."""
        if not self._unfinished:
            self._call = self._clock.callLater(0, self._finish)
        self._unfinished.append(work)

    def _finish(self) -> None:
        self._call = None
        works, self._unfinished = self._unfinished, []
        self._dispatching = True
        for work in works:
            self._call_safely(work)
        self._end_round()

    def _call_safely(self, work: Callable[..., None], *arguments: int) -> None:
        """Call a handler and log any exception, so that the other handlers still run."""
        try:
            work(*arguments)
        except Exception:
            self.log.failure("A connection's handler failed")

    def doRead(self) -> None:
        """Dispatch pending events to their handlers."""
        handlers = self._handlers
        self._dispatching = True
        for number, events in self._epoll.poll(0, EVENTS_PER_TURN):
            handler = handlers.get(number)
            if handler is not None:  # else it was released earlier in this round
                self._call_safely(handler, events)
        self._end_round()

    def _end_round(self) -> None:
        self._dispatching = False
        closing, self._closing = self._closing, []
        for sock in closing:
            sock.close()

    def connectionLost(self, reason: Failure) -> None:
        """Do nothing: the owner stops the poller."""

    def stop(self) -> None:
        """Stop polling; the sockets' owners close them."""
        self._reactor.removeReader(self)
        if self._call is not None:
            self._call.cancel()
        self._handlers.clear()
        self._epoll.close()
