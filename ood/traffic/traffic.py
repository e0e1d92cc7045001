"""Statistics of all apps' requests."""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final, Protocol

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.model.document import Document
from ood.traffic import histogram
from ood.traffic.failures import FailingPaths
from ood.traffic.queues import QueueReport, QueueStats
from ood.traffic.records import OFF, RequestRecord
from ood.traffic.routes.sampler import Sampler
from ood.traffic.routes.samples import TEXT_LENGTH_MAX, RequestSample

HANDOFF: Final = "handoff"
"""Value of ``via`` for requests that workers answer directly; the preload module counts them."""
PIPE: Final = "pipe"
"""Value of ``via`` for requests proxied over a pipe into a worker."""
TCP: Final = "tcp"
"""Value of ``via`` for requests proxied to an app's port."""
MACHINE: Final = "machine"
"""Value of ``via`` for requests that another machine of the cluster answers and counts."""
PAGE: Final = "page"
"""Value of ``via`` for ood's own responses."""
QUEUE: Final = "queue"
"""Value of ``via`` for requests that were refused or abandoned while the app was overloaded."""
CACHE: Final = "cache"
"""Value of ``via`` for responses from the cache."""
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
BACKENDS_KEPT: Final = 1024
"""An app's latest backends whose release is known: several generations of workers."""

CountSamples = Callable[[str, Sequence[RequestSample], Mapping[int, str]], None]
"""Takes an app's name, samples of its requests, and its backends' releases."""

_BOUNDS_MS: Final = [float(bound) for bound in histogram.BOUNDS_MS]
_AGENT = re.compile(rb"\n(?i:user-agent):[ \t]*([^\r]*)")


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
    :ivar sampler: None if the app has no statistics by route.
    :ivar samples: in a proxy process, those that haven't been reported yet.
    :ivar queue: in the service, the requests that wait in proxy processes.
    :ivar requests: visitors' requests since the last :meth:`take_usage`.
    :ivar sent: bytes that visitors were sent since then.
    """

    def __init__(self, app: str, count_samples: CountSamples | None = None) -> None:
        self.app = app
        self.sampler: Sampler | None = None
        self.samples: list[RequestSample] = []
        self._count_samples = count_samples
        self._releases: dict[int, str] = {}
        self.form = OFF
        self.in_flight = 0
        self.tallies: dict[str, RequestCounts] = {}
        self.workers: dict[int, RequestCounts] = {}
        self.failing = FailingPaths()
        self.queue = QueueStats()
        self.notable = FailingPaths()
        self.log: AccessSink | None = None
        self.requests = 0
        self.sent = 0

    def take_usage(self) -> tuple[int, int]:
        """Return :attr:`requests` and :attr:`sent`, and reset them."""
        usage = self.requests, self.sent
        self.requests = self.sent = 0
        return usage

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

    def sample(
        self,
        now: float,
        head: RequestHead,
        client: str,
        *,
        status: int,
        seconds: float,
        backend: int,
    ) -> RequestSample | None:
        """Offer a finished request for the statistics by route; return its sample, if chosen."""
        weight = 0 if self.sampler is None else self.sampler.weight(now, status, seconds)
        if not weight:
            return None
        method, agent = sample_text(head.method), user_agent(head.fields)
        ms, client = seconds * 1000, client[:TEXT_LENGTH_MAX]
        sample = RequestSample(
            method, sample_path(head), status, ms, client, agent, weight, backend
        )
        self.samples.append(sample)
        return sample

    def add_backend(self, number: int, release: str) -> None:
        """Record a backend's release: during a switch, two releases answer requests."""
        self._releases[number] = release
        if len(self._releases) > BACKENDS_KEPT:
            del self._releases[min(self._releases)]

    def count_samples(self, samples: Sequence[RequestSample]) -> None:
        """Count samples that a proxy process or a worker has reported."""
        if samples and self._count_samples is not None:
            self._count_samples(self.app, samples, self._releases)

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


def user_agent(fields: bytes) -> str:
    """Return the beginning of a request's User-Agent; empty without one."""
    match = _AGENT.search(b"\n" + fields)
    return sample_text(match[1]) if match else ""


def sample_path(head: RequestHead) -> str:
    return sample_text(head.target.partition(b"?")[0])


def sample_text(text: bytes) -> str:
    return text[:TEXT_LENGTH_MAX].decode("latin-1")


class RequestHead(Protocol):
    """The parts of a request that appear in access logs and statistics."""

    @property
    def method(self) -> bytes: ...

    @property
    def target(self) -> bytes: ...

    @property
    def host(self) -> bytes | None: ...

    @property
    def fields(self) -> bytes: ...

    @property
    def upgrade(self) -> bytes: ...


class Traffic:
    """The request statistics of all apps, by app name.

    :param access: returns an app's access log.
    :param count_samples: only in the service.
    :ivar touched: apps whose counts may have changed; the reporter removes them.
    """

    def __init__(
        self,
        clock: IReactorTime,
        access: Callable[[str], AccessSink] | None = None,
        count_samples: CountSamples | None = None,
    ) -> None:
        self._count_samples = count_samples
        self.touched: set[str] = set()
        self._access = access
        self._apps: dict[str, AppRequestStats] = {}
        self.now = clock.seconds

    def queue_report(self, app: str) -> QueueReport:
        entry = self._apps.get(app)
        return QueueReport() if entry is None else entry.queue.report(self.now())

    def overloaded_apps(self) -> set[str]:
        """Return the apps that may have a flood."""
        return {name for name, entry in self._apps.items() if entry.queue.was_overloaded}

    def of(self, app: str) -> AppRequestStats:
        """Return the statistics of ``app``, creating them if necessary."""
        self.touched.add(app)
        entry = self._apps.get(app)
        if entry is None:
            entry = self._apps[app] = AppRequestStats(app, self._count_samples)
        return entry

    def find(self, app: str) -> AppRequestStats | None:
        return self._apps.get(app)

    def all_apps(self) -> Sequence[AppRequestStats]:
        return [self._apps[name] for name in sorted(self._apps)]

    def converge(self, document: Document) -> None:
        """Apply the settings in ``document``; forget removed apps."""
        for name in [name for name in self._apps if name and name not in document.apps]:
            del self._apps[name]
            self.touched.discard(name)
        for name in document.apps:
            form = access_format(name, document)
            entry = self.of(name)
            entry.sampler = (
                (entry.sampler or Sampler()) if document.apps[name].diagnostics else None
            )
            if self._access is not None:
                entry.configure(form, entry.log if form == OFF else self._access(name))


def access_format(name: str, document: Document) -> str:
    """Return the format of the app's access log: its own, or the default one."""
    return document.apps[name].access_log or document.settings.access_log
