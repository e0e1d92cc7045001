"""A client's HTTP/2 connection."""

from __future__ import annotations

import base64
import os
from dataclasses import replace
from typing import Final

from ood.net.connect import enable_tcp_keepalive
from ood.proxy import limits
from ood.proxy.cache.repeated import RepeatedResponse
from ood.proxy.clientstream import ClientStream
from ood.proxy.context import ProxyContext
from ood.proxy.core import localreply
from ood.proxy.core.grammar import MalformedError
from ood.proxy.core.h2 import StreamError
from ood.proxy.core.h2frames import FrameReader, bytes_by_stream
from ood.proxy.core.heads import Request
from ood.proxy.core.minrate import BODY_CREDIT, HEAD_CREDIT_BYTES, FrameFloodLimit, ReadDeadline
from ood.proxy.handle import handle_request
from ood.proxy.http2.nghttp2 import ServerSession
from ood.proxy.http2.session import (
    RESET_BURST,
    RESETS_PER_SECOND,
    STREAM_WINDOW_BYTES,
    ConnectionEnded,
    DataReceived,
    HeadReceived,
    Http2Error,
    Http2Session,
    SessionEvent,
    StreamClosed,
    TrailersReceived,
)
from ood.proxy.http2.stream import PROTOCOL_ERROR, Http2Stream
from ood.proxy.listener import UnreadConnection

ENHANCE_YOUR_CALM = 11
REPEATED_BYTES_MAX: Final = 524_288
"""Responses are repeated until this much waits for a client: enough for the scripts of a page."""
_REFUSED = Request(b"GET", b"/", 1, b"", None, True, 0, b"", False, 0)
_HEAD_REFUSED = replace(_REFUSED, method=b"HEAD")


