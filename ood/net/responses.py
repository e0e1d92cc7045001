"""Bodies and errors of responses from Twisted's HTTP client.

The CLI uses this too, so it doesn't import OpenSSL.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import ITransport
from twisted.internet.protocol import Protocol, connectionDone
from twisted.python.failure import Failure
from twisted.web.client import ResponseDone
from twisted.web.http import PotentialDataLoss

from ood.common.waiting import Waiters

ChunkCallback = Callable[[bytes], "Deferred[None] | None"]
"""Called with a piece of a body; the next one follows when its Deferred has fired."""


class TooLongError(Exception):
    """A body is longer than allowed."""


class _Body(Protocol):
    """The body of a response, received in pieces."""

    def __init__(self) -> None:
        self._pieces: deque[bytes] = deque()
        self._end: Failure | None = None
        self._changed = Waiters()

    def dataReceived(self, data: bytes) -> None:
        self._pieces.append(data)
        self._changed.release()

    def connectionLost(self, reason: Failure = connectionDone) -> None:
        """Record that the body is complete, or interrupted."""
        self._end = reason
        self._changed.release()

    async def pass_to(self, received: ChunkCallback) -> None:
        producer: Any = self.transport
        try:
            while self._pieces or self._end is None:
                if not self._pieces:
                    await self._changed.wait()
                    continue
                busy = received(self._pieces.popleft())
                if busy is not None:
                    producer.pauseProducing()
                    await busy
                    producer.resumeProducing()
        finally:
            if self._end is None:
                producer.loseConnection()
        if not isinstance(self._end.value, ResponseDone | PotentialDataLoss):
            self._end.raiseException()


async def receive_body(response: Any, received: ChunkCallback) -> None:
    """Pass each chunk of a response's body to ``received``, until the body ends.

    If ``received`` raises an error, or this is cancelled, the connection is closed.
    """
    body = _Body()
    response.deliverBody(body)
    await body.pass_to(received)


async def read_whole_body(response: Any, bytes_max: int) -> bytes:
    """Read the body of an HTTP response into memory.

    :raises TooLongError: the body is longer than ``bytes_max``; the rest is not received.
    """
    whole = bytearray()

    def received(piece: bytes) -> None:
        whole.extend(piece)
        if len(whole) > bytes_max:
            raise TooLongError

    await receive_body(response, received)
    return bytes(whole)


def discard_body(response: Any) -> None:
    """Close a response's connection without reading the body, which may be endless."""
    response.deliverBody(_Discard())


class _Discard(Protocol):
    transport: ITransport

    def connectionMade(self) -> None:
        self.transport.loseConnection()


def unwrap_errors(error: Exception) -> list[BaseException]:
    """Return the errors that Twisted's client has wrapped in ``error``, or that error itself."""
    return [reason.value for reason in getattr(error, "reasons", ())] or [error]
