"""Streams objects to a client, no faster than it reads."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, Generic, TypeVar

import msgspec
from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IPushProducer
from zope.interface import implementer

from ood.api.responses import WebRequest, encode_json_line, error_body, filter_for_caller
from ood.api.types import LINES_TYPE, TEXT_TYPE
from ood.errors import OodError
from ood.model.deployment.release import OnStep, Step

BACKLOG_BYTES_MAX = 1 << 20
"""Maximum backlog per client; further objects are dropped.

A larger buffer would only hide that the client never catches up.
"""

Placeholder = Callable[[int], object]
"""``placeholder(count)`` returns a placeholder for ``count`` dropped objects."""

T = TypeVar("T")

_DECODER = msgspec.json.Decoder()  # noqa: TID251 - ood's own lines


@implementer(IPushProducer)
class ResponseStream:
    """Writes objects to a response, one JSON line each, until either side ends it.

    :param media_type: the response's media type.
    :param encode: encodes an object, by default as a JSON line.
    :param placeholder: replaces objects that a slow client missed; without it, its connection is
        closed.
    :ivar done: fires when the response is complete or the client has disconnected.
    """

    def __init__(
        self,
        request: WebRequest,
        media_type: str = LINES_TYPE,
        encode: Callable[[Any], bytes] = encode_json_line,
        placeholder: Placeholder | None = None,
    ) -> None:
        self._request = request
        self._transcribe = getattr(request, "transcribe", None)  # see ood.api.transcript
        self._media_type = f"{TEXT_TYPE}; charset=utf-8" if self._transcribe else media_type
        self._encoder = encode
        self._placeholder = placeholder
        self._missed = 0
        self._lost = False
        self._paused = False
        self._backlog: deque[bytes] = deque()
        self._backlog_bytes = 0
        self._started = False
        self._finished = False
        self.done: Deferred[None] = Deferred()
        # Registered now, because the client may disconnect before :meth:`start`.
        _ = request.notifyFinish().addBoth(lambda _: self._ended())

    def _encode(self, value: object) -> bytes:
        encoded = self._encoder(value)
        is_filtered = self._media_type == LINES_TYPE and hasattr(self._request, "view")
        if not (is_filtered or self._transcribe):
            return encoded
        objects = (
            filter_for_caller(self._request, plain) for plain in _DECODER.decode_lines(encoded)
        )
        return b"".join(map(self._transcribe or encode_json_line, objects))

    def start(self, first: Iterable[object]) -> None:
        """Start the response with ``first``, unless the client has disconnected."""
        if self._finished:
            return
        self._started = True
        self._request.follower = self
        self._request.setHeader("Content-Type", self._media_type)
        self._request.registerProducer(self, True)
        # Send the head even if the log is empty, so that the client knows that it is connected.
        self._request.write(b"".join(self._encode(one) for one in first))
        streaming: Deferred[None] | None = getattr(self._request, "streaming", None)
        if streaming is not None:
            streaming.callback(None)

    def send(self, value: object) -> None:
        """Write ``value`` now, or when the client has caught up."""
        if self._finished or self._lost:
            return
        if self._missed:
            self._missed += 1
            return
        line = self._encode(value)
        if not self._paused:
            self._request.write(line)
            return
        if self._backlog_bytes + len(line) <= BACKLOG_BYTES_MAX:
            self._buffer(line)
        elif self._placeholder is not None:
            self._missed = 1
        else:
            self.stopProducing()
            self._lost = True
            self._request.channel.forceAbortClient()

    def end(self, value: object) -> None:
        """Write a final ``value`` regardless of the backlog, and end the response."""
        if not self._finished:
            self._report_missed()
            self._buffer(self._encode(value))
            self._request.write(b"".join(self._backlog))
            self.finish()

    def _buffer(self, line: bytes) -> None:
        self._backlog.append(line)
        self._backlog_bytes += len(line)

    def _report_missed(self) -> None:
        """Report missed objects to a client that has caught up."""
        if self._missed and self._placeholder is not None:
            self._buffer(self._encode(self._placeholder(self._missed)))
            self._missed = 0

    def finish(self) -> None:
        """End the response; written data still reaches the client."""
        if not self._finished:
            if self._started:
                self._request.unregisterProducer()
            self._ended()

    def pauseProducing(self) -> None:
        """Start buffering: the client is slow."""
        self._paused = True

    def resumeProducing(self) -> None:
        self._paused = False
        while not self._paused and (self._backlog or self._missed):
            if not self._backlog:
                self._report_missed()
            line = self._backlog.popleft()
            self._backlog_bytes -= len(line)
            self._request.write(line)

    def stopProducing(self) -> None:
        """Stop writing: the client has disconnected."""
        self._paused = True
        self._backlog.clear()

    def _ended(self) -> None:
        if not self._finished:
            self._finished = True
            self._backlog.clear()
            self.done.callback(None)


def when_streaming(request: WebRequest) -> Deferred[None]:
    """Return a Deferred that fires if a :class:`ResponseStream` starts the response."""
    streaming: Deferred[None] = Deferred()
    request.streaming = streaming
    return streaming


def abort_response(request: WebRequest) -> None:
    """Send nothing more in response to a request: end its stream, or close its connection."""
    follower: ResponseStream | None = getattr(request, "follower", None)
    if follower is None:
        request.channel.forceAbortClient()
    else:
        follower.finish()


class CancelledDeploymentError(OodError):
    """Another client cancelled the deployment."""

    code = "cancelled"
    http_status = 409


class ProgressStream(Generic[T]):
    """The response to a long-running request, such as a deployment.

    Errors before the first step are ordinary responses with a status; then follows one object a
    line. If the client disconnects, the work is cancelled, unless it is ``detached``.
    """

    def __init__(self, request: WebRequest, *, detached: bool = False) -> None:
        self._request = request
        self._detached = detached
        self.follower = ResponseStream(request, placeholder=self._missed)
        self._step = Step(step="", elapsed_ms=0)
        self._begun = False
        self._ended = False

    async def run(
        self, begin: Callable[[OnStep], Deferred[T]], last_of: Callable[[T], object]
    ) -> None:
        """Run the work and stream its progress.

        :param last_of: returns the last object, which contains the result.
        :raises OodError: the work was refused.
        """
        command = begin(self._on_step)
        _ = self.follower.done.addCallback(lambda _: self._on_disconnect(command))
        try:
            last = last_of(await command)
        except CancelledError:
            last = error_body(CancelledDeploymentError("the deployment was cancelled"))
        except OodError as error:
            if not self._begun:
                raise
            last = error_body(error)
        finally:
            self._ended = True
        self._request.last_line = last  # the history judges the outcome by it
        self._begin()
        self.follower.end(last)

    def _on_step(self, step: Step) -> None:
        self._begin()
        self._step = step
        self.follower.send(step)

    def _missed(self, count: int) -> Step:
        return Step(
            step=self._step.step,
            elapsed_ms=self._step.elapsed_ms,
            line=f"... {count} more lines ...",
        )

    def _begin(self) -> None:
        if not self._begun:
            self._begun = True
            self.follower.start(())

    def _on_disconnect(self, command: Deferred[T]) -> None:
        if not (self._ended or self._detached):
            command.cancel()
