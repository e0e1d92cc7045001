"""Background requests: started by ood itself, or abandoned by their client."""

from __future__ import annotations

from typing import TYPE_CHECKING

from mypy_extensions import mypyc_attr

from ood.proxy.connections import NEVER, ConnectionRegistry
from ood.proxy.core.forward import Peer
from ood.proxy.core.heads import Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.downstream import Handler
from ood.traffic.tracker import RequestTracker

if TYPE_CHECKING:
    from ood.net.stream import FilePart
    from ood.proxy.static.files import StaticFile
    from ood.proxy.upstream.connection import UpstreamConnection


@mypyc_attr(allow_interpreted_subclasses=True)
class NullDownstream:
    """A stand-in for the client of a background request, which discards the response.

    It is a :class:`~ood.proxy.downstream.Downstream` that accepts all data immediately.

    :param stats: counts a request of ood itself; None if it was counted for its client.
    """

    __slots__ = ("_live", "broken", "deadline", "full", "handler", "peer", "stats", "version")

    def __init__(
        self, live: ConnectionRegistry, peer: Peer, stats: RequestTracker | None = None
    ) -> None:
        self._live = live
        self.peer = peer
        self.stats = stats
        self.handler: Handler | None = None
        self.deadline = NEVER
        self.version = "1.1"
        self.full = self.broken = False
        live.add(self)

    def _finish(self) -> None:
        self.handler = None
        self._live.discard(self)
        if self.stats is not None:
            self.stats.end()

    # The response.

    def interim(self, response: Response) -> None: ...

    def reply(
        self, response: Response, data: bytes, *, end: bool = False, trailers: bytes = b""
    ) -> None:
        if self.stats is not None:
            self.stats.responded(response.status, len(data), response.fields)
        if end:
            self.end(b"", trailers)

    def data(self, payload: bytes) -> None: ...

    def file(self, file: StaticFile, start: int, length: int) -> FilePart | None:  # noqa: ARG002
        return None

    def end(self, payload: bytes = b"", trailers: bytes = b"") -> None:  # noqa: ARG002
        self._finish()

    def page(self, page: LocalReply) -> None:
        if self.stats is not None:
            self.stats.responded(page.status, 0)
        self._finish()

    def abort(self) -> None:
        self._finish()

    # No authentication, tunnel or request body.

    def bind(self, upstream: UpstreamConnection) -> bool:  # noqa: ARG002
        return False

    def bound(self, app: str) -> UpstreamConnection | None:  # noqa: ARG002
        return None

    def tunnel(self, response: Response, data: bytes) -> None:  # noqa: ARG002
        raise AssertionError(response)

    def end_tunnel(self) -> None: ...

    def pause_body(self) -> None: ...

    def resume_body(self) -> None: ...

    # Timeouts.

    def watch(self) -> None: ...

    def touch(self, seconds: float) -> None:
        self.deadline = self._live.now + seconds

    def expired(self) -> None:
        if self.handler is not None:
            self.handler.expired()

    def drain(self) -> None:
        """Abort the request, since no client is waiting for it."""
        self.reset()

    def reset(self) -> None:
        if self.handler is not None:
            self.handler.cancel()
