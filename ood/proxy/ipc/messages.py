"""Messages between the service and its proxy processes; some come with a descriptor."""

from __future__ import annotations

from collections.abc import Mapping
from functools import reduce
from operator import or_
from typing import Any

import msgspec

from ood.interfaces import Certificate
from ood.model.monitoring.health import HealthState
from ood.model.status import AppStatus
from ood.proxy.ipc.state import Update


class _Message(msgspec.Struct, frozen=True, tag=True, array_like=True, gc=False):
    """Base of all messages, which are encoded as arrays that start with a type tag."""


class _Order(_Message, frozen=True):
    """A message from the service, besides :class:`~ood.proxy.ipc.state.Update`."""


ToProxy = _Order | Update


class Begin(_Order, frozen=True):
    """The first message.

    :ivar number: the proxy process's number, starting at 1.
    :ivar secret: key for sticky cookies and loop marks.
    :ivar ports: for HTTP and for HTTPS; 0 where nothing listens.
    :ivar open_files: how many descriptors the proxy process may have.
    """

    number: int
    secret: bytes
    ports: tuple[int, int]
    open_files: int


class Allow(_Message, frozen=True):
    """Tells the fork server which files proxy processes may open; the descriptor holds the list."""


class Adopt(_Order, frozen=True):
    """Passes on a client's idle connection that a worker returned.

    :ivar preferred_worker: the number of the process that should get it; 0: any may.
    """

    preferred_worker: int


class MisroutedRequests(_Order, frozen=True):
    """Passes on a stream of requests that a worker of ``app`` received for other hosts."""

    app: str


class Signed(_Order, frozen=True):
    """The answer to :class:`Sign`."""

    name: str
    certificate: Certificate | None


class Answered(_Order, frozen=True):
    """The answer to :class:`Push`."""

    number: int
    status: int = 0
    text: str = ""


class Settle(_Order, frozen=True):
    """Accept no more connections; answer with :class:`Done` when the earlier ones are served."""

    number: int


class Ping(_Order, frozen=True):
    """Answer with :class:`Done`."""

    number: int


class Pause(_Order, frozen=True):
    """Pause accepting, leaving visitors to other proxy processes; answer with :class:`Done`."""

    number: int


class Resume(_Order, frozen=True):
    """Resume accepting connections."""


class Probe(_Order, frozen=True):
    """Send a self-probe to each public port; answer with :class:`Done`."""

    number: int


class AwaitServers(_Order, frozen=True):
    """Answer with :class:`Done` once the health of an app's servers is known."""

    number: int
    app: str


class ClearCache(_Order, frozen=True):
    """Forget an app's stored responses; answer with :class:`Done`.

    :ivar path: only clear responses at or below this path; empty for all.
    """

    number: int
    app: str
    path: str = ""


class RunHealthChecks(_Order, frozen=True):
    """Check the servers of apps of type proxy, for all proxy processes."""


class Retire(_Order, frozen=True):
    """Stop accepting, and exit after the last client has left, even if the service ends first."""


class Stop(_Order, frozen=True):
    """Exit once all responses are sent."""


class FromProxy(_Message, frozen=True):
    """A message from a proxy process."""


class Done(FromProxy, frozen=True):
    """A numbered request has completed or failed.

    :ivar error: the reason for a failure.
    """

    number: int
    error: str = ""
    hint: str = ""


class Drained(FromProxy, frozen=True):
    """A worker that stopped accepting has acknowledged every connection from this proxy process."""

    number: int


class OutOfDescriptors(FromProxy, frozen=True):
    """A process had no file descriptor for a connection."""

    number: int


class Wake(FromProxy, frozen=True):
    """A request is waiting for a sleeping app."""

    app: str


class RedirectLoop(FromProxy, frozen=True):
    """A proxy in front brings an app's visitors back to its redirect to HTTPS.

    :ivar proxy: its address; empty if trusting its headers wouldn't end the loop.
    """

    app: str
    proxy: str


class Misbehaved(FromProxy, frozen=True):
    """A process broke the protocol."""

    number: int
    why: str


class Use(FromProxy, frozen=True):
    """How the proxy process uses a process; see :class:`~ood.interfaces.Backend`."""

    number: int
    pipes: int
    busy: int
    visited: float
    waiting: int = 0


class ResponseCounts(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Answers since the last report; see :class:`~ood.traffic.traffic.RequestCounts`."""

    classes: tuple[int, ...]
    buckets: tuple[int, ...]
    seconds: float
    size: int


class AppCounts(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One app's response counts since the last report, by ``via`` and by worker.

    :ivar in_flight: requests without an answer now.
    :ivar failing: path, status and number of failed requests.
    """

    app: str
    in_flight: int
    by_via: Mapping[str, ResponseCounts]
    workers: Mapping[int, ResponseCounts]
    failing: tuple[tuple[str, int, int], ...] = ()


class ProxyTotals(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Counts since the start of the proxy process.

    The names are those of :class:`~ood.proxy.reporting.counters.ProxyCounters` and
    :class:`~ood.proxy.reporting.counters.TlsCounters`.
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
    """New counts; also serves as a heartbeat."""

    totals: ProxyTotals
    apps: tuple[AppCounts, ...] = ()


class CacheUse(FromProxy, frozen=True):
    """An app's :class:`~ood.proxy.cache.store.AppCacheStats` since the proxy process began."""

    app: str
    hits: int
    misses: int
    entries: int
    size: int


class AccessLines(FromProxy, frozen=True):
    """Lines of an app's access log.

    :ivar lines: each with the number of the worker that answered, or -1.
    :ivar lost: number of dropped lines.
    """

    app: str
    lines: tuple[tuple[int, bytes], ...]
    lost: int


class AppLogLine(FromProxy, frozen=True):
    """A line that ood writes to an app's log.

    :ivar kind: kind of the event to publish, too; empty for none.
    """

    app: str
    text: str
    kind: str = ""


class Log(FromProxy, frozen=True):
    """A line for ood's own log."""

    level: str
    source: str
    text: str


class ServerHealth(FromProxy, frozen=True):
    """A proxy process's health result for an external server, to be passed to the other proxy
    processes.
    """

    app: str
    address: str
    health: HealthState


class Servers(FromProxy, frozen=True):
    """The state of an app of type proxy."""

    status: AppStatus


class Sign(FromProxy, frozen=True):
    """Asks the service to sign a certificate for a local name."""

    name: str


class Push(FromProxy, frozen=True):
    """A forge's webhook request, to be answered with :class:`Answered`."""

    number: int
    app: str
    fields: bytes
    body: bytes


def _decoder(*kinds: type) -> msgspec.msgpack.Decoder[Any]:
    return msgspec.msgpack.Decoder(reduce(or_, kinds))


TO_PROXY: msgspec.msgpack.Decoder[ToProxy] = _decoder(Update, *_Order.__subclasses__())
TO_FORK_SERVER: msgspec.msgpack.Decoder[Begin | Allow] = _decoder(Begin, Allow)
FROM_PROXY: msgspec.msgpack.Decoder[FromProxy] = _decoder(*FromProxy.__subclasses__())
