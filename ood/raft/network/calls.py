"""Frames and calls of a connection, which all transports share.

On a byte stream, a frame is its length (u32, big-endian), then msgpack.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from struct import Struct

import msgspec
from twisted.internet.defer import Deferred

from ood.errors import OodError
from ood.raft.callbacks import Closing, with_callback
from ood.raft.errors import BusyError, ConnectionClosedError, FrameError, RemoteError, reason_of
from ood.raft.interfaces import Callback, OnInvoke, Reply

# Limit of unanswered calls in one direction; beyond it the peer counts as hung.
PENDING_CALLS = 16_384

SEND, CALL, RESULT, ERROR = range(4)


class Frame(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A frame on a connection.

    :ivar kind: SEND (no answer), CALL, RESULT or ERROR.
    :ivar call: the call's number; its answer has the same.
    :ivar type: the call's type, or the error's code.
    :ivar body: arguments, result, or the error's message.
    """

    kind: int
    call: int
    type: str
    body: bytes


# Maximum size; batches of entries, snapshot chunks and the largest command have to fit.
FRAME_BYTES = 32 * 1024 * 1024

_LENGTH = Struct(">I")
_encode = msgspec.msgpack.Encoder().encode
_decoder = msgspec.msgpack.Decoder(Frame)


def encode_frame(frame: Frame) -> bytes:
    body = _encode(frame)
    return _LENGTH.pack(len(body)) + body


class FrameReader:
    def __init__(self, frame_bytes: int = FRAME_BYTES) -> None:
        self._frame_bytes = frame_bytes
        self._buffer = bytearray()
        self._wanted = _LENGTH.size

    def feed(self, data: bytes) -> Iterator[Frame]:
        """Yield the frames that ``data`` completes.

        :raises FrameError: the data is invalid, and so is everything that follows.
        """
        if self._buffer:
            self._buffer += data
            if len(self._buffer) < self._wanted:
                return
            data = bytes(self._buffer)
            self._buffer.clear()
        offset = 0
        try:
            while len(data) - offset >= _LENGTH.size:
                end = offset + _LENGTH.size + self._length(data, offset)
                if end > len(data):
                    self._wanted = end - offset
                    break
                yield _decoder.decode(memoryview(data)[offset + _LENGTH.size : end])
                offset = end
            else:
                self._wanted = _LENGTH.size
        except msgspec.MsgspecError as error:
            raise FrameError(f"a frame that can't be decoded: {error}") from error
        self._buffer += data[offset:]

    def _length(self, data: bytes, offset: int) -> int:
        length = int(_LENGTH.unpack_from(data, offset)[0])
        if length > self._frame_bytes:
            raise FrameError(
                f"a frame of {length} bytes, at most {self._frame_bytes} are allowed",
                "a program other than ood.raft may be connecting to this port",
            )
        return length


class Calls:
    """Calls in both directions.

    :param transmit: sends a frame, or returns False when too much is queued.
    """

    def __init__(self, transmit: Callable[[Frame], bool]) -> None:
        self._transmit = transmit
        self._listener: OnInvoke | None = None
        self._pending: dict[int, Deferred[bytes]] = {}
        self._last = 0
        self._closed = False

    def listen(self, callback: OnInvoke) -> None:
        """Set the handler of the peer's calls; until then they are refused."""
        self._listener = callback

    def send(self, type: str, arguments: bytes) -> bool:
        """Send a message that gets no answer."""
        return not self._closed and self._transmit(Frame(SEND, 0, type, arguments))

    def invoke(self, type: str, arguments: bytes) -> Deferred[bytes]:
        answer: Deferred[bytes] = Deferred()
        if self._closed:
            answer.errback(ConnectionClosedError("the connection is closed"))
            return answer
        self._last += 1
        if len(self._pending) >= PENDING_CALLS or not self._transmit(
            Frame(CALL, self._last, type, arguments)
        ):
            answer.errback(BusyError("too much is waiting for this peer", "try again later"))
            return answer
        self._pending[self._last] = answer
        return answer

    def receive(self, frame: Frame) -> None:
        """Handle a frame from the peer.

        :raises FrameError: it answers an unknown call, or its kind is unknown.
        """
        if frame.kind in (SEND, CALL):
            self._receive_call(frame)
            return
        answer = self._pending.pop(frame.call, None)
        if answer is None or frame.kind not in (RESULT, ERROR):
            raise FrameError(f"frame of kind {frame.kind} for call {frame.call}")
        if frame.kind == RESULT:
            answer.callback(frame.body)
        else:
            answer.errback(RemoteError(frame.body.decode("utf-8", "replace"), frame.type))

    def _receive_call(self, frame: Frame) -> None:
        reply = self._replier(frame.call) if frame.kind == CALL else _no_reply
        if self._listener is None:
            reply(RemoteError("nobody listens on this connection"), b"")
        else:
            self._listener(frame.type, frame.body, reply)

    def _replier(self, call: int) -> Reply:
        def reply(error: Exception | None, result: bytes = b"") -> None:
            if self._closed:
                return
            if error is None:
                self._transmit(Frame(RESULT, call, "", result))
            else:
                code = error.code if isinstance(error, OodError) else "failed"
                self._transmit(Frame(ERROR, call, code, reason_of(error).encode()))

        return reply

    def close(self, reason: str) -> None:
        """Fail pending calls after the connection was lost; their outcome is unknown."""
        self._closed = True
        pending, self._pending = self._pending, {}
        for answer in pending.values():
            answer.errback(ConnectionClosedError(f"the connection was lost: {reason}"))


def _no_reply(error: Exception | None, result: bytes) -> None:
    """Ignore the result."""


class CallingConnection:
    """Calls over frames; see :class:`~ood.raft.interfaces.IConnection`.

    A subclass transmits the frames, and fails pending calls when it is closed.
    """

    _calls: Calls
    _closing: Closing

    def invoke(
        self, type: str, arguments: bytes, callback: Callback | None = None
    ) -> Deferred[bytes]:
        return with_callback(self._calls.invoke(type, arguments), callback)

    def send(self, type: str, arguments: bytes) -> bool:
        """Send a message that gets no answer."""
        return self._calls.send(type, arguments)

    def listen(self, callback: OnInvoke) -> None:
        self._calls.listen(callback)

    def on_close(self, callback: Callable[[], object]) -> None:
        self._closing.add(callback)
