"""Messages between the service and its proxy processes; some come with a descriptor."""

from __future__ import annotations

from collections.abc import Mapping
from functools import reduce
from operator import or_
from typing import Annotated, Any

import msgspec

from ood.interfaces import Certificate
from ood.model.http.local_proxies import ForwardedRequest
from ood.model.http.rules import AuthServer
from ood.model.monitoring.health import HealthState
from ood.model.status import AppStatus
from ood.proxy.ipc.state import Update
from ood.traffic.queues import QueueCounts
from ood.traffic.routes.samples import RequestSample

USED_MAX = 1 << 44
"""More requests or bytes than one report can have; a month's sums must fit into 64 bits."""


class _Message(msgspec.Struct, frozen=True, tag=True, array_like=True, gc=False):
    """Base of all messages, which are encoded as arrays that start with a type tag."""


class _Order(_Message, frozen=True):
    """A message from the service, besides :class:`~ood.proxy.ipc.state.Update`."""


ToProxy = _Order | Update


class Begin(_Order, frozen=True):
    """The service's first message to a new proxy process, with its startup parameters.

    :ivar number: the proxy process's number, starting at 1.
    :ivar secret: the key for sticky-session cookies, and for the header that detects proxy loops.
    :ivar ports: for HTTP and for HTTPS; 0 where nothing listens.
    :ivar open_files: how many descriptors the proxy process may have.
    """

    number: int
    secret: bytes
    ports: tuple[int, int]
    open_files: int


class Allow(_Message, frozen=True):
    """Tells the privileged helper which files and sockets it may open for proxy processes.

    The list is in a file whose descriptor accompanies the message.
    """


class Adopt(_Order, frozen=True):
    """Gives a proxy process an idle client connection that a worker has returned.

    :ivar preferred_worker: the ID of the worker that should get the connection next; 0 for any.
    """

    preferred_worker: int


class MisroutedRequests(_Order, frozen=True):
    """Gives a proxy process a stream of requests that a worker received for other hosts.

    A client may reuse a connection for another host after it was handed off to a worker. The
    stream's socket accompanies the message.

    :ivar app: the app whose worker received the requests.
    """

    app: str


class Signed(_Order, frozen=True):
    """The service's reply to :class:`Sign`, with the certificate for a local host name."""

    name: str
    certificate: Certificate | None


class Answered(_Order, frozen=True):
    """The service's reply to :class:`Push`, with the HTTP response for the webhook request.

    :ivar number: the ID of the request that this answers.
    """

    number: int
    status: int = 0
    text: str = ""


class Settle(_Order, frozen=True):
    """Tells a proxy process to stop accepting connections, and to serve those that it has.

    :ivar number: the request ID for the :class:`Done` reply, which is sent afterwards.
    """

    number: int


class Ping(_Order, frozen=True):
    """Asks a proxy process to reply with :class:`Done`, which shows that it is responsive.

    :ivar number: the request ID, which the reply repeats.
    """

    number: int


class ReportUsage(_Order, frozen=True):
    """Asks a proxy process for its :class:`Used` up to now, followed by :class:`Done`.

    :ivar number: the request ID, which the reply repeats.
    """

    number: int


class DivertUsage(_Order, frozen=True):
    """Comes with a socket for all further :class:`Used`, which the next service reads."""


class Pause(_Order, frozen=True):
    """Tells a proxy process to leave new connections to others; it replies with :class:`Done`.

    :ivar number: the request ID, which the reply repeats.
    """

    number: int


class Resume(_Order, frozen=True):
    """Tells a paused proxy process to accept connections again."""


class Probe(_Order, frozen=True):
    """Tells a proxy process to test each public port, and to reply with :class:`Done`.

    :ivar number: the request ID, which the reply repeats.
    """

    number: int


class AwaitServers(_Order, frozen=True):
    """Asks a proxy process for a :class:`Done` once an app's upstream servers were checked.

    :ivar number: the request ID, which the reply repeats.
    """

    number: int
    app: str


