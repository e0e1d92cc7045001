"""HTTP/2 framing without I/O, as the connection sees it.

It is implemented with ngh2 (:mod:`ood.proxy.http2.nghttp2`), and in tests also with hyper-h2. No
other part of ood depends on either library.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, TypeAlias

import msgspec

from ood.proxy.core.grammar import HEAD_BYTES_CEILING
from ood.proxy.core.h2 import Field

STREAMS_MAX = 128
"""Concurrent requests on a connection: browsers send about a hundred at most. For a client that
doesn't read, each may buffer some 128 KiB.
"""
STREAM_WINDOW_BYTES = 262_144
"""Window of a stream's request body; uploads over long distances need some space."""
CONNECTION_WINDOW_BYTES = 1_048_576
"""Window of a connection: the maximum size of request bodies that a client can make ood buffer."""
FIELDS_MAX = 1_000
"""Fields of a decoded request's head, counting each part of a split cookie."""
HEAD_BYTES_MAX = HEAD_BYTES_CEILING + 32 * FIELDS_MAX
"""Size of a decoded request's head with HTTP/2's 32 bytes for each field; a larger one ends the
connection. A smaller one that exceeds the app's limit is answered with 431.
"""
CONTINUATIONS_MAX = 10
"""CONTINUATION frames of one head (CVE-2024-27316): enough for the longest."""
RESET_BURST, RESETS_PER_SECOND = 1_000, 33
"""Streams that a client may reset at once, and per second (CVE-2023-44487), as in nghttp2."""


class HeadReceived(msgspec.Struct, frozen=True):
    """An HTTP/2 event: the headers of a request or response have arrived.

    :ivar fields: unchanged, checked by the library against HTTP/2's own rules.
    :ivar ended: there is no body.
    """

    stream: int
    fields: Sequence[Field]
    ended: bool


class DataReceived(msgspec.Struct, frozen=True):
    """An HTTP/2 event: a piece of the peer's body has arrived.

    :ivar ended: it is the last one, and no trailers follow.
    """

    stream: int
    data: bytes
    ended: bool


class TrailersReceived(msgspec.Struct, frozen=True):
    """An HTTP/2 event: the trailer fields that end a body have arrived."""

    stream: int
    fields: Sequence[Field]


class StreamClosed(msgspec.Struct, frozen=True):
    """An HTTP/2 event: a stream has ended or was reset.

    :ivar code: HTTP/2's error code; 0 after a regular end.
    :ivar by_peer: the peer reset it.
    """

    stream: int
    code: int
    by_peer: bool


class ConnectionEnded(msgspec.Struct, frozen=True):
    """An HTTP/2 event: the connection is over.

    Close it after writing the result of :meth:`Http2Session.take`.
    """

    code: int


SessionEvent: TypeAlias = (
    HeadReceived | DataReceived | TrailersReceived | StreamClosed | ConnectionEnded
)


class Http2Error(Exception):
    """The client violated the protocol; the connection has to be closed.

    If possible, :meth:`Http2Session.take` still returns the reason for it.
    """


class Http2Session(Protocol):
    """The server's side of an HTTP/2 connection.

    Calls about a closed stream are ignored, because it may just have ended. After each call
    :meth:`take` may return data.
    """

    def receive(self, data: bytes) -> list[SessionEvent]:
        """Decode received data to events.

        :raises Http2Error: the connection can't continue.
        """

    def take(self) -> tuple[bytes, list[SessionEvent]]:
        """Return the data to send, and the events raised while producing it."""

    def interim(self, stream: int, fields: Sequence[Field]) -> None:
        """Send a 1xx response; ``fields`` include ``:status``."""

    def respond(self, stream: int, fields: Sequence[Field], *, ended: bool) -> None:
        """Send a response's head."""

    def send(self, stream: int, data: bytes, *, ended: bool) -> None:
        """Send a piece of a response's body; it waits for the client's window."""

    def end(self, stream: int, trailers: Sequence[Field]) -> None:
        """End a response's body, with trailers if there are any."""

    def reset(self, stream: int, code: int) -> None:
        """Reset a stream."""

    def consumed(self, stream: int, amount: int) -> None:
        """Enlarge a stream's window by ``amount`` bytes."""

    def unsent(self, stream: int) -> int:
        """Return the size of a stream's data that waits for the client's window."""

    def room(self, stream: int) -> int:
        """Return the space in a stream's own window, regardless of the connection's."""

    def announce_end(self) -> None:
        """Ask the client to start no more streams; those that it starts meanwhile are served."""

    def finish(self, code: int) -> None:
        """Send GOAWAY: no further streams are served."""
