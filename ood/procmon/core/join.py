"""Messages of the join protocol (``docs/internals/join-protocol.md``).

Workers run other people's code, so everything is checked here before it is used.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Annotated

import msgspec
from msgspec import Meta

from ood.net import handoffmessages
from ood.net.handoffmessages import MESSAGE_BYTES_MAX, Count, InvalidMessageError
from ood.traffic.histogram import BUCKETS
from ood.traffic.routes.samples import RequestSample

SERVER_IDS = 64
"""A server's id must fit into the second byte of a hand-off, after 64."""
LAST_MOMENT_MS = 253_402_300_799_000
"""The end of the year 9999 since the epoch: later times can't be formatted."""
ACCESS_PREFIX = b'{"ood":"access",'
"""Beginning of this message, the only frequent one."""
SLOW_REQUESTS_MAX = 16
"""Slow requests in a message; the preload module sends half as many."""
FAILED_MAX = 32
"""Paths of failed requests in a message."""
VERSION = 1
"""Protocol version, which must match on both sides."""

ServerId = Annotated[int, Meta(ge=0, lt=SERVER_IDS)]
Port = Annotated[int, Meta(ge=1, le=65_535)]
Bytes = Annotated[float, Meta(ge=0, lt=1 << 53)]
Milliseconds = Annotated[float, Meta(ge=0, lt=1 << 53)]
SlowRequest = tuple[
    Annotated[str, Meta(max_length=64)], Annotated[str, Meta(max_length=512)], Milliseconds
]
"""Method, path and age in milliseconds."""
FailedRequests = tuple[
    Annotated[str, Meta(max_length=512)], Annotated[int, Meta(ge=100, le=999)], Count
]
"""Path, status and number."""


class Hello(msgspec.Struct, frozen=True):
    """The first message of a worker's process, which identifies it to ood.

    :ivar way: number of an additional channel, if the process has already joined.
    :ivar reserve: instead of joining, it asks ood to listen on this port.
    :ivar probe: instead of joining, it asks whether this port should look closed.
    """

    v: Count
    token: Annotated[str, Meta(max_length=128)]
    pid: Annotated[int, Meta(ge=1)]
    node: Annotated[str, Meta(max_length=64)] = ""
    way: Count | None = None
    reserve: Port | None = None
    probe: Port | None = None


class ServerListening(msgspec.Struct, frozen=True):
    """A worker's message that one of its servers has started listening.

    :ivar http: whether it speaks HTTP/1.1.
    :ivar http2: whether it speaks HTTP/2 only.
    :ivar head: maximum size of a request's head.
    """

    id: ServerId
    port: Port
    host: Annotated[str, Meta(max_length=256)] | None = None
    tls: bool = False
    http: bool = True
    http2: bool = False
    head: Count = 16_384


class ServerClosed(msgspec.Struct, frozen=True):
    """A worker's message that one of its servers was closed."""

    id: ServerId


class ReturnedConnection(msgspec.Struct, frozen=True):
    """A worker's message that hands a client connection back; the descriptor comes with it."""


class ConnectionCount(msgspec.Struct, frozen=True):
    """A worker's reply to :data:`COUNT`: the number of connections received on this channel."""

    n: Count


class AppReady(msgspec.Struct, frozen=True):
    """A worker's message that the app has called ``process.send('ready')``."""


StatusCounts = Annotated[list[Count], Meta(min_length=5, max_length=5)]
Buckets = Annotated[list[Count], Meta(min_length=BUCKETS, max_length=BUCKETS)]


class RouteStats(msgspec.Struct, frozen=True, rename="camel"):
    """A process's statistics for either its handed-off or its proxied requests.

    :ivar status: responses by the first digit of their status, from 1; upgrades count as 1.
    :ivar buckets: responses by duration; see :mod:`ood.traffic.histogram`.
    :ivar ms: sum of durations in milliseconds.
    :ivar bytes: all that was sent, including heads, WebSockets and unfinished responses.
    :ivar streams: HTTP/2 requests, which are in no other counter.
    """

    status: StatusCounts = msgspec.field(default_factory=lambda: [0] * 5)
    buckets: Buckets = msgspec.field(default_factory=lambda: [0] * BUCKETS)
    ms: Milliseconds = 0
    bytes: Count = 0
    streams: Count = 0
    in_flight: Count = 0


class ReportNow(msgspec.Struct, tag="stats.report"):
    """Asks a process to send its :class:`ProcessStats` before it replies."""


