"""The contract between a request and its handler.

A *downstream* is the client's side of one request, on an HTTP/1.1 connection or an HTTP/2 stream.
A *handler* produces the response: from an upstream, a file, the cache or a tunnel. They know each
other only by the interfaces here.

Order of calls
==============

:func:`ood.proxy.handle.handle_request` creates the handler, sets :attr:`Downstream.handler`, and
calls :meth:`Handler.start`. Then::

    handler -> downstream   interim* (reply(end=True) | reply data* end | page | abort)
                            interim* tunnel data* end? (end_tunnel | abort)
    downstream -> handler   body* body_ended, or body* body_failed

- The request body is held back until the first :meth:`Downstream.resume_body`. If the request's
  ``length`` is 0, neither ``body`` nor ``body_ended`` is called.
- The response may begin, and even end, before the request body is complete.
- ``reply(end=True)``, ``end`` (except in a tunnel), ``page``, ``end_tunnel`` and ``abort`` are
  *final calls*: afterwards neither side calls the other. The client's next request may start
  before a final call returns, so the handler must release its upstream connection first.
- :meth:`Handler.client_failed` also ends the request; the handler must make no further calls.
- :meth:`Handler.cancel` and :meth:`Handler.body_failed` must make a final call before they return.

Reentrancy
==========

Only ``resume_body`` may call back into the handler, with ``body``, ``body_ended`` or
``body_failed``. In particular, a failed write only sets :attr:`Downstream.broken`. A handler that
doesn't check this after writing finds out later, from ``client_failed`` or ``expired``.

The handler may make a final call from any of these three, so the downstream checks that
:attr:`Downstream.handler` is unchanged before it continues. After ``pause_body``, the handler may
still get ``body_ended``, but no further ``body``.

Back-pressure
=============

A handler that finds :attr:`Downstream.full` set after a write stops producing until
:meth:`Handler.client_drained`. It throttles the request body with ``pause_body`` and
``resume_body``: HTTP/1.1 then stops reading, and HTTP/2 stops sending window updates.

Deadlines
=========

Each request has one deadline, which the handler sets with :meth:`Downstream.touch`. When it passes,
:meth:`Handler.expired` is called, within :data:`ood.proxy.connections.TICK_SECONDS`.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Protocol

from mypy_extensions import mypyc_attr

from ood.common.clock import wall_time
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.static.conditional import http_date
from ood.traffic.tracker import RequestTracker

if TYPE_CHECKING:
    from ood.net.stream import FilePart
    from ood.proxy.static.files import StaticFile
    from ood.proxy.upstream.connection import UpstreamConnection


def epoch_seconds() -> float:
    return wall_time().timestamp()


def current_date() -> bytes:
    """Return the value of Date for a response that is sent now."""
    return http_date(int(epoch_seconds()))


@mypyc_attr(allow_interpreted_subclasses=True)
class Handler:
    """Base class of the objects that produce the response to a request.

    By default it ignores events, and aborts when something goes wrong.
    """

    __slots__ = ("_downstream",)

    _downstream: Downstream

    def start(self) -> None:
        """Start serving; the request may be over when this returns."""

    def body(self, payload: bytes) -> None:
        """Take a part of the request's body, without framing and never empty."""

    def body_ended(self, trailers: bytes) -> None:
        """Handle the end of the request's body.

        :param trailers: the trailer fields as received, each with its line end.
        """

    def body_failed(self, page: LocalReply) -> None:  # noqa: ARG002
        """Handle broken framing of the body: answer with ``page`` or abort, now."""
        self.cancel()

    def client_flushed(self) -> None:
        """Called when the client has received some data, which shows that it is alive."""

    def client_drained(self) -> None:
        """Called when the downstream is no longer full."""

    def client_ended(self) -> None:
        """Called when the client has closed its side after its request; it has probably left."""

    def client_failed(self) -> None:
        """Release everything because the client is gone; make no more calls to it."""

    def expired(self) -> None:
        """Handle a passed deadline: move it, or end the request."""
        self.cancel()

    def drain(self) -> None:
        """End an endless response now, because the service is stopping."""

    def cancel(self) -> None:
        """Abort, so that the client notices that its answer is incomplete."""
        self.client_failed()
        self._downstream.abort()


class Downstream(Protocol):
    """The client's side of one request, through which a handler sends the response.

    :ivar stats: the request's statistics; handlers record there how it is served.
    :ivar peer: the request's origin.
    """

    handler: Handler | None
    stats: RequestTracker | None
    peer: Peer

    @property
    def version(self) -> str:
        """The client's version of HTTP, for the access log."""

    @property
    def full(self) -> bool:
        """Whether the data queued for the client exceeds the high-water mark."""

    @property
    def broken(self) -> bool:
        """Whether nothing more can be written to the client; the handler wasn't notified."""

    # The response.

    def interim(self, response: Response) -> None:
        """Send a 1xx response (not 101), if the client supports them."""

    def reply(
        self, response: Response, data: bytes, *, end: bool = False, trailers: bytes = b""
    ) -> None:
        """Send the head of the final response, and with it the first bytes of its body.

        Hop-by-hop fields are dropped here.

        :param response: ``length`` is the body's length, or negative if it is not known yet.
        :param data: a part of the body without framing; may be empty.
        :param end: this is the whole response; the request is over.
        :param trailers: with ``end``, the fields after the body.
        """

    def data(self, payload: bytes) -> None: ...

    def file(self, file: StaticFile, start: int, length: int) -> FilePart | None:
        """Send a part of a file; None if only :meth:`data` can send it.

        Otherwise the connection owns the file, and the result tracks how much is left to send.
        """

    def end(self, payload: bytes = b"", trailers: bytes = b"") -> None:
        """Send the last of the body, which may be empty; the request is over.

        In a tunnel it only half-closes; :meth:`end_tunnel` follows once the client has closed its
        side, too.
        """

    def page(self, page: LocalReply) -> None:
        """Send a local reply instead of the app's response; the request is over.

        The rest of the request's body is read and discarded for a while, so that the reply reaches
        the client.
        """

    def abort(self) -> None:
        """End the request so that the client can tell that the response is incomplete."""

    # Connection-based authentication with the upstream.

    def bind(self, upstream: UpstreamConnection) -> bool:
        """Pin a connection to this client for later requests; return False if impossible."""

    def bound(self, app: str) -> UpstreamConnection | None:
        """Take the pinned connection to ``app``, if there is one."""

    # A tunnel.

    def tunnel(self, response: Response, data: bytes) -> None:
        """Send the response that switches protocols (101), and ``data`` after it.

        From now on :meth:`Handler.body` receives the client's data and :meth:`data` sends data to
        it, both unchanged; :meth:`Handler.body_ended` signals the client's EOF. The body is held
        back, as at the start of a request. The handler may be replaced by another, which starts by
        calling :meth:`resume_body`.

        :raises MalformedError: the response doesn't fit the request; nothing was done.
        """

    def end_tunnel(self) -> None: ...

    # Request body and timeouts.

    def pause_body(self) -> None: ...

    def resume_body(self) -> None:
        """Start reading the request's body; may call the handler before it returns."""

    def watch(self) -> None:
        """Notify the handler when the client disconnects.

        In HTTP/1.1 this costs system calls, so only slow requests ask for it. HTTP/2 always reads
        its connection, and does nothing here.
        """

    def touch(self, seconds: float) -> None:
        """Set the deadline to ``seconds`` from now; ``NEVER`` for none."""
