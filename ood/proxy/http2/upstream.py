"""HTTP/2 connections to apps for gRPC: without TLS, and with prior knowledge (RFC 9113 3.3)."""

from __future__ import annotations

from twisted.internet.interfaces import IReactorFDSet

from ood.interfaces import BackendConnection
from ood.net.stream import DONTWAIT, READ_BYTES, WRITE_HIGH_BYTES, WRITE_LOW_BYTES
from ood.proxy.core.framing import Body, encode_chunk, encode_end, new_body
from ood.proxy.core.grammar import HEAD_BYTES_CEILING
from ood.proxy.core.h2 import (
    StreamError,
    request_to_h2,
    response_to_http1,
    trailers_to_h2,
    trailers_to_http1,
)
from ood.proxy.core.heads import parse_request
from ood.proxy.http2.nghttp2 import ClientSession
from ood.proxy.http2.session import (
    ConnectionEnded,
    DataReceived,
    HeadReceived,
    Http2Error,
    SessionEvent,
    StreamClosed,
    TrailersReceived,
)
from ood.proxy.upstream.connection import AppConnections, UpstreamConnection

_OWN_FIELDS_BYTES = 4_096
"""Upper bound of the fields that ood adds to a request's head."""
_SETTINGS = b"\x04"
"""The type of a server's first frame (RFC 9113 3.4)."""


class Http2Upstream(UpstreamConnection):
    """An HTTP/2 connection to an app, which sends one request at a time, each on a new stream.

    For its user it is an HTTP/1.1 connection, so that requests and responses obey the same rules.
    """

    __slots__ = (
        "_blocked",
        "_body",
        "_chunked",
        "_response_done",
        "_session",
        "_speaks_http2",
        "_stream",
        "_to_head",
    )

    def __init__(
        self, reactor: IReactorFDSet, connections: AppConnections, upstream: BackendConnection
    ) -> None:
        super().__init__(reactor, connections, upstream)
        self.pipe = False  # nothing reads X-Ood-Peer in HTTP/2, so send forwarding fields
        self._session = ClientSession()
        self._stream = 0
        self._body: Body = new_body(0)
        self._to_head = False
        self._chunked = False
        self._response_done = True
        self._blocked = False
        self._speaks_http2 = bool(upstream.worker.http2)

    @property
    def unsent(self) -> int:
        """Size of data that waits for the socket or for the app's window."""
        return self.backlog + self._session.unsent(self._stream)

    # To the app.

    def send(self, data: bytes = b"") -> None:
        """Send :attr:`head` and ``data``, a part of the body with HTTP/1.1's framing."""
        head, self.head = self.head, b""
        if head:
            self._begin(head)
        if data:
            self._send_body(data)
        self._flush()
        self._blocked |= self.unsent > WRITE_HIGH_BYTES

    def _begin(self, head: bytes) -> None:
        request = parse_request(head, HEAD_BYTES_CEILING + _OWN_FIELDS_BYTES)
        assert request is not None
        self._body = new_body(request.length)
        self._to_head = request.method == b"HEAD"
        self._response_done = False
        fields = request_to_h2(request, self.scheme)
        self._stream = self._session.request(fields, ended=not request.length)

    def _send_body(self, data: bytes) -> None:
        payload, _ = self._body.feed(data)
        done = self._body.done
        trailers = trailers_to_h2(self._body.trailers) if done else ()
        if payload:
            self._session.send(self._stream, payload, ended=done and not trailers)
        if done and (trailers or not payload):
            self._session.end(self._stream, trailers)

    def _flush(self) -> None:
        if self.backlog <= WRITE_HIGH_BYTES and not self.closed:
            data, _ = self._session.take()
            if data:
                self.write(data)

    def drained(self) -> None:
        """Send waiting data, and let the user send more."""
        self._flush()
        self._resume_user()

    def _resume_user(self) -> None:
        if self._blocked and self.unsent <= WRITE_LOW_BYTES:
            self._blocked = False
            super().drained()

    # From the app.

    def received(self, data: bytes) -> None:
        out, lost = self._read(data)
        user = self.user
        if user is None:
            if lost or self._session.ending or self.broken:
                self.close()
            return
        if out:
            user.upstream_received(out)
        if self.user is not user or self.closed:
            return  # the answer has ended, and the connection may belong to another request by now
        if lost and not self._response_done:
            user.upstream_ended()
        else:
            self._resume_user()

    def _read(self, data: bytes) -> tuple[bytes, bool]:
        """Return the data converted to HTTP/1.1, and whether the stream or connection has ended."""
        self._speaks_http2 |= data[3:4] == _SETTINGS
        out: list[bytes] = []
        lost = False
        try:
            for event in self._session.receive(data):
                if isinstance(event, ConnectionEnded):
                    lost = True
                elif event.stream == self._stream and not self._response_done:
                    lost |= isinstance(event, StreamClosed)
                    out.append(self._translated(event))
        except (Http2Error, StreamError):
            lost = True
        self._flush()
        return b"".join(out), lost

    def _translated(self, event: SessionEvent) -> bytes:
        """Convert an event to HTTP/1.1."""
        if isinstance(event, HeadReceived):
            return self._head(event)
        if isinstance(event, DataReceived):
            data = encode_chunk(event.data) if self._chunked and event.data else event.data
            return data + self._end() if event.ended else data
        return (
            self._end(trailers_to_http1(event.fields))
            if isinstance(event, TrailersReceived)
            else b""
        )

    def _head(self, head: HeadReceived) -> bytes:
        status = dict(head.fields).get(b":status", b"")
        bodiless = self._to_head or status[:1] == b"1" or status in (b"204", b"304")
        lines = response_to_http1(head.fields, bodiless=bodiless)
        self._chunked = not bodiless and b"content-length" not in dict(head.fields)
        return lines + self._end() if head.ended else lines

    def _end(self, trailers: bytes = b"") -> bytes:
        self._response_done = True
        return encode_end(trailers) if self._chunked else b""

    def report_failure(self, why: str) -> None:
        """Report the worker's failure, unless only the client's request required HTTP/2."""
        if self._speaks_http2:
            super().report_failure(why)
        else:
            self.worker.lost(f"gRPC needs HTTP/2: {why}")

    # Between requests.

    def release(self, idle_timeout: int | None) -> None:
        """Make the connection available for another request, if the app accepts one."""
        if self._session.ending or self.unsent:
            self.drop()
        else:
            super().release(idle_timeout)

    def stale(self) -> bool:
        """Whether the app has closed the connection; other data on an idle one is normal in
        HTTP/2.
        """
        while self._poll.poll(0):
            try:
                data = self.sock.recv(READ_BYTES, DONTWAIT)
            except BlockingIOError:
                break
            except OSError:
                return True
            if not data or self._read(data)[1]:
                return True
        return self._session.ending or self.broken
