"""Determines where a Node process hangs, through its inspector.

SIGUSR1 makes Node open its inspector even if the event loop is blocked. It listens on loopback with
a random path that is only written to stderr, which ood reads (``--inspect-publish-uid=stderr``), so
nobody else on the machine can use it.
"""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.error import ConnectError
from twisted.internet.interfaces import IReactorTCP, IReactorTime
from twisted.internet.protocol import Protocol, connectionDone
from twisted.logger import Logger
from twisted.python.failure import Failure

from ood.common.clock import Condition
from ood.model.death import RequestInFlight
from ood.procmon.core.devtools import DevtoolsError, InspectorSession, find_inspector_address
from ood.system import processes

TIMEOUT_SECONDS = 2.0
"""Timeout of each step, kept short because the worker's successor is waiting; 60 ms is typical."""
POLL_SECONDS = 0.02
"""Interval between checks for the inspector to open."""
LOOPBACK = "127.0.0.1"


@dataclass(frozen=True)
class StackCapture:
    """The JavaScript stack and open requests of a hung Node process.

    :ivar stack: innermost call first.
    :ivar requests: the requests in flight.
    """

    stack: tuple[str, ...] = ()
    requests: tuple[RequestInFlight, ...] = ()


class _Connection(Protocol):
    transport: Any

    def __init__(self, session: InspectorSession) -> None:
        self._session = session
        self.finished: Deferred[None] = Deferred()

    def connectionMade(self) -> None:
        self.transport.write(self._session.begin())

    def dataReceived(self, data: bytes) -> None:
        try:
            self.transport.write(self._session.feed(data))
        except DevtoolsError:
            self.transport.loseConnection()
            return
        if self._session.finished:
            self.transport.loseConnection()

    def connectionLost(self, reason: Failure = connectionDone) -> None:  # noqa: ARG002
        if not self.finished.called:
            self.finished.callback(None)


class StackInspector:
    """Captures the stack of a hung Node process through its inspector.

    :param reactor: connects to inspectors.
    """

    log = Logger()

    def __init__(self, reactor: IReactorTCP, clock: IReactorTime) -> None:
        self._reactor = reactor
        self._clock = clock

    async def capture(self, pid: int, err: Callable[[], Iterable[str]]) -> StackCapture:
        """Return the stack of the Node process ``pid``; empty if it can't be determined.

        :param err: returns the last lines of its stderr, to which more will be added.
        """
        if processes.status_field(pid, "State") in ("T", "t"):
            return StackCapture(("(stopped by a signal such as SIGSTOP)",))
        process = processes.read(pid)
        if process is None or not processes.catches_signal(pid, signal.SIGUSR1):
            return StackCapture()
        deadline = self._clock.seconds() + TIMEOUT_SECONDS
        before = find_inspector_address(err())
        processes.send_signal([process], signal.SIGUSR1)
        opened = Condition(self._clock)
        await opened.until(lambda: find_inspector_address(err()) != before, deadline, POLL_SECONDS)
        address = find_inspector_address(err())
        if address is None:
            return StackCapture()
        session = InspectorSession(*address)
        await self._query(session, address[0])
        return StackCapture(session.stack, session.requests)

    async def _query(self, session: InspectorSession, port: int) -> None:
        connection = _Connection(session)
        from twisted.internet.endpoints import (  # noqa: PLC0415 - large, and rarely needed
            TCP4ClientEndpoint,
            connectProtocol,
        )

        endpoint = TCP4ClientEndpoint(self._reactor, LOOPBACK, port, timeout=TIMEOUT_SECONDS)
        try:
            await connectProtocol(endpoint, connection)  # type: ignore[no-untyped-call]
        except (ConnectError, OSError) as error:
            self.log.info("the inspector can't be reached: {error}", error=error)
            return
        timer = self._clock.callLater(TIMEOUT_SECONDS, connection.transport.abortConnection)
        try:
            await connection.finished
        finally:
            if timer.active():
                timer.cancel()
