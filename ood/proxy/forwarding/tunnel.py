"""A WebSocket, or another protocol after a 101, on the proxied path."""

from __future__ import annotations

from ood.net.stream import WRITE_HIGH_BYTES
from ood.proxy import limits
from ood.proxy.connections import NEVER
from ood.proxy.core.grammar import MalformedError, split_tokens
from ood.proxy.core.heads import Request, Response
from ood.proxy.downstream import Downstream, Handler
from ood.proxy.upstream.connection import UpstreamConnection


class Tunnel(Handler):
    """Relays data between a client and an upstream after an upgrade, as to a WebSocket.

    There is no deadline while both sides are open: an idle WebSocket is a healthy one.
    """

    __slots__ = ("_client_ended", "_upstream", "_upstream_ended")

    def __init__(self, downstream: Downstream, upstream: UpstreamConnection) -> None:
        self._downstream = downstream
        self._upstream = upstream
        self._client_ended = False
        self._upstream_ended = False

    def start(self) -> None:
        """Forward the data sent with the client's handshake, then relay both directions."""
        self._downstream.handler = self
        self._upstream.user = self
        self._downstream.touch(NEVER)
        self._downstream.resume_body()

    def body(self, payload: bytes) -> None:
        self._upstream.write(payload)
        if self._upstream.broken:
            self._close()
            return
        if self._upstream.backlog > WRITE_HIGH_BYTES:
            self._downstream.pause_body()
        self._note_progress()

    def body_ended(self, trailers: bytes) -> None:  # noqa: ARG002 a tunnel has none
        """Half-close the connection to the upstream."""
        self._client_ended = True
        self._upstream.end_writing()
        self._half_closed()

    def client_flushed(self) -> None:
        self._note_progress()

    def client_drained(self) -> None:
        if not self._upstream_ended:
            self._upstream.resume_reading()

    def client_failed(self) -> None:
        self._upstream.drop()

    def upstream_connected(self) -> None:
        """Never called: a tunnel starts on an open connection."""

    def upstream_received(self, data: bytes) -> None:
        self._downstream.data(data)
        if self._downstream.broken:
            self._close()
            return
        if self._downstream.full:
            self._upstream.pause_reading()
        self._note_progress()

    def upstream_ended(self) -> None:
        """Half-close the connection to the client."""
        self._upstream_ended = True
        self._downstream.end()
        self._half_closed()

    def upstream_drained(self) -> None:
        if not self._client_ended:
            self._downstream.resume_body()

    def upstream_failed(self) -> None:
        self._downstream.abort()

    def expired(self) -> None:
        """Close a half-closed tunnel after its idle timeout."""
        self._close()

    def drain(self) -> None:
        """End the tunnel: a WebSocket would stay open, and clients reconnect."""
        self._close()

    def _note_progress(self) -> None:
        if self._client_ended or self._upstream_ended:
            self._downstream.touch(limits.BODY_IDLE_SECONDS)

    def _half_closed(self) -> None:
        if self._client_ended and self._upstream_ended:
            self._close()
        else:
            self._note_progress()

    def _close(self) -> None:
        upstream = self._upstream
        upstream.user = None
        upstream.finish()
        self._downstream.end_tunnel()


def open_tunnel(
    downstream: Downstream,
    upstream: UpstreamConnection,
    request: Request,
    response: Response,
    data: bytes,
) -> None:
    """Start relaying between the client and the upstream after 101 Switching Protocols.

    :param data: bytes received after the 101.
    :raises MalformedError: the client did not ask for this protocol; nothing was done.
    """
    chosen = split_tokens(response.upgrade)
    if not chosen or not set(chosen) <= set(split_tokens(request.upgrade)):
        raise MalformedError(502, "it switched to a protocol that was not requested")
    downstream.tunnel(response, data)
    Tunnel(downstream, upstream).start()
