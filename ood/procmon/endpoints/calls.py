"""Requests to a process's preload module, whose replies arrive in pieces."""

from __future__ import annotations

import secrets
from collections.abc import Callable
from dataclasses import dataclass, field

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.net.handoffmessages import MESSAGE_BYTES_MAX
from ood.procmon.core import join

ID_BITS = 48
"""Ids are random, because a process may still reply to the service that ran before an upgrade."""
REASON_BYTES_MAX = 200
"""Enough for the first line of an error's message."""


class NoReplyError(Exception):
    """A process gave no usable reply. The message may contain untrusted text."""


@dataclass
class _Call:
    bytes_max: int
    reply: Deferred[bytes] = field(default_factory=Deferred)
    received: bytearray = field(default_factory=bytearray)


class PreloadCalls:
    """Matches one process's replies with the requests that wait for them."""

    def __init__(self, clock: IReactorTime, send: Callable[[bytes], bool]) -> None:
        self._clock = clock
        self._send = send
        self._calls: dict[int, _Call] = {}

    async def call(self, request: msgspec.Struct, seconds: float, bytes_max: int) -> bytes:
        """Send a request, and return the reply's JSON.

        :raises NoReplyError: it failed, or the reply is late or too long.
        """
        number = secrets.randbits(ID_BITS)
        message = join.encode_ask(number, request)
        if len(message) > MESSAGE_BYTES_MAX or not self._send(message):
            raise NoReplyError("the request could not be sent")
        call = self._calls[number] = _Call(bytes_max)
        timer = self._clock.callLater(seconds, self._fail, number, "it did not reply in time")
        try:
            return await call.reply
        finally:
            self._calls.pop(number, None)
            if timer.active():
                timer.cancel()

    def tell(self, request: msgspec.Struct) -> None:
        """Send a request whose reply doesn't matter."""
        self._send(join.encode_ask(secrets.randbits(ID_BITS), request))

    def received(self, piece: join.ReplyPiece) -> None:
        call = self._calls.get(piece.id)
        if call is None:
            return
        call.received += piece.data
        if piece.failed:
            self._fail(piece.id, piece.data[:REASON_BYTES_MAX].decode(errors="replace"))
        elif len(call.received) > call.bytes_max:
            self._fail(piece.id, "its reply is too long")
        elif not piece.more:
            # Later, so that the caller's work doesn't count as the cost of the worker's messages.
            self._clock.callLater(0, self._finish, piece.id)
            call.bytes_max = -1  # nothing may follow

    def close(self) -> None:
        for number in self._calls:
            self._clock.callLater(0, self._fail, number, "it has exited")

    def _finish(self, number: int) -> None:
        if call := self._calls.pop(number, None):
            call.reply.callback(bytes(call.received))

    def _fail(self, number: int, reason: str) -> None:
        if call := self._calls.pop(number, None):
            call.reply.errback(NoReplyError(reason))