class Http2Connection(ClientStream):
    """A client's HTTP/2 connection, which multiplexes its requests.

    The streams' methods only queue data; everything from one turn of the reactor is written
    together.

    :ivar session: encodes and decodes frames.
    :ivar read_rate: the client's reading rate over all streams.
    :ivar flood_limit: detects abuse.
    :ivar has_pending_body: whether a request's body is waiting for its app.
    """

    __slots__ = (
        "_buffered",
        "_dirty",
        "_ending",
        "_entry",
        "_frames",
        "_in_transit",
        "_is_shared",
        "_repeated",
        "_repeated_bytes",
        "_resets",
        "_resets_at",
        "_streams",
        "_waiting",
        "context",
        "flood_limit",
        "has_pending_body",
        "peer",
        "read_rate",
        "session",
    )

    def __init__(
        self, context: ProxyContext, incoming: UnreadConnection, session: Http2Session
    ) -> None:
        super().__init__(context, incoming.sock, limits.KEEP_ALIVE_IDLE_SECONDS)
        address, port = incoming.address
        self._entry = entry = incoming.entry
        self.peer = entry.peer(address, port)
        self._streams: dict[int, Http2Stream] = {}
        self._waiting: dict[int, Http2Stream] = {}
        self._repeated: dict[int, RepeatedResponse] = {}  # by stream, since the last write
        self._repeated_bytes = 0  # size of their bodies
        self._dirty = False
        self._ending = False
        self._buffered = 0
        self._frames = FrameReader()
        self._in_transit = 0  # size of data for streams that no longer exist
        self._is_shared = False  # whether it has carried responses of several apps
        self.has_pending_body = False
        self._resets = 0.0
        self._resets_at = context.live.now
        self.session = session
        self.context = context
        self.read_rate = ReadDeadline(context.live.now)
        self.flood_limit = FrameFloodLimit(context.live.now)
        context.live.add(self)

    def start(self) -> None:
        enable_tcp_keepalive(self.sock)
        self.resume_reading()
        self.schedule()

    # Called by streams.

    def schedule(self) -> None:
        """Write queued data at the end of this turn."""
        if not self._dirty:
            self._dirty = True
            self._schedule_write()

    def _schedule_write(self) -> None:
        """Schedule a call of :meth:`doWrite`."""
        if not self._writing and not self.context.reactor.write_after_batch(self):
            self._start_writing()

    def wrote(self, stream: Http2Stream) -> None:
        """Write queued data, and watch ``stream`` until all of it is sent."""
        self._waiting[stream.number] = stream
        self.schedule()

    def responds_for(self, app: str) -> None:
        """Note whose response begins. The first app pays for all but the other apps' frames."""
        if not self.payer:
            self.payer = app
        elif app != self.payer:
            self._is_shared = True

    def consumed(self, stream: int, amount: int) -> None:
        """Enlarge a stream's window."""
        if amount:
            self.session.consumed(stream, amount)
            self.schedule()

    # The socket's events.

    def received(self, data: bytes) -> None:
        if self._ending:
            return
        try:
            self._handle_events(self.session.receive(data))
        except Http2Error:
            self._end()
            return
        if self.closed or self._ending:
            return
        if not self._frames.read(data, self._streams):
            self.session.finish(PROTOCOL_ERROR)
            self._end()
            return
        if self._frames.late:
            self._count_late()
        if self.flood_limit.is_exceeded_by(len(data), self.live.now):
            self._enhance_your_calm()
        if not self.closed:
            self.schedule()
            if self.full:
                self.pause_reading()  # a client that doesn't read responses isn't read either

    def _count_late(self) -> None:
        """Discard data of streams that were reset while it was in transit.

        The client can't have known of the reset; it sends at most the rest of its window.
        """
        late, self._frames.late = min(self._frames.late, self._in_transit), 0
        self._in_transit -= late
        self.flood_limit.credit += late * BODY_CREDIT

    def ended(self) -> None:
        """Close: a client that can't acknowledge anything can't be served."""
        self.close()

    def doWrite(self) -> None:
        """Write the streams' queued data."""
        if self.closed:
            return
        self._dirty = False
        if not self.backlog:
            self._behind = False  # the kernel accepts data again
        self._flush()
        self._watch_repeated()
        if not self.closed:
            super().doWrite()
        if self._dirty and not self.closed:  # flushing let streams queue more
            self._schedule_write()
        if self._buffered or self.has_pending_body or self._waiting:
            self._report_buffers()

    def flushed(self) -> None:
        """Close the connection to a client that reads too slowly."""
        if not self.keeps_up():
            self.reset()

    def drained(self) -> None:
        """Resume streams that waited for space."""
        if not self._ending:
            self._flush()
            if not self.closed:
                self.resume_reading()

    def _report_buffers(self) -> None:
        """Report the size of this client's buffers, which may reset the connection."""
        if self.closed:
            return
        streams = [stream.buffered for stream in self._streams.values()]
        self.has_pending_body = any(kept for _, kept in streams)
        self._buffered = buffered = self.backlog + sum(unsent + kept for unsent, kept in streams)
        self.context.buffers.set_size(self, buffered)

    def gone(self) -> None:
        """End all requests after the connection was lost."""
        self.context.buffers.set_size(self, 0)
        self.live.discard(self)
        self._lose_streams()

    def _lose_streams(self) -> None:
        streams, self._streams = self._streams, {}
        self._waiting.clear()
        self._repeated.clear()
        for stream in streams.values():
            self.live.discard(stream)
            stream.lost()

    def _flush(self) -> None:
        if self.full or self._ending:
            return
        data, events = self.session.take()
        if data:
            if self._is_shared:
                self._charge_other_apps(data)
            self.write(data)
        self._handle_events(events)
        if self.broken:
            self.close()
            return
        if not self._waiting:
            return
        for stream in list(self._waiting.values()):
            if not stream.flushed():
                self._waiting.pop(stream.number, None)

    def _charge_other_apps(self, frames: bytes) -> None:
        """Count frames for their own apps: browsers use one connection for several hosts."""
        for number, size in bytes_by_stream(frames).items():
            stream, cached = self._streams.get(number), self._repeated.get(number)
            app = stream.payer if stream is not None else cached.app if cached is not None else ""
            if app and app != self.payer:
                self.context.traffic.of(app).sent += size
                self._counted += size

    # The session's events.

    def _handle_events(self, events: list[SessionEvent]) -> None:
        for event in events:
            if self.closed or self._ending:
                return
            if isinstance(event, HeadReceived):
                self._begin(event)
            elif isinstance(event, StreamClosed):
                self._closed(event)
            elif isinstance(event, ConnectionEnded):
                self._end()
            else:
                self._body(event)

    def _begin(self, head: HeadReceived) -> None:
        number, ended = head.stream, head.ended
        self.flood_limit.credit += HEAD_CREDIT_BYTES
        try:
            request = self.context.heads.stream_request(head.fields, ended=ended, key=_key)
        except StreamError:
            self.session.reset(number, PROTOCOL_ERROR)
            return
        except MalformedError as error:
            to_head = (b":method", b"HEAD") in head.fields  # whose answer has no body
            stream = self._stream(number, _HEAD_REFUSED if to_head else _REFUSED, ended=ended)
            stream.page(localreply.malformed(error.status, error.why))
            return
        if self.context.repeated.by_request and ended and self._repeat(number, request):
            return
        stream = self._stream(number, request, ended=ended)
        handle_request(self.context, stream, self._entry, request, self.peer)

    def _repeat(self, number: int, request: Request) -> bool:
        """Resend the response to a recent identical request; return whether it was sent."""
        room = REPEATED_BYTES_MAX - self._repeated_bytes - max(self._buffered, self.backlog)
        cached = self.context.repeated.find(request, self._entry, self.peer.address, room)
        if cached is None:
            return False
        body = cached.body
        self.responds_for(cached.app)
        self._repeated[number] = cached
        self._repeated_bytes += len(body)
        self.session.respond(number, cached.fields, ended=not body)
        if body:
            self.session.send(number, body, ended=True)
        return True

    def _watch_repeated(self) -> None:
        """Give each repeated response that is still unsent a stream, with the usual timeouts."""
        while self._repeated:
            number, cached = self._repeated.popitem()
            stream = self._stream(number, cached.request, ended=True)
            stream.payer, stream.unsent = cached.app, len(cached.body)
            if stream.flushed():
                self._waiting[number] = stream
        self._repeated_bytes = 0

    def _stream(self, number: int, request: Request, *, ended: bool) -> Http2Stream:
        stream = self._streams[number] = Http2Stream(self, number, request, ended=ended)
        self.live.add(stream)
        return stream

    def _body(self, event: DataReceived | TrailersReceived) -> None:
        stream = self._streams.get(event.stream)
        if isinstance(event, DataReceived):
            self.flood_limit.credit += len(event.data) * BODY_CREDIT
        if stream is None:
            if isinstance(event, DataReceived):
                self.consumed(event.stream, len(event.data))
        elif isinstance(event, DataReceived):
            stream.received(event.data, ended=event.ended)
        else:
            stream.trailers(event.fields)

    def _closed(self, event: StreamClosed) -> None:
        number = event.stream
        stream = self._streams.pop(number, None)
        cached = self._repeated.pop(number, None)
        if cached is not None and not (event.code or event.by_peer):
            self.read_rate.record_read(len(cached.body), self.live.now)
        self._waiting.pop(number, None)
        if stream is not None:
            self.live.discard(stream)
            if not (stream.body_ended or event.by_peer):
                self._in_transit += STREAM_WINDOW_BYTES
            stream.lost()
        if event.code and self._too_many_resets():
            self._enhance_your_calm()
        elif not (self._streams or self._repeated):
            self.deadline = self.live.now + limits.KEEP_ALIVE_IDLE_SECONDS
            if self.context.draining:
                self._finish()

    def _too_many_resets(self) -> bool:
        """Count a stream that ended abnormally, for whatever reason (CVE-2025-8671)."""
        now = self.live.now
        self._resets = max(0.0, self._resets - (now - self._resets_at) * RESETS_PER_SECOND) + 1
        self._resets_at = now
        return self._resets > RESET_BURST

    # Closing.

    def expired(self) -> None:
        """Close an idle connection, and one with a client that reads too slowly."""
        if self._ending:
            self._linger()
        elif self.backlog or self._writing:
            if not self._behind:
                self._await_room()
            elif self.too_slow():
                self.reset()
        elif self._streams:
            self.deadline = self.live.now + limits.BODY_IDLE_SECONDS
        else:
            self._finish()

    def _await_room(self) -> None:
        """Start measuring how fast the kernel's full send buffer drains."""
        self.backed_up()
        self.deadline = self.live.now + limits.BODY_IDLE_SECONDS

    def _linger(self) -> None:
        """Close once the client has everything: unread data would cause a reset."""
        if not self.undelivered():
            self.close()
            return
        if not self._behind:
            self.backed_up()
        elif self.too_slow():
            self.reset()
            return
        self.deadline = self.live.now + limits.LINGER_SECONDS

    def read_deadline(self, stream: Http2Stream) -> float:
        """Return the deadline for a client that reads nothing of a stream."""
        if not stream.unsent or self.session.room(stream.number) > 0:
            if self.backlog or self._writing:  # a slow network: the connection handles it
                if not self._behind:
                    self._await_room()
                return self.live.now + limits.BODY_IDLE_SECONDS
            return max(stream.read_rate.until, self.read_rate.until)
        return stream.read_rate.until

    def drain(self) -> None:
        """Finish open streams, then close the connection."""
        if self._ending:
            return
        self.session.announce_end()
        if self._streams or self._repeated:
            self.schedule()
        else:
            self._finish()

    def _finish(self) -> None:
        """Send GOAWAY and close."""
        if not self._ending:
            self.session.finish(0)
            self._end()

    def _enhance_your_calm(self) -> None:
        """Close the connection to an abusive client."""
        self.session.finish(ENHANCE_YOUR_CALM)
        self._end()

    def _end(self) -> None:
        """Send the last frames; discard the client's data for a moment."""
        if self._ending or self.closed:
            return
        data, _ = self.session.take()
        self._ending = True
        self._lose_streams()
        if data:
            self.write(data)
        if self.broken:
            self.close()
            return
        self.deadline = self.live.now + limits.LINGER_SECONDS
        self.end_writing()
        self.resume_reading()


def _key() -> bytes:
    """Return a Sec-WebSocket-Key, which HTTP/1.1 requires and HTTP/2 lacks."""
    return base64.b64encode(os.urandom(16))


def serve_http2(context: ProxyContext, incoming: UnreadConnection) -> Http2Connection:
    connection = Http2Connection(context, incoming, ServerSession())
    connection.start()
    return connection
