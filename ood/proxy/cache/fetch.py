"""Forwards a request to the app, and stores the response."""

from __future__ import annotations

import math
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, Final

import msgspec

from ood.proxy import limits
from ood.proxy.cache.null_downstream import NullDownstream
from ood.proxy.cache.request import CacheableRequest
from ood.proxy.cache.store import CacheEntry, InFlightFetch
from ood.proxy.core.caching import reuse
from ood.proxy.core.caching.fields import fields_by_name
from ood.proxy.core.caching.sharing import vary_names
from ood.proxy.core.caching.stored import StoredResponse, selecting_fields
from ood.proxy.core.caching.storing import Freshness, ResponseTiming, compute_freshness
from ood.proxy.core.framing import UNTIL_CLOSE
from ood.proxy.core.heads import Response
from ood.proxy.core.localreply import LocalReply
from ood.proxy.core.routed import BodyFilter
from ood.proxy.downstream import Downstream, Handler, current_date, epoch_seconds
from ood.proxy.static.handler import VIA as STATIC
from ood.traffic.tracker import RequestTracker

if TYPE_CHECKING:
    from ood.net.stream import FilePart
    from ood.proxy.static.files import StaticFile
    from ood.proxy.upstream.connection import UpstreamConnection

UNREACHABLE: Final = frozenset((502, 503, 504))
"""Statuses of ood's own error pages for an app that doesn't respond."""
ERRORS: Final = frozenset((500, 502, 503, 504))
"""Statuses from an app to which ``stale-if-error`` applies (RFC 5861 4)."""
INCONCLUSIVE: Final = frozenset((206, 304, 408, 412, 416, 429))
"""Statuses that, like those from 500 on, don't tell whether the stored response is outdated."""
REFUSED: Final = frozenset((401, 403))
"""Statuses for a page that anonymous visitors may no longer see, in any variant."""
WITHDRAWN: Final = frozenset(("no-store", "private", "framework"))
"""Reasons for not storing a response that apply to its whole URL."""

Refresh = Callable[[CacheableRequest, CacheEntry | None], None]


class AppFieldsRecorder:
    """Records a response's header fields as the app sent them, before rules change them."""

    __slots__ = ("fields",)

    def __init__(self) -> None:
        self.fields: bytes | None = None

    def change(self, response: Response) -> tuple[Response, BodyFilter | None]:
        self.fields = response.fields
        return response, None