class ProcessStats(msgspec.Struct, frozen=True, rename="camel"):
    """A worker process's periodic report of its load, and of its requests since it started.

    :ivar lag: longest sampled delay of the event loop since the last message.
    :ivar s2: responses with status 2xx, or a final 1xx; likewise ``s3`` to ``s5``.
    :ivar handed: requests on clients' connections; ``piped`` has those on pipes from ood. Requests
        for other apps are in neither, but in ``misdirected``.
    :ivar sessions: cookies that responses replaced: those that this process had set, and others.
    :ivar slow: the oldest requests in flight, from an age of a second.
    :ivar unanswered: complete requests whose response hasn't begun for longer than a long poll.
    :ivar busy: share of the last second in which its event loop was busy; missing in older preload
        modules.
    :ivar failed: failed or slow requests on clients' connections, since the last message.
    :ivar frozen: the requests that began just before a freeze since the last message.
    """

    requests: Count = 0
    in_flight: Count = 0
    connections: Count = 0
    rss: Bytes = 0
    lag: Milliseconds = 0
    busy: Annotated[float, Meta(ge=0, le=1)] = 1.0
    misdirected: Count = 0
    s2: Count = 0
    s3: Count = 0
    s4: Count = 0
    s5: Count = 0
    handed: RouteStats = RouteStats()
    piped: RouteStats = RouteStats()
    sessions: tuple[Count, Count] = (0, 0)
    slow: Annotated[tuple[SlowRequest, ...], Meta(max_length=SLOW_REQUESTS_MAX)] = ()
    frozen: Annotated[tuple[SlowRequest, ...], Meta(max_length=SLOW_REQUESTS_MAX)] = ()
    unanswered: Annotated[tuple[SlowRequest, ...], Meta(max_length=SLOW_REQUESTS_MAX)] = ()
    failed: Annotated[tuple[FailedRequests, ...], Meta(max_length=FAILED_MAX)] = ()


class AccessLogEntry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A finished request for the access log; ``time`` is in milliseconds since the epoch."""

    time: Annotated[float, Meta(ge=0, le=LAST_MOMENT_MS)]
    client: str
    method: str
    target: str
    version: str
    status: Annotated[int, Meta(ge=100, le=999)]
    size: Count
    ms: Milliseconds
    referer: str
    agent: str
    host: str
    request_id: str


class AccessLogBatch(msgspec.Struct, frozen=True):
    """A worker's batch of access log entries, with the number of entries that were lost."""

    lines: list[AccessLogEntry]
    lost: Count = 0


class SampleBatch(msgspec.Struct, frozen=True):
    """A worker's samples of handed-off requests, for the statistics by route."""

    samples: list[RequestSample]


class DrainComplete(msgspec.Struct, frozen=True):
    """A worker's message that it has drained, except for ``left`` upgraded connections."""

    left: Count = 0


class ActivityReport(msgspec.Struct, frozen=True):
    """A worker's reply to ``work``: its idle time, and background work that keeps it awake.

    :ivar idle: milliseconds since the process had a visitor.
    :ivar keeps: descriptions of its background work.
    """

    idle: Milliseconds = 0
    keeps: Annotated[tuple[Annotated[str, Meta(max_length=128)], ...], Meta(max_length=16)] = ()


class ReadyToStop(msgspec.Struct, frozen=True):
    """A worker's message that it is ready for the stop signal."""


class PreloadUnsupported(msgspec.Struct, frozen=True):
    """A worker's message that the preload module doesn't work with its Node version.

    Only a process without an IPC channel sends it.
    """

    why: Annotated[str, Meta(max_length=1024)] = ""


class ReplyPiece(msgspec.Struct, frozen=True):
    """A part of a worker's reply to :func:`encode_ask`.

    :ivar data: JSON, or the reason if the request has ``failed``.
    """

    id: Count
    data: bytes
    more: bool = False
    failed: bool = False


_KINDS: Mapping[str, type[msgspec.Struct]] = {
    **handoffmessages.KINDS,
    "hello": Hello,
    "listening": ServerListening,
    "close": ServerClosed,
    "back": ReturnedConnection,
    "taken": ConnectionCount,
    "ready": AppReady,
    "stats": ProcessStats,
    "drained": DrainComplete,
    "left": ReadyToStop,
    "reply": ReplyPiece,
    "work": ActivityReport,
    "unfit": PreloadUnsupported,
    "access": AccessLogBatch,
    "samples": SampleBatch,
}