class ClearCache(_Order, frozen=True):
    """Tells a proxy process to drop an app's cached responses, and to reply with :class:`Done`.

    :ivar number: the request ID, which the reply repeats.
    :ivar path: only clear responses at or below this path; empty for all.
    """

    number: int
    app: str
    path: str = ""


class AskAuthServer(_Order, frozen=True):
    """Tells a proxy process to ask a server about a stranger, and to reply with :class:`Done`.

    :ivar number: the request ID, which the reply repeats.
    :ivar host: what the stranger requests, with ``path``.
    """

    number: int
    server: AuthServer
    host: str
    path: str


class RunHealthChecks(_Order, frozen=True):
    """Tells one proxy process to check the health of upstream servers on behalf of all."""


class HoldRequests(_Order, frozen=True):
    """Passes another proxy process's :class:`BacklogFound` on."""

    app: str
    route: str
    seconds: float


class Retire(_Order, frozen=True):
    """Tells a proxy process to stop accepting, and to exit after its last client has left.

    The process keeps serving its clients even if the service exits first.
    """


class Stop(_Order, frozen=True):
    """Tells a proxy process to exit once all responses are sent."""


class FromProxy(_Message, frozen=True):
    """Base of the messages that a proxy process sends to the service."""


class Done(FromProxy, frozen=True):
    """A proxy process's reply that a numbered request of the service has completed or failed.

    :ivar error: the reason for a failure; empty on success.
    :ivar status: the HTTP status for :class:`AskAuthServer`; 0 without a response.
    """

    number: int
    error: str = ""
    hint: str = ""
    status: int = 0


class Drained(FromProxy, frozen=True):
    """Reports that a draining worker has acknowledged every connection from this proxy process.

    :ivar number: the worker's ID.
    """

    number: int


class OutOfDescriptors(FromProxy, frozen=True):
    """Tells the service that a worker had no file descriptor left for a connection.

    :ivar number: the worker's ID.
    """

    number: int


class Wake(FromProxy, frozen=True):
    """Asks the service to wake a sleeping app, because a request is waiting for it."""

    app: str


class RedirectLoop(FromProxy, frozen=True):
    """Tells the service that a proxy in front of ood makes an app's HTTPS redirect loop.

    :ivar proxy: that proxy's address; empty if trusting its headers wouldn't end the loop.
    """

    app: str
    proxy: str


class LocalProxySeen(FromProxy, frozen=True):
    """Tells the service that a client on this machine has sent forwarding headers."""

    request: ForwardedRequest


class Misbehaved(FromProxy, frozen=True):
    """Tells the service that a worker has violated the hand-off protocol.

    :ivar number: the worker's ID.
    """

    number: int
    why: str


class Use(FromProxy, frozen=True):
    """Tells the service how much load a proxy process puts on one worker.

    :ivar number: the worker's ID.
    :ivar pipes: the number of open upstream connections to the worker.
    :ivar busy: how many of those have an unanswered request.
    :ivar visited: the time of the last request from one of the worker's sticky clients.
    :ivar waiting: client connections that were handed off, but that the worker hasn't accepted yet.
    :ivar is_behind: whether it still takes connections, but only after ``BEHIND_SECONDS``.
    """

    number: int
    pipes: int
    busy: int
    visited: float
    waiting: int = 0
    is_behind: bool = False


