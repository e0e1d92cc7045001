"""Framed messages, with descriptors, between the service and its proxy processes."""

from __future__ import annotations

import socket
import struct
from collections.abc import Callable
from typing import Generic, TypeVar

import msgspec
from twisted.internet.interfaces import IReactorFDSet, IReactorTime
from twisted.logger import Logger

from ood.net.closing import close_in_background
from ood.net.fdchannel import FdChannel

QUEUE_BYTES_MAX = 256 << 20
"""Limit of data queued for a proxy process that doesn't read: more than the largest configuration.
"""
QUEUE_MESSAGES_MAX = 100_000
"""Maximum queued messages: a new proxy process gets several for each of perhaps a thousand apps."""
FRAME_BYTES_MAX = QUEUE_BYTES_MAX
"""Longest message; a header that announces more is invalid."""

_HEADER = struct.Struct(">IB")
"""Frame header: the payload's length, and whether a descriptor is attached."""

Sent = TypeVar("Sent", bound=msgspec.Struct)
Received = TypeVar("Received", bound=msgspec.Struct)


class MessageLink(Generic[Sent, Received]):
    """Exchanges typed msgpack messages, and attached sockets, over a Unix stream.

    :param received: called with each message and the socket that came with it, if one did, which
        then belongs to the callee.
    :param lost: called once, when the other end is closed or has sent invalid data.
    """

    log = Logger()

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        sock: socket.socket,
        *,
        decoder: msgspec.msgpack.Decoder[Received],
        received: Callable[[Received, socket.socket | None], None],
        lost: Callable[[], None],
    ) -> None:
        self._channel = FdChannel(
            reactor,
            clock,
            sock,
            self._data_received,
            self._end,
            queue_bytes=QUEUE_BYTES_MAX,
            queue_messages=QUEUE_MESSAGES_MAX,
        )
        self._decode = decoder.decode
        self._encode = msgspec.msgpack.Encoder().encode
        self._received = received
        self._lost = lost
        self._data = bytearray()
        self._descriptors: list[int] = []

    def start(self) -> None:
        self._channel.start()

    def send(self, message: Sent, descriptor: int = -1) -> None:
        """Send a message; the caller keeps ``descriptor``.

        If the other end can no longer be written to, the link is lost in a later turn, when the
        caller isn't in the middle of a change.
        """
        data = self._encode(message)
        frame = _HEADER.pack(len(data), descriptor >= 0) + data
        if self._channel.open and not self._channel.send(frame, descriptor):
            self._channel.sock.shutdown(socket.SHUT_RDWR)  # the reader then finds the end

    def _data_received(self, data: bytes, descriptors: list[int]) -> None:
        self._descriptors += descriptors
        self._data += data
        begin = 0
        while self._channel.open and len(self._data) >= begin + _HEADER.size:
            length, has_descriptor = _HEADER.unpack_from(self._data, begin)
            end = begin + _HEADER.size + length
            if length > FRAME_BYTES_MAX:
                self._end()
                return
            if len(self._data) < end:
                break
            payload = bytes(self._data[begin + _HEADER.size : end])
            begin = end
            self._frame_received(payload, bool(has_descriptor))
        del self._data[:begin]

    def _frame_received(self, payload: bytes, has_descriptor: bool) -> None:
        sock = None
        try:
            message = self._decode(payload)
            if has_descriptor:
                sock = socket.socket(fileno=self._descriptors.pop(0))
        except (msgspec.MsgspecError, IndexError, OSError):
            self.log.failure("received an invalid message")
            self._end()
            return
        try:
            self._received(message, sock)
        except Exception:
            self.log.failure("handling {kind} failed", kind=type(message).__name__)

    def _end(self) -> None:
        self.close()
        self._lost()

    def close(self) -> None:
        """Close the link; ``lost`` is not called."""
        self._channel.close()
        close_in_background(self._descriptors)
        self._descriptors.clear()
