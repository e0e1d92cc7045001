"""A request that the cache may answer, and the sending of stored responses."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from ood.proxy import limits
from ood.proxy.cache.store import Asked, Entry
from ood.proxy.context import ProxyContext
from ood.proxy.core.caching import reuse
from ood.proxy.core.caching.stored import Stored
from ood.proxy.core.heads import Request, Response
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.downstream import Downstream, Handler
from ood.traffic.traffic import CACHE

Forwarding = Callable[[ProxyContext, Downstream, RoutedRequest, Request], Handler]
"""Factory for the handler that forwards a request to the app."""

HIT: Final = b"hit"
"""Cache-Status of a response served without contacting the app (RFC 9211)."""


PIECE_BYTES: Final = 65_536
"""Size of writes to a connection, because data is copied for each client."""


class CachedRequest:
    """:ivar asked: the request as the client sent it, ``routed`` as the app sees it.
    :ivar fields: its fields by their names in lower case, without a password that ood checked.
    :ivar key: identifies the requested resource.
    :ivar simple: whether none of its fields affects how a stored response is used.
    """

    __slots__ = ("asked", "context", "fields", "forwarding", "get", "key", "routed", "simple")

    def __init__(
        self,
        context: ProxyContext,
        routed: RoutedRequest,
        asked: Request,
        parsed: Asked,
        forwarding: Forwarding,
    ) -> None:
        self.context = context
        self.routed = routed
        self.asked = asked
        self.forwarding = forwarding
        self.fields: Mapping[bytes, bytes] = parsed.fields
        self.simple = parsed.simple
        if routed.user:
            self.fields = {k: v for k, v in parsed.fields.items() if k != b"authorization"}
        self.key = context.cached_sites.key(routed)
        self.get = asked.method == b"GET"

    def find(self) -> Entry | None:
        return self.context.cache.find(self.key, self.fields)

    def hit(self, client: Downstream, entry: Entry, now: float) -> None:
        """Answer without asking the app."""
        stored, context = entry.stored, self.context
        context.cache.use(stored.app).hits += 1
        if not self.simple or not self.get:
            self.answer(client, stored, now, HIT)
            return
        second = int(now - stored.made)
        shown = entry.shown
        if shown is None or second != entry.second:
            shown, _, _ = reuse.answer(stored, self.fields, now, get=True, status=HIT)
            entry.second, entry.shown = second, shown
        context.repeated.learn(context, self.routed, self.asked, entry, shown)
        StoredBody(client, stored.body, 0, len(stored.body)).send(shown)

    def answer(self, client: Downstream, stored: Stored, now: float, status: bytes) -> None:
        """Answer with a stored response, or with the part of it that the client needs.

        :param status: see :data:`HIT`.
        """
        head, begin, end = reuse.answer(stored, self.fields, now, get=self.get, status=status)
        StoredBody(client, stored.body, begin, end).send(head)


class StoredBody(Handler):
    """Streams part of a stored body to a client."""

    __slots__ = ("_body", "_end", "_position")

    def __init__(self, client: Downstream, body: bytes, begin: int, end: int) -> None:
        if client.counted is not None:
            client.counted.way = CACHE
        self._downstream = client
        self._body = body
        self._position = begin
        self._end = end

    def send(self, head: Response) -> None:
        """Start sending; the client's next request may begin before this returns."""
        begin, end, body = self._position, self._end, self._body
        if end - begin <= PIECE_BYTES:
            whole = begin == 0 and end == len(body)
            self._downstream.reply(head, body if whole else body[begin:end], end=True)
            return
        self._downstream.handler = self
        self._downstream.watch()
        self._position = begin + PIECE_BYTES
        self._downstream.reply(head, body[begin : self._position])
        self._go_on()

    def _go_on(self) -> None:
        client = self._downstream
        while not client.full:
            if client.broken:
                self.cancel()
                return
            begin = self._position
            self._position = min(begin + PIECE_BYTES, self._end)
            piece = self._body[begin : self._position]
            if self._position == self._end:
                client.end(piece)
                return
            client.data(piece)
        client.touch(limits.BODY_IDLE_SECONDS)

    def client_flushed(self) -> None:
        self._downstream.touch(limits.BODY_IDLE_SECONDS)

    def client_drained(self) -> None:
        self._go_on()
