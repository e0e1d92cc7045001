"""Connections whose TLS the app handles, relayed unchanged."""

from __future__ import annotations

import socket

from ood.errors import UnavailableError
from ood.net.stream import WRITE_HIGH_BYTES
from ood.proxy import limits
from ood.proxy.connections import NEVER
from ood.proxy.context import ProxyContext
from ood.proxy.listener import UnreadConnection
from ood.proxy.meteredstream import MeteredStream
from ood.proxy.upstream.connection import UpstreamConnection


class TlsPassthrough(MeteredStream):
    """Relays a TLS connection, from its unread ClientHello on, to an app that decrypts it.

    :ivar deadline: idle timeout; none while both sides are open.
    """

    __slots__ = (
        "_app",
        "_client",
        "_client_ended",
        "_local_address",
        "_tries",
        "_upstream",
        "_upstream_ended",
        "deadline",
    )

    def __init__(self, context: ProxyContext, incoming: UnreadConnection, app: str) -> None:
        super().__init__(context, incoming.sock)
        self._client = incoming.address
        self._local_address: tuple[str, int] | None = None
        self._app = app
        self._upstream: UpstreamConnection | None = None
        self._tries = 0
        self._client_ended = self._upstream_ended = False
        self.deadline = NEVER  # the pool bounds the wait for a worker
        context.live.add(self)

    def start(self) -> None:
        """Find a worker, unless the connection came from ood itself and would loop."""
        looping = self._context.passed_through.get(self._client)
        if looping is not None:
            looping.looped()
            self.reset()
            return
        self._tries += 1
        upstream = self._context.upstreams.take(self._app, fresh=True)
        if upstream is None:
            self._context.background.run("waiting for a worker", self._wait())
            return
        self._upstream = upstream
        upstream.user = self
        self.charge("" if upstream.pipe else self._app)  # behind a pipe, the preload module counts
        if upstream.sock.family != socket.AF_UNIX:
            self._local_address = upstream.sock.getsockname()[:2]
            self._context.passed_through[self._local_address] = upstream.worker
        if not upstream.connecting:
            self.upstream_connected()

    async def _wait(self) -> None:
        try:
            if self._tries > limits.DISPATCH_TRIES_MAX:
                raise UnavailableError(f"{self._app} is not accepting connections")
            await self._context.apps.backends(self._app).when_available()
        except UnavailableError:
            self.close()  # only the app could send a response that its client can read
            return
        if not self.closed:
            self.start()

    # The client's side.

    def received(self, data: bytes) -> None:
        upstream = self._upstream
        assert upstream is not None
        upstream.write(data)
        if upstream.broken:
            self.reset()
        elif upstream.backlog > WRITE_HIGH_BYTES:
            self.pause_reading()
        self._note_progress()

    def ended(self) -> None:
        """Half-close the connection to the app."""
        self._client_ended = True
        if self._upstream is not None:
            self._upstream.end_writing()
        self._half_closed()

    def flushed(self) -> None:
        self._note_progress()

    def drained(self) -> None:
        if self._upstream is not None and not self._upstream_ended:
            self._upstream.resume_reading()

    def gone(self) -> None:
        """Close the app's side, and update the counts."""
        upstream, self._upstream = self._upstream, None
        if self._local_address is not None:
            self._context.passed_through.pop(self._local_address, None)
        if upstream is not None:
            upstream.user = None
            upstream.finish()
        self._context.live.discard(self)

    # The app's side.

    def upstream_connected(self) -> None:
        self.resume_reading()

    def upstream_received(self, data: bytes) -> None:
        self.write(data)
        if self.broken:
            self.reset()
        elif self.backlog > WRITE_HIGH_BYTES and self._upstream is not None:
            self._upstream.pause_reading()
        self._note_progress()

    def upstream_ended(self) -> None:
        """Half-close the connection to the client."""
        self._upstream_ended = True
        self.end_writing()
        self._half_closed()

    def upstream_drained(self) -> None:
        if not self._client_ended:
            self.resume_reading()

    def upstream_failed(self) -> None:
        self._upstream = None
        self.reset()

    # Closing.

    def _half_closed(self) -> None:
        if self._client_ended and self._upstream_ended:
            self.finish()
        else:
            self._note_progress()

    def _note_progress(self) -> None:
        if self._client_ended or self._upstream_ended:
            self.deadline = self._context.live.now + limits.BODY_IDLE_SECONDS

    def expired(self) -> None:
        """Close a half-closed connection after its idle timeout."""
        self.close()

    def drain(self) -> None:
        """Close: requests aren't visible here."""
        self.close()
