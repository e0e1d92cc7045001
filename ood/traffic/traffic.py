"""Statistics of all apps' requests."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterable, Sequence
from typing import Any, Final, Protocol

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.common.clock import wall_time
from ood.model.document import Document
from ood.net.stream import FilePart
from ood.traffic import histogram
from ood.traffic.failures import FailingPaths
from ood.traffic.records import OFF, RequestRecord

HANDOFF = "handoff"
"""Value of ``via`` for requests that workers answer directly; the preload module counts them."""
PIPE = "pipe"
"""Value of ``via`` for requests proxied over a pipe into a worker."""
TCP = "tcp"
"""Value of ``via`` for requests proxied to an app's port."""
MACHINE = "machine"
"""Value of ``via`` for requests that another machine of the cluster answers and counts."""
PAGE = "page"
"""Value of ``via`` for ood's own responses."""
CACHE = "cache"
"""Value of ``via`` for responses from the cache."""
CLIENT_LEFT = 499
"""Status of a request whose client left before an answer began, as in nginx."""
SLOW_SECONDS: Final = 2.0
"""Time after which a client that leaves has given up. Must match ``preload/requests.cjs``."""
WINDOW_SECONDS: Final = 10.0
"""Window of recent requests: long enough for a 99th percentile, short enough to show problems
soon.
"""
SLOT_SECONDS: Final = 1.0
"""Step by which the window advances."""
CLASSES: Final = 6
"""Number of counters for statuses, which are counted by their first digit, 1 to 5."""

_BOUNDS_MS: Final = [float(bound) for bound in histogram.BOUNDS_MS]
_LOGGED_FIELDS = re.compile(rb"\n(?i:(referer|user-agent)):[ \t]*([^\r]*)")
_REQUEST_ID = re.compile(rb"\n(?i:x-request-id):[ \t]*([^\r]*)")


class RecentStats(msgspec.Struct, frozen=True, kw_only=True):
    """Request rate, error rate and latency over the last :data:`WINDOW_SECONDS`.

    :ivar requests_per_second: responses.
    :ivar errors_per_second: responses with a status of 500 or more.
    :ivar p50_ms: percentiles of durations; None without requests.
    """

    requests_per_second: float = 0.0
    errors_per_second: float = 0.0
    p50_ms: float | None = None
    p95_ms: float | None = None
    p99_ms: float | None = None

    def status_fields(self) -> dict[str, Any]:
        """Return keyword arguments for an app's or worker's status."""
        return {
            "errors_per_second": self.errors_per_second,
            "latency_p50_ms": self.p50_ms,
            "latency_p95_ms": self.p95_ms,
            "latency_p99_ms": self.p99_ms,
        }


