"""Processes the preload module's reports about requests, for metrics and the access log."""

from __future__ import annotations

from collections.abc import Sequence

from ood.interfaces import Backend
from ood.procmon.core import join
from ood.traffic.records import RequestRecord
from ood.traffic.traffic import HANDOFF, AppRequestStats, RequestCounts

LINES_PER_SECOND_MAX = 50_000
"""Maximum log rate of one process: no Node process answers more requests a second, and invented
ones must not block the service.
"""
SAMPLES_MAX, SAMPLES_SECONDS = 15_000, 10.0
"""Samples of one process in a period: more than the preload module's budgets allow."""
COUNTS_MAX = 10_000_000
"""Maximum increase of a counter in one message: the sums of all apps must fit into 64 bits."""
BYTES_MAX = 1 << 38
"""The same for bytes."""


class ProcessRequestStats:
    """Feeds a worker process's request reports into the app's metrics and access log.

    :ivar tally: all requests that it has answered.
    """

    def __init__(self, backend: Backend, traffic: AppRequestStats) -> None:
        self._backend = backend
        self._traffic = traffic
        self._last = join.ProcessStats()
        self._second = 0.0
        self._lines = 0
        self._samples_until = 0.0
        self._samples_left = 0
        self.tally = RequestCounts()

    def resume(self, stats: join.ProcessStats) -> None:
        """Start with the counts that an earlier ood had recorded."""
        self._last = stats
        self._traffic.tally(HANDOFF).in_flight += stats.handed.in_flight

    def count(self, stats: join.ProcessStats, now: float) -> None:
        """Add the increase since the previous report."""
        last, self._last = self._last, stats
        handed = self._traffic.tally(HANDOFF)
        _add(handed, stats.handed, last.handed, now)
        _add(self.tally, stats.handed, last.handed, now)
        _add(self.tally, stats.piped, last.piped, now)
        self._count_usage(stats.handed, last.handed)
        handed.in_flight += stats.handed.in_flight - last.handed.in_flight
        for path, status, times in stats.failed:
            target = path.encode("latin-1", "replace")
            self._traffic.count_notable(target, status, min(times, COUNTS_MAX))

    def _count_usage(self, new: join.RouteStats, old: join.RouteStats) -> None:
        requests = _increases((*new.status, new.streams), (*old.status, old.streams))
        self._traffic.requests += sum(requests)
        self._traffic.sent += min(max(new.bytes - old.bytes, 0), BYTES_MAX)

    def count_samples(self, batch: join.SampleBatch, now: float) -> None:
        """Count requests by route, up to a limit."""
        if now >= self._samples_until:
            self._samples_until, self._samples_left = now + SAMPLES_SECONDS, SAMPLES_MAX
        samples = batch.samples[: self._samples_left]
        self._samples_left -= len(samples)
        for sample in samples:
            sample.backend = self._backend.number
            if sample.browser is not None:  # only the proxy can know these
                sample.browser.lacks_server, sample.browser.app = False, ""
        self._traffic.count_samples(samples)

    def end(self) -> None:
        """Remove the requests that were in flight when the process ended."""
        self._traffic.tally(HANDOFF).in_flight -= self._last.handed.in_flight
        self._last = join.ProcessStats()

    def write(self, access: join.AccessLogBatch, now: float) -> None:
        """Log requests, up to a limit."""
        if now - self._second >= 1:
            self._second, self._lines = now, 0
        traffic, room = self._traffic, LINES_PER_SECOND_MAX - self._lines
        written = access.lines[: max(room, 0)]
        self._lines += len(written)
        for line in written:
            traffic.write(self._record(line))
        lost = access.lost + len(access.lines) - len(written)
        if lost:
            traffic.count_lost_lines(lost)

    def _record(self, line: join.AccessLogEntry) -> RequestRecord:
        return RequestRecord(
            time=line.time / 1000,
            client=line.client,
            method=line.method,
            target=line.target,
            version=line.version,
            status=line.status,
            size=line.size,
            seconds=line.ms / 1000,
            referer=line.referer,
            agent=line.agent,
            host=line.host,
            app=self._backend.app,
            via=HANDOFF,
            worker=self._backend.instance,
            request_id=line.request_id,
        )


def _add(tally: RequestCounts, new: join.RouteStats, old: join.RouteStats, now: float) -> None:
    """Add the difference between ``new`` and ``old`` to ``tally``; the values may be invalid."""
    buckets = _increases(new.buckets, old.buckets)
    classes = _increases(new.status, old.status)
    seconds, size = max(new.ms - old.ms, 0) / 1000, max(new.bytes - old.bytes, 0)
    if size or any(classes):
        tally.add(now, (0, *classes), buckets, seconds=seconds, size=size)


def _increases(new: Sequence[int], old: Sequence[int]) -> list[int]:
    pairs = zip(new, old, strict=True)
    return [min(max(count - before, 0), COUNTS_MAX) for count, before in pairs]
