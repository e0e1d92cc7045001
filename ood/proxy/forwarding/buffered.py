"""Requests whose body is buffered in full before the app receives them."""

from __future__ import annotations

import re
from dataclasses import replace

import msgspec

from ood.proxy import limits
from ood.proxy.context import ProxyContext
from ood.proxy.core import localreply
from ood.proxy.core.framing import CHUNKED
from ood.proxy.core.heads import Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.minrate import BodyLimits
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.downstream import Downstream, Handler
from ood.proxy.forwarding.exchange import Exchange

_EXPECT = re.compile(rb"^expect:[ \t]*100-continue[ \t]*\r\n", re.IGNORECASE | re.MULTILINE)
_CONTINUE = Response(100, b"Continue", b"", 0)


def needs_buffering(context: ProxyContext, routed: RoutedRequest) -> bool:
    """Whether the app needs the request's whole body first, to get its length."""
    length = routed.request.length
    if routed.buffered:
        return length == CHUNKED or 0 < length <= limits.BUFFERED_BODY_BYTES_MAX
    if length != CHUNKED or routed.request.grpc:
        return False
    return any(worker.needs_length for worker in context.apps.backends(routed.app).workers())


class BufferedRequest(Handler):
    """Buffers a request's body, then hands the request to an exchange."""

    def __init__(
        self, context: ProxyContext, downstream: Downstream, routed: RoutedRequest
    ) -> None:
        self._context = context
        self._downstream = downstream
        self._routed = routed
        self._rate = BodyLimits(routed.body_bytes_max, context.live.now)
        self._parts = bytearray()

    def start(self) -> None:
        """Ask for the body; a client that expects 100 Continue can't get that from the app."""
        request = self._routed.request
        fields, expects = _EXPECT.subn(b"", request.fields)
        if expects:
            self._downstream.interim(_CONTINUE)
            self._routed = msgspec.structs.replace(
                self._routed, request=request.changed(fields=fields)
            )
        self._downstream.touch(limits.BODY_IDLE_SECONDS)
        self._downstream.resume_body()

    def body(self, payload: bytes) -> None:
        refusal = self._rate.take(len(payload), self._context.live.now, waiting=True)
        if refusal is None and len(self._parts) + len(payload) > limits.BUFFERED_BODY_BYTES_MAX:
            refusal = localreply.length_required(limits.BUFFERED_BODY_BYTES_MAX)
        if refusal is not None:
            self.body_failed(refusal)
            return
        self._parts += payload
        self._downstream.touch(limits.BODY_IDLE_SECONDS)
        self._context.buffers.set_size(self, len(self._parts))

    def body_ended(self, trailers: bytes) -> None:  # noqa: ARG002 - only chunked bodies have them
        self._context.buffers.set_size(self, 0)
        request, body = self._routed.request, bytes(self._parts)
        if request.length == CHUNKED:
            fields = b"%bContent-Length: %d\r\n" % (request.fields, len(body))
            request = replace(request, fields=fields, length=len(body))
        routed = msgspec.structs.replace(self._routed, request=request)
        exchange = Exchange(self._context, self._downstream, routed, body)
        self._downstream.handler = exchange
        exchange.start()

    def body_failed(self, page: LocalReply) -> None:
        self._context.buffers.set_size(self, 0)
        self._downstream.page(page)

    def client_failed(self) -> None:
        self._context.buffers.set_size(self, 0)

    def expired(self) -> None:
        self.body_failed(localreply.malformed(408, "its body did not arrive in time"))

    def reset(self) -> None:
        """Refuse the request because the shared buffer budget is exhausted."""
        self._downstream.page(localreply.buffers_full())