_decode_access = msgspec.json.Decoder(AccessLogBatch).decode  # noqa: TID251 - the preload module's messages
_encode = msgspec.json.Encoder().encode


def decode(line: bytes) -> msgspec.Struct | None:
    """Decode a join protocol message from a worker; return None for an unknown kind.

    :raises InvalidMessageError: it is invalid.
    """
    if not line.startswith(ACCESS_PREFIX):
        return handoffmessages.decode(line, _KINDS)
    try:
        return _decode_access(line)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise InvalidMessageError(str(error)) from None


class RoutingConfig(msgspec.Struct, frozen=True, omit_defaults=True):
    """Settings for a worker's preload module: which requests to serve itself, and how to stop.

    :ivar own: its host names; may hold ``*.example.com``.
    :ivar foreign: names of other apps that ``default`` or one of its wildcards would match.
    :ivar default: whether it serves hosts that no app names.
    :ivar port: its own loopback port.
    :ivar log: whether the process reports each finished request.
    :ivar every: whether all requests are for ood, whatever their host.
    :ivar public: ood's own ports; on others that the app listens on, hosts don't matter.
    :ivar signal: the app's stop signal.
    :ivar timeout: milliseconds that its handler may take.
    :ivar schemes: requests with these schemes are for ood, except on the app's own port.
    :ivar paths: requests whose target has one of these prefixes are for ood, too.
    :ivar proxies: networks of proxies whose requests are all for ood.
    :ivar idle: whether the process has to distinguish visits from health checks, for ``work``.
    :ivar checks: pattern for the User-Agent of health checks.
    :ivar health: path of health checks.
    :ivar diagnostics: the app's setting.
    :ivar unlimited: whether ``concurrency`` is off, so that a backlog isn't reported.
    """

    own: tuple[str, ...]
    foreign: tuple[str, ...]
    default: bool
    port: int
    log: bool = False
    every: bool = False
    public: tuple[int, ...] = ()
    signal: str = "SIGTERM"
    timeout: int = 30_000
    schemes: tuple[str, ...] = ()
    paths: tuple[str, ...] = ()
    proxies: tuple[str, ...] = ()
    idle: bool = False
    checks: str = ""
    health: str = ""
    diagnostics: bool = False
    unlimited: bool = False


def encode_dismissal(server: int) -> bytes:
    """Encode the request to close the connections of a server that is no longer the site."""
    return msgspec.json.encode({"ood": "dismiss", "id": server}) + b"\n"


def encode_work(database_ports: Sequence[int]) -> bytes:
    """Encode the request for an :class:`ActivityReport`, which ignores these ports' connections."""
    return msgspec.json.encode({"ood": "work", "databases": database_ports}) + b"\n"


def encode_hosts(hosts: RoutingConfig) -> bytes:
    """Encode the message that gives a worker its routing settings.

    If it would be too long, host names are omitted, so the worker returns more requests to ood.
    """
    without_default = msgspec.structs.replace(hosts, foreign=(), default=False)
    nothing = msgspec.structs.replace(without_default, own=(), proxies=(), every=True)
    for less in (hosts, without_default):
        message = _hosts_line(less)
        if len(message) <= MESSAGE_BYTES_MAX:
            return message
    return _hosts_line(nothing)


def _hosts_line(hosts: RoutingConfig) -> bytes:
    return _encode({"ood": "hosts", **msgspec.to_builtins(hosts)}) + b"\n"


DRAIN = b'{"ood":"drain"}\n'
"""Return idle connections, and the others after their response."""
COUNT = b'{"ood":"count"}\n'
"""Report the number of received connections, because the ood that counted them was killed."""
WATCH = {True: b'{"ood":"watch","on":true}\n', False: b'{"ood":"watch","on":false}\n'}
"""Start or stop recording each request before the app sees it."""
LEAVE = b'{"ood":"leave"}\n'
"""The stop signal comes next: send final messages."""


def encode_ask(number: int, request: msgspec.Struct) -> bytes:
    """Encode the message that calls the function which the tag of ``request`` names."""
    return _encode({"ood": "ask", "id": number, "request": request}) + b"\n"


def encode_channel_request(number: int) -> bytes:
    """Encode the message that asks a worker to open another channel for connections."""
    return b'{"ood":"way","n":%d}\n' % number


def encode_return_request(share: float) -> bytes:
    """Encode the message that asks a worker to return connections with ``share`` of its load."""
    return b'{"ood":"return","share":%.3f}\n' % share