class ResponseCounts(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Response statistics since a proxy process's last report.

    :ivar classes: the number of responses, indexed by the first digit of their status.
    :ivar buckets: a histogram of their durations.
    :ivar seconds: the sum of their durations.
    :ivar size: the total size of their bodies, in bytes.
    """

    classes: tuple[int, ...]
    buckets: tuple[int, ...]
    seconds: float
    size: int


class AppCounts(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One app's response counts since a proxy process's last report.

    :ivar in_flight: requests without an answer now.
    :ivar by_via: the counts by the way that requests were served, such as ``proxied``.
    :ivar workers: the counts by the worker's number within the app.
    :ivar failing: path, status and number of failed requests.
    """

    app: str
    in_flight: int
    by_via: Mapping[str, ResponseCounts]
    workers: Mapping[int, ResponseCounts]
    failing: tuple[tuple[str, int, int], ...] = ()
    samples: tuple[RequestSample, ...] = ()


class ProxyTotals(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A proxy process's connection, request and TLS counts since it started.

    :ivar handed_off: connections whose sockets were passed to workers.
    :ivar proxied: requests that were forwarded.
    :ivar tunnels: proxied connections that became WebSockets.
    :ivar in_flight: requests that are being forwarded now.
    :ivar statuses: proxied responses, by HTTP status.
    :ivar handshakes: completed TLS handshakes, by version.
    :ivar refused: failed TLS handshakes, by reason.
    :ivar ktls: connections that use kernel TLS.
    :ivar passed_through: connections whose TLS an app handles itself.
    """

    connections: int = 0
    handed_off: int = 0
    proxied: int = 0
    tunnels: int = 0
    in_flight: int = 0
    statuses: Mapping[int, int] = {}
    handshakes: Mapping[str, int] = {}
    refused: Mapping[str, int] = {}
    ktls: int = 0
    passed_through: int = 0


class Counted(FromProxy, frozen=True):
    """A proxy process's periodic traffic report, which also serves as its heartbeat."""

    totals: ProxyTotals
    apps: tuple[AppCounts, ...] = ()


class Used(FromProxy, frozen=True):
    """The requests of an app's visitors, and the bytes sent to them, since the last report."""

    app: str
    requests: Annotated[int, msgspec.Meta(ge=0, le=USED_MAX)]
    sent: Annotated[int, msgspec.Meta(ge=0, le=USED_MAX)]


class BacklogFound(FromProxy, frozen=True):
    """Reports that a route's requests pile up in an app, and now take ``seconds``."""

    app: str
    route: str
    seconds: float


class QueueUse(FromProxy, frozen=True):
    """Reports on an app's queue while it has a concurrency limit, and once when that ends."""

    app: str
    counts: QueueCounts


class CacheUse(FromProxy, frozen=True):
    """Reports an app's cache statistics since the start of the proxy process.

    :ivar entries: the number of responses that are stored now.
    :ivar size: their total size, in bytes.
    """

    app: str
    hits: int
    misses: int
    entries: int
    size: int


class AccessLines(FromProxy, frozen=True):
    """A batch of lines that a proxy process sends to the service for an app's access log.

    :ivar lines: each with the number of the worker that answered, or -1.
    :ivar lost: number of dropped lines.
    """

    app: str
    lines: tuple[tuple[int, bytes], ...]
    lost: int


class AppLogLine(FromProxy, frozen=True):
    """A line that a proxy process sends to the service for an app's log.

    :ivar kind: if not empty, the text is also published as an event of this kind.
    """

    app: str
    text: str
    kind: str = ""


class Log(FromProxy, frozen=True):
    """A line that a proxy process sends to the service for ood's own log."""

    level: str
    source: str
    text: str


class ServerHealth(FromProxy, frozen=True):
    """Reports an upstream server's health, which the service passes to other proxy processes."""

    app: str
    address: str
    health: HealthState


class Servers(FromProxy, frozen=True):
    """Reports the status of an app and its upstream servers to the service."""

    status: AppStatus


class Sign(FromProxy, frozen=True):
    """Asks the service to sign a TLS certificate for a local, non-public host name."""

    name: str


class Push(FromProxy, frozen=True):
    """Passes a git push webhook request to the service, which replies with :class:`Answered`.

    :ivar number: the request ID, which the reply repeats.
    :ivar fields: the request's raw HTTP headers.
    """

    number: int
    app: str
    fields: bytes
    body: bytes


def _decoder(*kinds: type) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(reduce(or_, kinds))


TO_PROXY: msgspec.msgpack.Decoder[ToProxy] = _decoder(Update, *_Order.__subclasses__())
TO_FORK_SERVER: msgspec.msgpack.Decoder[Begin | Allow] = _decoder(Begin, Allow)
FROM_PROXY: msgspec.msgpack.Decoder[FromProxy] = _decoder(*FromProxy.__subclasses__())
