"""A request on a client's HTTP/2 connection."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

from ood.proxy import limits
from ood.proxy.connections import NEVER
from ood.proxy.core import forward, localreply
from ood.proxy.core.grammar import MalformedError
from ood.proxy.core.h2 import (
    Field,
    StreamError,
    accepts_websocket_key,
    response_to_h2,
    trailers_to_h2,
    trailers_to_http1,
)
from ood.proxy.core.heads import Request, Response, parse_response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.minrate import BODY_CREDIT, ReadDeadline
from ood.proxy.downstream import Handler, current_date
from ood.traffic.tracker import RequestTracker
from ood.traffic.traffic import PAGE

if TYPE_CHECKING:
    from collections.abc import Sequence

    from ood.net.stream import FilePart
    from ood.proxy.http2.connection import Http2Connection
    from ood.proxy.static.files import StaticFile
    from ood.proxy.upstream.connection import UpstreamConnection

UNSENT_HIGH_BYTES: Final = 65_536
"""High-water mark of a stream's unsent data; low, as a connection may have 128 streams."""

NO_ERROR, PROTOCOL_ERROR, INTERNAL_ERROR, CANCEL = 0, 1, 2, 8
_FOR_HTTP1_ONLY = frozenset((b"sec-websocket-accept",))


class Http2Stream:
    """One request on a client's HTTP/2 connection; a :class:`~ood.proxy.downstream.Downstream`.

    :ivar body_ended: the client sends no more on it.
    :ivar handler: serves the request; None once it has ended.
    :ivar payer: the app whose usage its frames add to; empty until it responds.
    :ivar unsent: size of its data that waits for the client's window.
    :ivar read_rate: the client's reading rate.
    :ivar deadline: when :meth:`expired` is called.
    """

    __slots__ = (
        "_blocked",
        "_connection",
        "_ended",
        "_left",
        "_paused",
        "_pending",
        "_request",
        "_trailers",
        "_tunneling",
        "body_ended",
        "deadline",
        "handler",
        "number",
        "payer",
        "peer",
        "read_rate",
        "stats",
        "unsent",
    )

    def __init__(
        self, connection: Http2Connection, number: int, request: Request, *, ended: bool
    ) -> None:
        self.handler: Handler | None = None
        self.stats: RequestTracker | None = None
        self.peer = connection.peer
        self.number = number
        self.payer = ""
        self.unsent = 0
        self.read_rate = ReadDeadline(connection.live.now)
        self.deadline = connection.live.now + limits.BODY_IDLE_SECONDS
        self._connection = connection
        self._request = request
        self._left = request.length  # of the body, where its length is known
        self.body_ended = ended
        self._trailers = b""
        self._pending = bytearray()
        self._paused = True
        self._tunneling = False
        self._ended = False
        self._blocked = False

    @property
    def version(self) -> str:
        return "2"

    @property
    def full(self) -> bool:
        """Whether the stream or the connection has more data waiting than the high-water mark."""
        connection = self._connection
        return connection.full or (
            self.unsent > UNSENT_HIGH_BYTES  # an upper bound, and cheaper than asking the session
            and connection.session.unsent(self.number) > UNSENT_HIGH_BYTES
        )

    @property
    def buffered(self) -> tuple[int, int]:
        """Bytes buffered for the client, and bytes buffered for the app."""
        return self.unsent, len(self._pending)

    @property
    def broken(self) -> bool:
        return self._connection.broken

    # The response.

    def interim(self, response: Response) -> None:
        fields = response_to_h2(response.status, forward.response_fields(response))
        self._connection.session.interim(self.number, fields)
        self._connection.schedule()

    def reply(
        self, response: Response, data: bytes, *, end: bool = False, trailers: bytes = b""
    ) -> None:
        """Send the head of the final response and the beginning of its body."""
        if self.stats is not None:
            self.stats.responded(response.status, len(data), response.fields)
        self._connection.context.counters.statuses[response.status] += 1
        fields = self._connection.context.heads.field_list(response)
        self._respond(fields, ended=end and not data and not trailers)
        if data or trailers:
            self._send(data, end=end, trailers=trailers)
        if end:
            self._finish_request()

    def data(self, payload: bytes) -> None:
        if self.stats is not None:
            self.stats.size += len(payload)
        self._send(payload)

    def file(self, file: StaticFile, start: int, length: int) -> FilePart | None:  # noqa: ARG002
        """Return None: data has to be framed."""
        return None

    def end(self, payload: bytes = b"", trailers: bytes = b"") -> None:
        """End the body; in a tunnel, half-close the stream."""
        if self.stats is not None:
            self.stats.size += len(payload)
        self._send(payload, end=True, trailers=trailers)
        if not self._tunneling:
            self._finish_request()

    def page(self, page: LocalReply) -> None:
        request, stats = self._request, self.stats
        if stats is not None:
            stats.via = PAGE
            page = self._connection.context.finish_page(page, stats.app, request, self.peer)
        accept = localreply.accept_field(request.fields)
        to_head = request.method == b"HEAD"
        rendered = localreply.render(
            page, date=current_date(), accept=accept, to_head=to_head, close=False
        )
        response = parse_response(rendered, to_head=to_head)
        assert response is not None
        self.reply(response, rendered[response.end :], end=True)

    def abort(self) -> None:
        self._record_stats()
        self._connection.session.reset(self.number, INTERNAL_ERROR)
        self._connection.schedule()

    def _respond(self, fields: Sequence[Field], *, ended: bool) -> None:
        self._ended |= ended
        if self.stats is not None:
            self.payer = self.stats.payer
            self._connection.responds_for(self.payer)
        self._connection.session.respond(self.number, fields, ended=ended)
        self._connection.schedule()

    def _send(self, payload: bytes, *, end: bool = False, trailers: bytes = b"") -> None:
        session = self._connection.session
        after = trailers_to_h2(forward.trailer_fields(trailers)) if trailers else ()
        if payload:
            if not self.unsent:
                self.read_rate.begin(self._connection.live.now)
            self.unsent += len(payload)
            session.send(self.number, payload, ended=end and not after)
        if end and (after or not payload):
            session.end(self.number, after)
        self._ended |= end
        self._blocked = self.full
        self._connection.wrote(self)

    def _finish_request(self) -> None:
        """End the request; reset the stream if the client still sends its body."""
        self._record_stats()
        self._pending.clear()
        self.deadline = self._connection.live.now + limits.BODY_IDLE_SECONDS
        if not self.body_ended:
            self._connection.wrote(self)

    def _record_stats(self) -> None:
        """Record the finished request in the statistics."""
        self.handler = None
        if self.stats is not None:
            self.stats.end()
            self.stats = None

    # Connection-based authentication needs one request at a time, so browsers use HTTP/1.1.

    def bind(self, upstream: UpstreamConnection) -> bool:  # noqa: ARG002
        """Do nothing, because connection-based authentication doesn't exist in HTTP/2."""
        return False

    def bound(self, app: str) -> UpstreamConnection | None:  # noqa: ARG002
        """Return None: HTTP/2 has no connection-based authentication."""
        return None

    # A tunnel (RFC 8441).

    def tunnel(self, response: Response, data: bytes) -> None:
        """Accept a WebSocket, with 200 instead of HTTP/1.1's 101."""
        if not accepts_websocket_key(self._request, response):
            raise MalformedError(502, "its Sec-WebSocket-Accept does not match the key")
        self._tunneling = self._paused = True
        self._connection.context.counters.statuses[101] += 1
        if self.stats is not None:
            self.stats.switched(len(data))
        fields = response_to_h2(200, forward.response_fields(response))
        self._respond([field for field in fields if field[0] not in _FOR_HTTP1_ONLY], ended=False)
        if data:
            self._send(data)

    def end_tunnel(self) -> None:
        """Close both directions once everything was sent."""
        if not self._ended:
            self._send(b"", end=True)
        self._finish_request()

    # Request body and timeouts.

    def pause_body(self) -> None:
        """Stop enlarging the stream's window: the client stops when it is full."""
        self._paused = True

    def resume_body(self) -> None:
        self._paused = False
        if self._pending:
            pending = bytes(self._pending)
            self._pending.clear()
            self._pass_on(pending)
        self._check_end()

    def watch(self) -> None:
        """Do nothing: the connection is read anyway."""

    def touch(self, seconds: float) -> None:
        self.deadline = self._connection.live.now + seconds

    def _pass_on(self, payload: bytes) -> None:
        self._connection.consumed(self.number, len(payload))
        if self.handler is not None and payload:
            self.handler.body(payload)

    def _check_end(self) -> None:
        handler = self.handler
        if handler is None or not self.body_ended or self._paused or self._pending:
            return  # while it is paused, not even the request's head may have been sent
        if self._tunneling or self._request.length:
            handler.body_ended(self._trailers)

    # Called by the connection.

    def received(self, data: bytes, *, ended: bool) -> None:
        # the library checks this too; checking again is cheap
        if self._request.length >= 0 and not self._request.upgrade:
            self._left -= len(data)
            if self._left < 0 or (ended and self._left):
                self.fail(PROTOCOL_ERROR)
                return
        if self.handler is None:
            self._connection.consumed(self.number, len(data))
        elif self._paused:
            if data:
                self._pending += data
                self._connection.has_pending_body = True
        else:
            self._pass_on(data)
        if ended:
            self.body_over()

    def trailers(self, fields: Sequence[Field]) -> None:
        try:
            self._trailers = trailers_to_http1(fields)
        except StreamError:
            self.fail(PROTOCOL_ERROR)
            return
        if self._left > 0:
            self.fail(PROTOCOL_ERROR)
            return
        self.body_over()

    def body_over(self) -> None:
        """Record that the client sends no more on this stream."""
        if not self.body_ended:
            self.body_ended = True
            self._check_end()

    def fail(self, code: int) -> None:
        """Reset the stream because of an error of the client."""
        self._connection.session.reset(self.number, code)
        self._connection.schedule()
        self.lost()

    def lost(self) -> None:
        handler = self.handler
        self._record_stats()
        self._pending.clear()
        if handler is not None:
            handler.client_failed()

    def flushed(self) -> bool:
        """Check the client's progress; return whether more data is waiting."""
        connection = self._connection
        unsent = connection.session.unsent(self.number)
        taken, self.unsent = self.unsent - unsent, unsent
        if taken > 0:
            self.read_rate.record_read(taken, connection.live.now)
            connection.read_rate.record_read(taken, connection.live.now)
            connection.flood_limit.credit += taken * BODY_CREDIT
        if unsent and connection.read_deadline(self) <= connection.live.now:
            self._give_up()
            return False
        handler = self.handler
        if handler is None:
            if unsent or self.body_ended:
                return bool(unsent)
            connection.session.reset(self.number, NO_ERROR)  # RFC 9113 8.1
            connection.schedule()
            return False
        if taken > 0:
            handler.client_flushed()
        if self._blocked and self.handler is not None and not self.full:
            self._blocked = False
            self.handler.client_drained()
        return bool(self.unsent) or self._blocked

    # Called at deadlines.

    def expired(self) -> None:
        """Notify the handler, or reset a stream that the client doesn't read."""
        if self.unsent or self._blocked:
            until = self._connection.read_deadline(self)
            if until > self._connection.live.now:
                self.deadline = until
            else:
                self._give_up()
        elif self.handler is not None:
            self.handler.expired()
        else:
            self.fail(CANCEL)
        self._connection.schedule()

    def _give_up(self) -> None:
        self.deadline = NEVER  # it is closed as soon as the client can be notified
        if self.handler is not None:
            self.handler.cancel()
        else:
            self.fail(CANCEL)

    def drain(self) -> None:
        if self.handler is not None:
            self.handler.drain()
            self._connection.schedule()

    def reset(self) -> None:
        self._connection.reset()