class CacheFetch(Handler):
    """Forwards a request to the app, and its response to both the client and the cache.

    It is the client's :class:`~ood.proxy.downstream.Handler`, and the
    :class:`~ood.proxy.downstream.Downstream` of the exchange with the app. The client may get an
    old response, or disconnect, before the new one arrives: :class:`NullDownstream` then takes its
    place.

    :param entry: the stored response to revalidate, if any.
    :param flight: lets others wait for the response.
    :param refresh: repeats the request without a client.
    """

    __slots__ = (
        "_created",
        "_due",
        "_entry",
        "_flight",
        "_freshness",
        "_head",
        "_own",
        "_parts",
        "_refresh",
        "_request",
        "_requested_at",
        "_selecting",
        "_size",
        "_stale_deadline",
        "handler",
        "peer",
        "stats",
    )

    def __init__(
        self,
        request: CacheableRequest,
        client: Downstream,
        entry: CacheEntry | None,
        flight: InFlightFetch | None,
        refresh: Refresh,
    ) -> None:
        self._request = request
        self._downstream = client
        self._entry = entry
        self._flight = flight
        self._refresh = refresh
        self._requested_at = now = request.context.clock.seconds()
        self._due = math.inf
        self._stale_deadline = math.inf
        if (
            entry is not None
            and reuse.may_serve_stale(entry.stored, now, answered=False)
            and request.routed.app not in request.context.cached_apps.resting
        ):
            self._stale_deadline = now + limits.SERVE_STALE_AFTER_SECONDS
        self._head: Response | None = None
        self._freshness: Freshness | None = None
        self._own = AppFieldsRecorder()
        self._selecting: tuple[tuple[bytes, bytes], ...] = ()
        self._created = 0.0
        self._parts: list[bytes] = []
        self._size = 0
        self.handler: Handler | None = None
        self.stats: RequestTracker | None = client.stats
        self.peer = client.peer

    def start(self) -> None:
        request, entry = self._request, self._entry
        routed, original = request.routed, request.original
        if entry is not None and request.get:
            conditions = reuse.revalidation_fields(entry.stored, request.fields)
            if conditions:
                head = routed.request
                head = head.changed(fields=reuse.with_conditions(head.fields, conditions))
                routed = msgspec.structs.replace(routed, request=head)
                original = original.changed(
                    fields=reuse.with_conditions(original.fields, conditions)
                )
        if routed.changes:
            routed = msgspec.structs.replace(routed, changes=(self._own, *routed.changes))
        self._downstream.handler = self
        self.handler = handler = request.forwarding(request.context, self, routed, original)
        handler.start()

    def _end_flight(self, failure: LocalReply | None = None) -> None:
        """Wake the requests that wait for the response."""
        flight, self._flight = self._flight, None
        if flight is not None:
            self._request.context.cache.end_flight(self._request.key, flight, failure)

    def _detach_client(self) -> Downstream:
        """Detach the client and return it; the fetch continues."""
        client = self._downstream
        self._downstream = unattended = NullDownstream(self._request.context.live, self.peer)
        unattended.handler = self
        return client

    # The response.

    @property
    def version(self) -> str:
        return self._downstream.version

    @property
    def full(self) -> bool:
        return self._downstream.full

    @property
    def broken(self) -> bool:
        return self._downstream.broken

    def interim(self, response: Response) -> None:
        self._downstream.interim(response)

    def reply(
        self, response: Response, data: bytes, *, end: bool = False, trailers: bytes = b""
    ) -> None:
        """Forward the response, unless the stored one is still valid or can replace an error."""
        request, entry = self._request, self._entry
        now = request.context.clock.seconds()
        self._stale_deadline = math.inf
        why = b"uri-miss"
        verdict: Freshness | str = ""
        if entry is not None:
            if response.status == 304 and self._revalidated(entry.stored, response, now):
                return
            why = b"stale; fwd-status=%d" % response.status
            if response.status in ERRORS and reuse.may_serve_stale(
                entry.stored, now, answered=True
            ):
                request.answer(self._detach_client(), entry.stored, now, b"fwd=" + why)
                verdict = "error"
        if not verdict:
            verdict = self._freshness_or_reason(response, now)
        if isinstance(verdict, str):
            status = b"fwd=%b; detail=%b" % (why, verdict.encode("ascii"))
            self._skip_storing(response, verdict, now)
        else:
            status = b"fwd=%b; stored" % why
            if entry is not None and response.status != entry.stored.status:
                self._withdraw()
            self._head, self._freshness, self._created = response, verdict, now - verdict.age
            self._append(data)
            if end:
                self._store()
        outgoing = response.changed(response.fields + b"Cache-Status: ood; %b\r\n" % status)
        self._downstream.reply(outgoing, data, end=end, trailers=trailers)

    def _revalidated(self, stored: StoredResponse, response: Response, now: float) -> bool:
        """Send the stored response if the 304 validates it; return whether it was sent."""
        request = self._request
        context = request.context
        fields = context.heads.response_fields(response)
        if not reuse.is_validated_by(stored, fields_by_name(fields), request.fields):
            return False
        merged, own = reuse.merge_304_fields(stored.fields, fields), stored.own_fields
        if own is not None:
            own = reuse.merge_304_fields(own, self._own.fields or b"")
        renewed = msgspec.structs.replace(stored, fields=merged, own_fields=own)
        verdict = self._judge(stored.status, merged, own, now)
        if not isinstance(verdict, str):
            renewed = msgspec.structs.replace(
                renewed, freshness=verdict, created=now - verdict.age, selecting=self._selecting
            )
            context.cache.add(renewed, self._requested_at)
        elif verdict in WITHDRAWN or request.is_anonymous():
            self._withdraw()
        self._end_flight()
        request.answer(self._downstream, renewed, now, b"fwd=stale; fwd-status=304")
        return True

    def _freshness_or_reason(self, response: Response, now: float) -> Freshness | str:
        """Return how a response may be used, or why it is not stored."""
        if not self._request.get:
            return "method"
        if self.stats is not None and self.stats.via == STATIC:
            return "file"
        if response.event_stream or response.length == UNTIL_CLOSE:
            return "endless"
        if not self._request.context.cache.has_space(response.length):
            return "too-long"
        return self._judge(response.status, response.fields, self._own.fields, now)

    def _judge(self, status: int, fields: bytes, own: bytes | None, now: float) -> Freshness | str:
        """Apply the rules for storing; if they allow it, note which requests match the response."""
        request = self._request
        response_fields: Mapping[bytes, bytes] = fields_by_name(fields)
        own_fields = response_fields if own is None or own == fields else fields_by_name(own)
        verdict = compute_freshness(
            status,
            request.fields,
            response_fields,
            ResponseTiming(epoch_seconds(), now - self._requested_at),
            default_lifetime=request.context.cached_apps.default_lifetimes.get(
                request.routed.app, 0.0
            ),
            own_fields=own_fields,
        )
        if not isinstance(verdict, str):
            vary = vary_names(own_fields, response_fields)
            self._selecting = selecting_fields(vary, request.fields, implicit=verdict.implicit)
        return verdict

    def _withdraw(self) -> None:
        """Remove all variants that were requested before this response."""
        before = math.nextafter(self._requested_at, -math.inf)
        self._request.context.cache.remove(self._request.key, before)

    def _outdates(self, status: int, why: str) -> bool:
        """Whether a response that isn't stored shows that the stored ones are outdated."""
        request, entry = self._request, self._entry
        if status >= 500 or status in INCONCLUSIVE:
            return False
        if entry is None:
            return (why in WITHDRAWN or status in REFUSED) and request.is_anonymous()
        return request.get or status != entry.stored.status

    def _skip_storing(self, response: Response, why: str, now: float) -> None:
        """End the flight without a stored response, so that waiters fetch for themselves."""
        request, status = self._request, response.status
        cache = request.context.cache
        if status == 304:
            self._end_flight()
            if self._entry is None:
                self._refresh(request, None)  # the client has the page; others may need it
            return
        if request.get and status != 206 and self._flight is not None:
            cache.mark_uncacheable(request.key, now)
        if self._outdates(status, why):
            self._withdraw()
        self._end_flight()

    # Storing the response.

    def _append(self, data: bytes) -> None:
        """Append a chunk to the body, unless that exceeds the size limit."""
        if self._head is None or not data:
            return
        cache, key = self._request.context.cache, self._request.key
        self._parts.append(data)
        self._size += len(data)
        cache.incoming += len(data)
        if not cache.has_space(self._size):
            self._discard_body()
            cache.mark_uncacheable(key, self._request.context.clock.seconds())
            if self._entry is not None:
                self._withdraw()
            self._end_flight()

    def _discard_body(self) -> None:
        self._request.context.cache.incoming -= self._size
        self._head, self._parts, self._size = None, [], 0

    def _store(self) -> None:
        response, found, request = self._head, self._freshness, self._request
        if response is None or found is None:
            return
        body = b"".join(self._parts)
        self._discard_body()
        fields = request.context.heads.response_fields(response)
        if b"\ndate:" not in b"\n" + fields.lower():
            fields += b"Date: %b\r\n" % current_date()
        request.context.cache.add(
            StoredResponse(
                app=request.routed.app,
                key=request.key,
                path=request.path,
                selecting=self._selecting,
                status=response.status,
                reason=response.reason,
                fields=reuse.fields_to_store(fields, response.status, len(body)),
                body=body,
                created=self._created,
                freshness=found,
                app_path=request.routed.below + request.routed.request.target.partition(b"?")[0],
                own_fields=self._own.fields,
            ),
            self._requested_at,
        )
        self._end_flight()

    def data(self, payload: bytes) -> None:
        self._append(payload)
        self._downstream.data(payload)

    def file(self, file: StaticFile, start: int, length: int) -> FilePart | None:
        """Send a file of the app's front end; files are never cached."""
        return self._downstream.file(file, start, length)

    def end(self, payload: bytes = b"", trailers: bytes = b"") -> None:
        self._append(payload)
        self._store()
        self._downstream.end(payload, trailers)

    def page(self, page: LocalReply) -> None:
        """Serve a stale page instead of an error if the app is unreachable."""
        request, entry, now = self._request, self._entry, self._request.context.clock.seconds()
        self._end_flight(page if page.status in UNREACHABLE else None)
        if (
            entry is not None
            and page.status in UNREACHABLE
            and reuse.may_serve_stale(entry.stored, now, answered=False)
        ):
            request.answer(self._downstream, entry.stored, now, b"fwd=stale; detail=unreachable")
        else:
            self._downstream.page(page)

    def abort(self) -> None:
        self._discard_body()
        self._end_flight()
        self._downstream.abort()

    def bind(self, upstream: UpstreamConnection) -> bool:
        return self._downstream.bind(upstream)

    def bound(self, app: str) -> UpstreamConnection | None:  # noqa: ARG002
        """Return None: clients with connection-based authentication bypass the cache."""
        return None

    def tunnel(self, response: Response, data: bytes) -> None:  # noqa: ARG002
        """Never called: protocol upgrades bypass the cache."""
        raise AssertionError(response)

    def end_tunnel(self) -> None: ...

    # The request has no body.

    def pause_body(self) -> None: ...

    def resume_body(self) -> None: ...

    # Timeouts and client events.

    def watch(self) -> None:
        self._downstream.watch()

    def touch(self, seconds: float) -> None:
        """Set the exchange's deadline; the timeout for serving stale may expire first."""
        now = self._request.context.live.now
        self._due = now + seconds
        self._downstream.touch(min(seconds, max(0.0, self._stale_deadline - now)))

    def expired(self) -> None:
        """Serve the stale response if the app is slow; the new one is stored on arrival."""
        request, entry, now = self._request, self._entry, self._request.context.live.now
        if entry is not None and now >= self._stale_deadline:
            self._stale_deadline = math.inf
            client = self._detach_client()
            self._downstream.touch(max(0.0, self._due - now))
            request.answer(client, entry.stored, now, b"hit; detail=slow")
        elif self.handler is not None:
            self.handler.expired()

    def client_flushed(self) -> None:
        if self.handler is not None:
            self.handler.client_flushed()

    def client_drained(self) -> None:
        if self.handler is not None:
            self.handler.client_drained()

    def client_ended(self) -> None:
        if self.handler is not None and not (self._flight is not None and self._flight.waiting):
            self.handler.client_ended()

    def client_failed(self) -> None:
        """Continue the fetch if other requests are waiting for it."""
        flight, draining = self._flight, self._request.context.draining
        if flight is not None and flight.waiting and not draining:
            self._detach_client()
            self._downstream.touch(max(0.0, self._due - self._request.context.live.now))
            self.client_drained()
            return
        self._discard_body()
        self._end_flight()
        if self.handler is not None:
            self.handler.client_failed()

    def drain(self) -> None:
        if self.handler is not None:
            self.handler.drain()

    def cancel(self) -> None:
        if self.handler is not None:
            self.handler.cancel()