class RequestCounts:
    """Counts responses by status class and duration, in total and over a sliding window.

    Counting takes well below a microsecond, and nothing is done without requests: the window's past
    is stored as the counts at the start of each second.

    :ivar classes: responses by the first digit of their status.
    :ivar buckets: responses by duration; see :mod:`ood.traffic.histogram`.
    :ivar seconds: sum of durations.
    :ivar size: bytes of bodies.
    :ivar in_flight: unanswered requests.
    """

    __slots__ = ("_slots", "_until", "buckets", "classes", "in_flight", "seconds", "size")

    def __init__(self) -> None:
        self.classes = [0] * CLASSES
        self.buckets = [0] * histogram.BUCKETS
        self.seconds = 0.0
        self.size = 0
        self.in_flight = 0
        self._slots: deque[tuple[float, list[int], int]] = deque()
        self._until = 0.0

    def count(self, now: float, status: int, seconds: float, size: int) -> None:
        """Count a response that ended ``now``."""
        if now >= self._until:
            self._begin_slot(now)
        self.classes[min(status // 100, CLASSES - 1)] += 1  # beyond 599 is an error (RFC 9110 15)
        milliseconds, index = seconds * 1000, 0
        for bound in _BOUNDS_MS:  # most are fast; compiled, this beats bisecting
            if milliseconds <= bound:
                break
            index += 1
        self.buckets[index] += 1
        self.seconds += seconds
        self.size += size

    def add(
        self,
        now: float,
        classes: Sequence[int],
        buckets: Sequence[int],
        *,
        seconds: float,
        size: int,
    ) -> None:
        if now >= self._until:
            self._begin_slot(now)
        for index, number in enumerate(classes):
            self.classes[index] += number
        for index, number in enumerate(buckets):
            self.buckets[index] += number
        self.seconds += seconds
        self.size += size

    def _begin_slot(self, now: float) -> None:
        self._until = now + SLOT_SECONDS
        self._forget(now)
        self._slots.append((now, self.buckets.copy(), self.classes[5]))

    def _forget(self, now: float) -> None:
        slots = self._slots
        while slots and slots[0][0] < now - WINDOW_SECONDS:
            slots.popleft()

    def window(self, now: float) -> tuple[list[int], int]:
        """Return the buckets and the number of errors of the window that ends ``now``."""
        self._forget(now)
        if not self._slots:
            return [0] * histogram.BUCKETS, 0
        _, before, errors = self._slots[0]
        counts = [count - old for count, old in zip(self.buckets, before, strict=True)]
        return counts, self.classes[5] - errors


def recent_stats(tallies: Iterable[RequestCounts], now: float) -> RecentStats:
    """Return the combined rates and latency of ``tallies`` over the last :data:`WINDOW_SECONDS`."""
    windows = [tally.window(now) for tally in tallies]
    counts = histogram.merge(buckets for buckets, _ in windows)
    return RecentStats(
        requests_per_second=round(sum(counts) / WINDOW_SECONDS, 2),
        errors_per_second=round(sum(errors for _, errors in windows) / WINDOW_SECONDS, 2),
        p50_ms=_quantile(counts, 0.5),
        p95_ms=_quantile(counts, 0.95),
        p99_ms=_quantile(counts, 0.99),
    )


def _quantile(counts: Sequence[int], share: float) -> float | None:
    value = histogram.quantile(counts, share)
    return None if value is None else round(value, 2)


class AccessSink(Protocol):
    """The interface for writing requests to an app's access log.

    :ivar lost: number of lost lines.
    """

    lost: int

    def write(self, record: RequestRecord, form: str) -> None:
        """Add a request; never waits, never fails."""


class AppRequestStats:
    """One app's request statistics and access log.

    :ivar app: its name; empty for requests to no app.
    :ivar form: the format of its access log; ``off`` without one.
    :ivar log: its access log; None if it never had one.
    :ivar in_flight: unanswered proxied requests.
    :ivar tallies: responses by ``via``.
    :ivar workers: proxied responses by worker, where no preload module counts.
    :ivar failing: paths of failed requests that haven't been stored yet.
    :ivar notable: paths of failed or slow requests that haven't been passed on or judged yet.
    """

    def __init__(self, app: str) -> None:
        self.app = app
        self.form = OFF
        self.in_flight = 0
        self.tallies: dict[str, RequestCounts] = {}
        self.workers: dict[int, RequestCounts] = {}
        self.failing = FailingPaths()
        self.notable = FailingPaths()
        self.log: AccessSink | None = None

    def configure(self, form: str, log: AccessSink | None) -> None:
        self.form, self.log = form, log

    def tally(self, via: str) -> RequestCounts:
        """Return the counts for a value of ``via``."""
        tally = self.tallies.get(via)
        if tally is None:
            tally = self.tallies[via] = RequestCounts()
        return tally

    def count_notable(self, target: bytes, status: int, times: int) -> None:
        """Count failed or slow requests that a proxy process or a worker has reported."""
        self.notable.count(target, status, times)
        if status >= 500:
            self.failing.count(target, status, times)

    def worker(self, instance: int) -> RequestCounts:
        """Return the counts of a worker without the preload module."""
        tally = self.workers.get(instance)
        if tally is None:
            tally = self.workers[instance] = RequestCounts()
        return tally

    def write(self, record: RequestRecord) -> None:
        """Add a request to the access log, if there is one."""
        if self.log is not None and self.form != OFF:
            self.log.write(record, self.form)

    def count_lost_lines(self, lines: int) -> None:
        """Count requests that a worker couldn't report."""
        if self.log is not None:
            self.log.lost += lines

    def recent_stats(self, now: float) -> RecentStats:
        """Return its recent statistics, over all values of ``via``."""
        return recent_stats(self.tallies.values(), now)


class RequestHead(Protocol):
    """The parts of a request that appear in access logs."""

    @property
    def method(self) -> bytes: ...

    @property
    def target(self) -> bytes: ...

    @property
    def host(self) -> bytes | None: ...

    @property
    def fields(self) -> bytes: ...


class RequestTracker:
    """Times one proxied request, then adds it to the statistics and the access log.

    :param client: the client's address.
    :param logged: False if another machine logs it.
    :ivar app: the app's name; empty without one.
    :ivar fields: the fields sent to the app, including any ``X-Request-Id`` added here.
    :ivar user: name given for the app's password.
    :ivar via: the value of ``via``; empty until it is known.
    :ivar worker: the number of the worker that got the request.
    :ivar status: the response's status; 0 until it is known.
    :ivar size: bytes of the response's body.
    :ivar part: the file range that ends the body; the client may disconnect partway through.
    """

    __slots__ = (
        "_began",
        "_client",
        "_entry",
        "_head",
        "_logged",
        "_open",
        "_traffic",
        "_version",
        "fields",
        "part",
        "size",
        "status",
        "user",
        "via",
        "worker",
    )

    def __init__(
        self,
        traffic: Traffic,
        app: str,
        head: RequestHead,
        client: str,
        version: str,
        *,
        logged: bool = True,
    ) -> None:
        self._traffic = traffic
        self._entry = traffic.of(app)
        self._entry.in_flight += 1
        self._head = head
        self._client = client
        self._version = version
        self._logged = logged
        self._open = True
        self._began: float = traffic.now()
        self.fields = head.fields
        self.user = ""
        self.via = ""
        self.worker: int | None = None
        self.status = 0
        self.size = 0
        self.part: FilePart | None = None

    @property
    def app(self) -> str:
        return self._entry.app

    def switched(self, size: int) -> None:
        """Count a tunnel when it opens, without a duration, which says nothing about the app."""
        self.status, self.size = 101, size
        self._entry.in_flight -= 1
        if self.via != MACHINE:
            self._entry.tally(self.via or PAGE).classes[1] += 1

    def end(self) -> None:
        """Count the request and write it to the access log, once."""
        if not self._open:
            return
        self._open = False
        entry, now = self._entry, self._traffic.now()
        seconds = now - self._began
        if self.part is not None:
            self.size -= self.part.left
        via, status = self.via or PAGE, self.status or CLIENT_LEFT
        if status != 101:
            entry.in_flight -= 1
            if via != MACHINE:
                entry.tally(via).count(now, status, seconds, self.size)
                if status >= 500 or seconds >= SLOW_SECONDS:
                    entry.notable.count(self._head.target, status)
            if via == TCP and self.worker is not None:
                entry.worker(self.worker).count(now, status, seconds, self.size)
        if entry.form != OFF and self._logged:
            entry.write(self._record(via, status, seconds))

    def _record(self, via: str, status: int, seconds: float) -> RequestRecord:
        head = self._head
        logged_fields = {
            name.lower(): value for name, value in _LOGGED_FIELDS.findall(b"\n" + head.fields)
        }
        request_ids = _REQUEST_ID.findall(b"\n" + self.fields)
        return RequestRecord(
            time=wall_time().timestamp(),
            client=self._client,
            user=self.user,
            method=head.method.decode("ascii"),
            target=head.target.decode("latin-1"),
            version=self._version,
            status=status,
            size=self.size,
            seconds=seconds,
            referer=logged_fields.get(b"referer", b"").rstrip().decode("latin-1"),
            agent=logged_fields.get(b"user-agent", b"").rstrip().decode("latin-1"),
            host=(head.host or b"").decode("latin-1"),
            app=self.app,
            via=via,
            worker=None if via == MACHINE else self.worker,
            request_id=request_ids[-1].rstrip().decode("latin-1") if request_ids else "",
        )


class Traffic:
    """The request statistics of all apps, by app name.

    :param access: returns an app's access log.
    :ivar touched: apps whose counts may have changed; the reporter removes them.
    """

    def __init__(
        self, clock: IReactorTime, access: Callable[[str], AccessSink] | None = None
    ) -> None:
        self.touched: set[str] = set()
        self._access = access
        self._apps: dict[str, AppRequestStats] = {}
        self.now = clock.seconds

    def of(self, app: str) -> AppRequestStats:
        """Return the statistics of ``app``, creating them if necessary."""
        self.touched.add(app)
        entry = self._apps.get(app)
        if entry is None:
            entry = self._apps[app] = AppRequestStats(app)
        return entry

    def find(self, app: str) -> AppRequestStats | None:
        return self._apps.get(app)

    def all_apps(self) -> Sequence[AppRequestStats]:
        return [self._apps[name] for name in sorted(self._apps)]

    def converge(self, document: Document) -> None:
        """Apply the access logs in ``document``; forget removed apps."""
        for name in [name for name in self._apps if name and name not in document.apps]:
            del self._apps[name]
            self.touched.discard(name)
        for name in document.apps:
            form = access_format(name, document)
            entry = self.of(name)
            if self._access is not None:
                entry.configure(form, entry.log if form == OFF else self._access(name))


def access_format(name: str, document: Document) -> str:
    """Return the format of the app's access log: its own, or the default one."""
    return document.apps[name].access_log or document.settings.access_log
