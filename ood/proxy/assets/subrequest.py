"""Requests that ood makes to learn how an app answers."""

from __future__ import annotations

from twisted.internet.defer import Deferred

from ood.proxy.cache.null_downstream import NullDownstream
from ood.proxy.cache.request import HandlerFactory
from ood.proxy.context import ProxyContext
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import RoutedRequest
from ood.traffic.tracker import RequestTracker


class Subrequest(NullDownstream):
    """A request that the proxy itself sends to an app, collecting the response in memory.

    :param bytes_max: size of the longest body to keep.
    :ivar answered: fires when the request is over, with or without an answer.
    :ivar status: of the response or of ood's own error page; 0 without either.
    :ivar body: None unless it is complete, and no longer than ``bytes_max``.
    """

    def __init__(self, context: ProxyContext, routed: RoutedRequest, bytes_max: int) -> None:
        address = routed.peer.address
        stats = RequestTracker(
            context.traffic, routed.app, routed.request, address, "1.1", logged=False
        )
        super().__init__(context.live, routed.peer, stats)
        self._context = context
        self._routed = routed
        self._room = bytes_max
        self._parts: list[bytes] = []
        self.answered: Deferred[None] = Deferred(lambda _: self.reset())
        self.status = 0
        self.response: Response | None = None
        self.body: bytes | None = None

    def send(self, forwarding: HandlerFactory, original: Request) -> Deferred[None]:
        self.handler = handler = forwarding(self._context, self, self._routed, original)
        handler.start()
        return self.answered

    def reply(
        self, response: Response, data: bytes, *, end: bool = False, trailers: bytes = b""
    ) -> None:
        self.status, self.response = response.status, response
        self.data(data)
        super().reply(response, data, end=end, trailers=trailers)

    def data(self, payload: bytes) -> None:
        self._room -= len(payload)
        if self._room >= 0:
            self._parts.append(payload)

    def end(self, payload: bytes = b"", trailers: bytes = b"") -> None:
        self.data(payload)
        if self._room >= 0:
            self.body = b"".join(self._parts)
        super().end(payload, trailers)
        self._over()

    def page(self, page: LocalReply) -> None:
        self.status = page.status
        super().page(page)
        self._over()

    def abort(self) -> None:
        super().abort()
        self._over()

    def _over(self) -> None:
        if not self.answered.called:
            self.answered.callback(None)
