"""A client's HTTP/1.1 connection, which handles requests one at a time."""

from __future__ import annotations

import socket
from collections.abc import Callable
from typing import Final

from ood.net.connect import enable_tcp_keepalive
from ood.net.stream import FilePart
from ood.proxy import limits
from ood.proxy.clientstream import ClientStream
from ood.proxy.connections import NEVER
from ood.proxy.context import ProxyContext
from ood.proxy.core import forward, localreply
from ood.proxy.core.framing import UNTIL_CLOSE, Body, encode_chunk, new_body
from ood.proxy.core.grammar import HEAD_BYTES_MAX, MalformedError
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.downstream import Handler, current_date
from ood.proxy.forwarding.exchange import Exchange
from ood.proxy.handle import handle_request
from ood.proxy.listener import UnreadConnection
from ood.proxy.static.files import StaticFile
from ood.proxy.upstream.connection import UpstreamConnection
from ood.traffic.tracker import RequestTracker
from ood.traffic.traffic import PAGE

PIPELINE_BYTES_MAX: Final = 65_536
"""Size of pipelined requests after which reading stops."""

_DONTWAIT = socket.MSG_DONTWAIT


class ClientConnection(ClientStream):
    """A client's HTTP/1.1 connection, which serves requests one at a time.

    It is also the :class:`~ood.proxy.downstream.Downstream` of its current request.

    :ivar input: received, unprocessed data.
    :ivar request: the current request; None between requests.
    :ivar at_end: the client will send no more.
    :ivar release: takes the socket over as soon as it is idle; None if it stays here.
    """

    __slots__ = (
        "_advancing",
        "_body",
        "_bound",
        "_chunked",
        "_entry",
        "_keep_alive",
        "_paused",
        "_peer",
        "_tunneling",
        "at_end",
        "handler",
        "input",
        "peer",
        "release",
        "request",
        "stats",
    )

    def __init__(self, context: ProxyContext, incoming: UnreadConnection) -> None:
        super().__init__(context, incoming.sock, limits.HEAD_DEADLINE_SECONDS)
        self._entry = incoming.entry
        self._peer = incoming.entry.peer(*incoming.address)
        self._advancing = False
        self._bound: UpstreamConnection | None = None
        self.input = b""
        self.at_end = False
        self.release: Callable[[], None] | None = None
        self.request: Request | None = None
        self.handler: Handler | None = None
        self.stats: RequestTracker | None = None
        self.peer = self._peer
        self._body: Body | None = None
        self._paused = True
        self._tunneling = False  # a tunnel
        self._chunked = False  # the response is sent in chunks
        self._keep_alive = False  # another request may follow
        context.live.add(self)

    # Ways to start serving a connection.

    def serve(self, request: Request, peeked: int) -> None:
        """Serve a connection whose first ``peeked`` bytes, still unread, begin with ``request``."""
        self._take(peeked)
        self.input = self.input[request.end :]
        try:
            self._start(request)
            if self.request is None:
                self._advance()
        except Exception:  # the reactor doesn't know this connection yet, so nothing else closes it
            self._fail()
            raise

    def resume_sent(
        self, request: Request, upstream: UpstreamConnection, stats: RequestTracker
    ) -> None:
        """Take over from the fast path, which has sent the peeked request on ``upstream``."""
        self._take(request.end)
        self.input = b""
        self._open(request)
        self.stats = stats
        routed = RoutedRequest(stats.app, request, self._peer)
        self.handler = exchange = Exchange(self._context, self, routed)
        exchange.resume_sent(upstream)

    def send_last(self, app: str, data: bytes) -> None:
        """Send the rest of an app's fast-path response, then close."""
        self.charge(app)
        self.write(data, last=True)
        self._end(unread=False)

    def refuse(self, page: LocalReply, peeked: int, request: Request | None = None) -> None:
        """Consume the ``peeked`` bytes, send ``page``, and close."""
        self._take(peeked)
        self._send_page(page, request, close=True)

    def _take(self, peeked: int) -> None:
        try:
            self.input = self.sock.recv(peeked, _DONTWAIT)
        except OSError:
            self.broken = True

    # The response.

    @property
    def version(self) -> str:
        return "1.0" if self.request is not None and not self.request.minor else "1.1"

    def interim(self, response: Response) -> None:
        """Send a 1xx response, except to HTTP/1.0, which has none."""
        if self.request is not None and self.request.minor:
            self.write(forward.interim_head(response))

    def reply(
        self, response: Response, data: bytes, *, end: bool = False, trailers: bytes = b""
    ) -> None:
        request, stats = self.request, self.stats
        assert request is not None and stats is not None
        stats.responded(response.status, len(data), response.fields)
        self.charge(stats.payer)
        self._context.counters.statuses[response.status] += 1
        # A client that has already sent its next request gets a response to that, too.
        last = self._context.draining and not self.input
        self._keep_alive = keep = request.keep_alive and self._body_done() and not last
        self._chunked = chunked = response.length < 0 and request.minor == 1
        fields = self._context.heads.response_fields(response)
        head = forward.response_head(response, chunked=chunked, close=not keep, fields=fields)
        if chunked:
            data = forward.last_chunks(data, trailers) if end else data and encode_chunk(data)
        if end:
            self._finish_request()
        self.write(head + data if data else head, last=end and not keep)
        if end:
            self._after_response()

    def data(self, payload: bytes) -> None:
        if self.stats is not None:
            self.stats.size += len(payload)
        self.write(encode_chunk(payload) if self._chunked else payload)

    def file(self, file: StaticFile, start: int, length: int) -> FilePart | None:
        part = None if self._chunked else self.write_file(file, start, length)
        if part is not None and self.stats is not None:
            self.stats.part = part
            self.stats.size += length
        return part

    def end(self, payload: bytes = b"", trailers: bytes = b"") -> None:
        """Finish the body; in a tunnel, half-close the connection to the client."""
        if self.stats is not None:
            self.stats.size += len(payload)
        if self._chunked:
            payload = forward.last_chunks(payload, trailers)
        if payload:
            self.write(payload)
        if self._tunneling:
            self.end_writing()
        else:
            self._finish_request()
            self._after_response()

    def page(self, page: LocalReply) -> None:
        if self.stats is not None and self.request is not None:
            page = self._context.finish_page(page, self.stats.app, self.request, self.peer)
        self._send_page(page, self.request, close=self._body is not None)

    def abort(self) -> None:
        """Reset the connection, or a response without a length would look complete."""
        self._finish_request()
        self.reset()

    def _send_page(self, page: LocalReply, request: Request | None, *, close: bool) -> None:
        close = close or request is None or not request.keep_alive
        fields, method = (b"", b"") if request is None else (request.fields, request.method)
        accept, to_head = localreply.accept_field(fields), method == b"HEAD"
        data = localreply.render(
            page, date=current_date(), accept=accept, to_head=to_head, close=close
        )
        self._context.counters.statuses[page.status] += 1
        if self.stats is not None:
            self.charge(self.stats.payer)
            self.stats.via = PAGE
            self.stats.responded(page.status, len(data) - data.find(b"\r\n\r\n") - 4)
        self._finish_request()
        self.write(data)
        self.request = None
        if close:
            self._end(unread=request is None or request.length != 0)
        else:
            self._next()

    def _finish_request(self) -> None:
        """Record the finished request in the statistics."""
        self.handler = None
        if self.stats is not None:
            self.stats.end()
            self.stats = None

    # Connection-based authentication with the upstream.

    def bind(self, upstream: UpstreamConnection) -> bool:
        """Pin an upstream connection to this client until either side closes.

        Requests that a worker sends back aren't bound: they may come on several connections.
        """
        if self._entry.sender or self.closed or self.broken:
            return False
        if self._bound is not None:
            self._bound.drop()
        self._bound = upstream
        return True

    def bound(self, app: str) -> UpstreamConnection | None:
        upstream = self._bound
        if upstream is None or upstream.worker.app != app:
            return None
        self._bound = None
        upstream.deadline = NEVER
        return None if upstream.closed else upstream

    # A tunnel.

    def tunnel(self, response: Response, data: bytes) -> None:
        """Send the 101; from now on data passes unchanged both ways."""
        self._tunneling = self._paused = True
        self._body = new_body(UNTIL_CLOSE)
        self._context.counters.statuses[101] += 1
        if self.stats is not None:
            self.charge(self.stats.payer)
            self.stats.switched(len(data))
        self.write(forward.interim_head(response) + data)

    def end_tunnel(self) -> None:
        self._finish_request()
        self.finish()

    # Request body and timeouts.

    def pause_body(self) -> None:
        self._paused = True
        self.pause_reading()

    def resume_body(self) -> None:
        self._paused = False
        if not self.at_end:
            self.resume_reading()
        if self.input:
            self._feed()

    def watch(self) -> None:
        """Keep reading, to detect a disconnection (and pipelined requests)."""
        enable_tcp_keepalive(self.sock)
        if not self.at_end and len(self.input) <= PIPELINE_BYTES_MAX:
            self.resume_reading()

    def touch(self, seconds: float) -> None:
        """Set the deadline, from now.

        A client that has closed its side may be gone, so its deadline is kept short.
        """
        if self.at_end and not self._tunneling:
            seconds = min(seconds, limits.WATCH_SECONDS)
        self.deadline = self.live.now + seconds

    def _body_done(self) -> bool:
        return self._body is None or self._body.done

    def _feed(self) -> None:
        """Pass buffered body data to the handler; the rest belongs to later requests."""
        body, handler = self._body, self.handler
        if body is None or handler is None or self._body_done():
            return
        data, self.input = self.input, b""
        try:
            payload, self.input = body.feed(data)
        except MalformedError as error:
            handler.body_failed(localreply.malformed(error.status, error.why))
            return
        if payload:
            handler.body(payload)
        if body.done and self.handler is handler:
            handler.body_ended(body.trailers)

    # The stream's events.

    def received(self, data: bytes) -> None:
        """Process data, or buffer it until the current request is complete."""
        if self.lingering:
            return
        if self.request is not None:
            self.input += data
            if not self._paused:
                self._feed()
            if len(self.input) > PIPELINE_BYTES_MAX:
                self.pause_reading()
            return
        if not self.input:
            self.deadline = self.live.now + limits.HEAD_DEADLINE_SECONDS
        self.input += data
        self._advance()

    def ended(self) -> None:
        """Handle the client's EOF, allowing a short time for its response."""
        self.at_end = True
        handler = self.handler
        if self.request is None:
            self.finish()
        elif handler is None:
            return
        elif self._tunneling:
            handler.body_ended(b"")
        elif self._body_done():
            self.touch(limits.WATCH_SECONDS)
            handler.client_ended()
        else:
            handler.cancel()

    def flushed(self) -> None:
        """Notify the handler; close the connection to a client that reads too slowly."""
        handler = self.handler
        if not self.keeps_up():
            if handler is not None:
                handler.cancel()
            self.reset()
        elif handler is not None:
            handler.client_flushed()

    def drained(self) -> None:
        if self.handler is not None:
            self.handler.client_drained()
        else:
            self._advance()

    def gone(self) -> None:
        handler = self.handler
        if handler is not None:
            self._finish_request()
            handler.client_failed()
        if self._bound is not None:
            self._bound.drop()
        self.live.discard(self)

    def expired(self) -> None:
        if self.request is not None:
            self._request_expired()
        elif self.input and not self.lingering and not self.backlog:
            late = localreply.malformed(408, "its headers did not arrive in time")
            self._send_page(late, None, close=True)
        elif not self.backlog:
            self.close()
        elif self.too_slow():
            self.reset()

    def _request_expired(self) -> None:
        """Notify the handler of the deadline, if the client is still there."""
        handler, stats = self.handler, self.stats
        if handler is None:
            self.reset()
        elif self.at_end and not self._tunneling:
            handler.cancel()
        elif stats is not None and stats.status and self.backlog and not self.too_slow():
            pass  # the network is slow, not the handler or the client
        else:
            handler.expired()

    def drain(self) -> None:
        """Close now if idle, otherwise after the current request."""
        if self.handler is not None:
            self.handler.drain()
        elif not self.input and not self.lingering:
            self.finish()

    def is_idle_on(self, port: int) -> bool:
        """Whether this connection waits for a request on an app's own port."""
        is_busy = self.request is not None or bool(self.input) or self.backlog > 0
        return self._entry.app is not None and self._entry.port == port and not is_busy

    # Moving on to the next request.

    def _after_response(self) -> None:
        """Continue with the next request after a response, or close."""
        unread = not self._body_done()
        self.request = None
        if self._keep_alive and not unread:
            self._next()
        else:
            self._end(unread=unread or bool(self.input))

    def _next(self) -> None:
        if not self.input and (self._context.draining or self.at_end):
            self.finish()
            return
        seconds = limits.HEAD_DEADLINE_SECONDS if self.input else limits.KEEP_ALIVE_IDLE_SECONDS
        self.deadline = self.live.now + seconds
        self._advance()

    def _advance(self) -> None:
        """Start the requests in ``input``, in order, as far as possible."""
        if self._advancing:
            return
        self._advancing = True
        try:
            while self._ready():
                request = self._read_head()
                if request is None:
                    break
                self.input = self.input[request.end :]
                self._start(request)
        except MalformedError as error:
            self._send_page(localreply.malformed(error.status, error.why), None, close=True)
        finally:
            self._advancing = False
        if self.request is not None or self.lingering or self.closed:
            return
        if self.broken:
            self.close()
        elif self.full:
            self.pause_reading()
        elif self.at_end:
            self.finish()
        elif self.release is None or self.input or self.backlog or self._bound is not None:
            self.resume_reading()
        else:
            self.detach()
            self.release()

    def _read_head(self) -> Request | None:
        context, data = self._context, self.input
        if len(data) < HEAD_BYTES_MAX:
            return context.heads.request(data)
        return context.heads.request(data, context.longest_head())

    def _ready(self) -> bool:
        return (
            bool(self.input)
            and self.request is None
            and not self.lingering
            and not self.closed
            and not self.broken
            and not self.full
        )

    def _start(self, request: Request) -> None:
        repeated = self._context.repeated
        if repeated.by_request:
            cached = repeated.find(request, self._entry, self._peer.address)
            if cached is not None:
                self.charge(cached.app)
                self._repeat(cached.data, request)
                return
        self._open(request)
        handle_request(self._context, self, self._entry, request, self._peer)

    def _repeat(self, data: bytes, request: Request) -> None:
        """Repeat the previous response to the same request."""
        self.write(data, last=not request.keep_alive)
        if request.keep_alive:
            self.deadline = self.live.now + limits.KEEP_ALIVE_IDLE_SECONDS
        else:
            self._end(unread=bool(self.input))

    def _open(self, request: Request) -> None:
        self.request = request
        self._body = new_body(request.length) if request.length else None
        self._paused = True
        self._chunked = False

    def _end(self, *, unread: bool) -> None:
        """Close the connection; ``unread``: the client is still sending the request."""
        if self.at_end:
            self.finish()
        else:
            self.input = b""
            self.linger(unread=unread)
