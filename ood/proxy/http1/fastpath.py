"""Fast path for the most common proxied request: the only one on its connection, with a response
that fits in one read.

Creating the objects of the general path (for keep-alive, bodies, rules, slow clients) takes longer
than serving such a request, so they are only created when they turn out to be needed.
"""

from __future__ import annotations

from ood.net.stream import DONTWAIT, SEND_LAST
from ood.proxy import limits
from ood.proxy.assets.memory import may_be_asset
from ood.proxy.context import ProxyContext
from ood.proxy.core import forward
from ood.proxy.core.grammar import MalformedError
from ood.proxy.core.heads import Request, Response
from ood.proxy.http1.client import ClientConnection
from ood.proxy.listener import UnreadConnection
from ood.proxy.upstream.connection import UpstreamConnection
from ood.traffic.tracker import RequestTracker


def serve_fast(
    context: ProxyContext, incoming: UnreadConnection, request: Request, peeked: int
) -> bool:
    """Serve a connection's unread first request on the fast path; False if it is ineligible.

    This applies if the request is the connection's only one, no rule affects it, and there is an
    idle connection to the app.
    """
    has_more = request.keep_alive or request.length != 0 or request.end != peeked
    if has_more or request.upgrade or request.binds:
        return False
    if context.repeated.by_request and _repeat(context, incoming, request):
        return True
    entry = incoming.entry
    app = entry.app or context.routes.for_client(request.host, incoming.address[0], request.fields)
    if (
        app is None
        or app not in context.direct
        or not request.plain
        or incoming.proxied
        or entry.app in context.rules.with_addresses
        or entry.scheme != b"http"
        or not context.https_policy.allows_handoff(app, request.target, entry)
        or may_be_asset(context, app, request)
    ):
        return False
    gate = context.gates.by_app.get(app)
    if gate is not None and gate.wants(request, incoming.address[0]):
        return False
    upstream = context.upstreams.idle(app, once=request.method != b"GET")
    if upstream is None:
        return False
    peer = entry.peer(*incoming.address)
    fields = context.heads.request_fields(request)
    upstream.write(
        forward.request_head(
            request, peer, pipe=upstream.pipe, scheme=upstream.scheme, fields=fields
        )
    )
    if upstream.broken:
        upstream.close()
        return False
    stats = RequestTracker(context.traffic, app, request, peer.address, "1.1")
    stats.via, stats.worker = upstream.via, upstream.worker.instance
    stats.forwarded(upstream.worker, request)
    FastPath(context, incoming, request, upstream, stats)
    return True


def _repeat(context: ProxyContext, incoming: UnreadConnection, request: Request) -> bool:
    """Resend the response to a recent identical request; return False if there is none."""
    if incoming.entry.scheme != b"http":
        return False
    cached = context.repeated.find(request, incoming.entry, incoming.address[0])
    if cached is not None:
        _send_last(context, incoming, request.end, cached.app, cached.data)
    return cached is not None


def _send_last(
    context: ProxyContext, incoming: UnreadConnection, end: int, app: str, data: bytes
) -> None:
    """Send a client an app's answer and close; unread bytes would turn that into a reset.

    :param end: length of its request, which is still unread.
    """
    sock = incoming.sock
    try:
        alone = len(sock.recv(end + 1, DONTWAIT)) <= end
        taken = sock.send(data, SEND_LAST) if alone else 0
    except BlockingIOError:
        taken = 0
    except OSError:
        sock.close()  # the client has disconnected
        return
    context.traffic.of(app).sent += taken
    if taken == len(data):
        sock.close()
    else:
        ClientConnection(context, incoming).send_last(app, data[taken:])


class FastPath:
    """A fast-path request that is waiting for the app's response.

    :ivar deadline: when it counts as slow.
    """

    __slots__ = ("_context", "_incoming", "_request", "_stats", "_upstream", "deadline")

    def __init__(
        self,
        context: ProxyContext,
        incoming: UnreadConnection,
        request: Request,
        upstream: UpstreamConnection,
        stats: RequestTracker,
    ) -> None:
        self._context = context
        self._incoming = incoming
        self._request = request
        self._upstream = upstream
        self._stats = stats
        context.counters.in_flight += 1
        context.counters.proxied += 1
        self.deadline = context.live.now + limits.WATCH_SECONDS
        context.live.add(self)
        upstream.user = self

    # The upstream's events.

    def upstream_received(self, data: bytes) -> None:
        """Pass the answer on if it is complete."""
        to_head = self._request.method == b"HEAD"
        try:
            response = self._context.heads.response(data, to_head=to_head)
        except MalformedError:
            response = None  # the general code detects the same error
        if (
            response is not None
            and response.status >= 200
            and response.length == len(data) - response.end
            and not response.binds
        ):
            self._answer(response, data[response.end :])
        else:
            self._expand()
            self._upstream.received(data)

    def upstream_connected(self) -> None:
        """Never called: the connection existed before."""

    def upstream_drained(self) -> None:
        """Nothing to do: everything was written at once."""

    def upstream_ended(self) -> None:
        self._expand()
        self._upstream.ended()

    def upstream_failed(self) -> None:
        self._expand()
        self._upstream.failed()

    # Timeouts.

    def expired(self) -> None:
        """Start watching the client for a disconnection, since the request is slow."""
        self._expand().expired()

    def drain(self) -> None: ...

    def reset(self) -> None:
        self._expand().reset()

    # Completion.

    def _answer(self, response: Response, body: bytes) -> None:
        context, upstream, stats = self._context, self._upstream, self._stats
        if context.retries.poisoned:
            context.retries.answered(stats.app, self._request)
        if 200 < response.status < 400:
            ports, peer = (
                upstream.worker.own_ports,
                self._incoming.entry.peer(*self._incoming.address),
            )
            response = forward.with_public_location(response, ports, self._request, peer)
        if response.keep_alive and not upstream.backlog:
            upstream.release(response.idle_timeout)
        else:
            upstream.drop()
        fields = context.heads.response_fields(response)
        head = forward.response_head(response, chunked=False, close=True, fields=fields)
        _send_last(context, self._incoming, self._request.end, stats.payer, head + body)
        context.counters.statuses[response.status] += 1
        if response.status >= 400:
            stats.refused(response.fields, body)
        stats.responded(response.status, len(body), response.fields)
        stats.end()
        self._leave()

    def _leave(self) -> None:
        self._context.counters.in_flight -= 1
        self._context.live.discard(self)

    def _expand(self) -> ClientConnection:
        """Fall back to the general path; return the client's connection."""
        client = ClientConnection(self._context, self._incoming)
        self._context.counters.proxied -= 1  # the general path counts it again
        client.resume_sent(self._request, self._upstream, self._stats)
        self._leave()
        return client
