"""Collects data about a worker for an explanation of its death."""

from __future__ import annotations

import os
import stat
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from itertools import pairwise
from pathlib import Path

from twisted.internet.interfaces import IReactorTime

from ood.detect.facts import Facts
from ood.model.death import RequestInFlight
from ood.model.document import App
from ood.procmon.core.crashreport import (
    EMPTY_REPORT,
    FILE_BYTES_MAX,
    CrashReport,
    parse_crash_report,
    requests_in_flight,
)
from ood.procmon.crashes.app_facts import collect_app_facts
from ood.procmon.crashes.record import CrashFacts
from ood.procmon.crashes.stacks import StackInspector
from ood.procmon.crashes.tail import OutputTail
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.system.command import NodeRuntime
from ood.system.machine import KernelOomCounter

FRESH_SECONDS = 5.0
"""Maximum time between a process's death and its worker's for the first to count as the cause."""
SAMPLES_MAX = 120
"""Memory samples to keep: ten minutes, at one every five seconds."""
SPAN_SECONDS_MIN = 5.0
"""Shortest period over which to measure memory growth, because startup also uses memory."""
RISES = 3
"""Consecutive rises that count as a leak: an app's memory levels off after its first requests."""
RISE_MIN = 1.02
"""Smallest ratio of two samples that counts as a rise."""


def take_crash_report(directory: Path, pid: int) -> CrashReport:
    """Return and remove the crash report of process ``pid``."""
    content = take_worker_file(directory / f"last-{pid}")
    return parse_crash_report(content) if content else EMPTY_REPORT


def take_worker_file(path: Path) -> bytes:
    """Return and remove a file that a worker has left; empty if there is none."""
    content = read_worker_file(path, FILE_BYTES_MAX)
    with suppress(OSError):
        path.unlink()
    return content


def read_worker_file(path: Path, bytes_max: int, offset: int = 0) -> bytes:
    """Return part of a file that a worker writes; empty if there is none.

    The directory belongs to the app's user: only a regular file of the same user is read.
    """
    flags = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_CLOEXEC
    try:
        owner = path.parent.stat().st_uid
        descriptor = os.open(path, flags)
        try:
            status = os.fstat(descriptor)
            is_regular = stat.S_ISREG(status.st_mode) and status.st_nlink == 1
            if not is_regular or status.st_uid != owner or status.st_size <= offset:
                return b""
            return os.pread(descriptor, min(bytes_max, status.st_size - offset), offset)
        finally:
            os.close(descriptor)
    except OSError:
        return b""


def reported_memory(joined: Iterable[JoinedEndpoint]) -> float:
    """Return the total RSS that a worker's processes have reported, counting each process once."""
    return sum({endpoint.pid: endpoint.stats.rss for endpoint in joined}.values())


class CrashEvidence:
    """Collects a worker's memory samples, crash reports and stack, to explain its death later.

    :ivar hung: whether its event loop is blocked.
    :ivar stack: its stack when it hung, once that is known.
    :ivar requests: its requests when it hung.
    :ivar growth: recent samples of its memory use.
    :param directory: holds its processes' crash reports.
    :param tail: its last lines.
    :param runtime: knows its version of Node.
    """

    def __init__(
        self,
        clock: IReactorTime,
        oom: KernelOomCounter,
        directory: Path,
        tail: OutputTail,
        runtime: NodeRuntime,
    ) -> None:
        self._clock = clock
        self._oom = oom
        self._directory = directory
        self._tail = tail
        self._runtime = runtime
        self.growth = MemoryGrowth()
        self._report = EMPTY_REPORT
        self._report_at = 0.0
        self._pids: set[int] = set()
        self.hung = False
        self.stack: tuple[str, ...] = ()
        self.requests: tuple[RequestInFlight, ...] = ()

    def sample_memory(self, size: float) -> None:
        """Record the worker's current memory use."""
        self.growth.add(self._clock.seconds(), size)

    def gone(self, joined: JoinedEndpoint) -> None:
        """Keep the report of a dead process, or its last messages."""
        if joined.stats.rss > self.growth.last:  # else it was one of several processes
            self.sample_memory(joined.stats.rss)
        self._pids.add(joined.pid)
        report = take_crash_report(self._directory, joined.pid)
        self._keep_report(CrashReport(report.requests or _slow(joined), report.thrown))

    def _keep_report(self, report: CrashReport) -> None:
        if report != EMPTY_REPORT:
            self._report, self._report_at = report, self._clock.seconds()

    def last_lines(self) -> tuple[str, ...]:
        return self._tail.last()

    async def capture_stack(self, joined: Sequence[JoinedEndpoint], stacks: StackInspector) -> None:
        """Determine the stack of the process that has been silent for longest."""
        if not joined:
            return
        stuck = max(joined, key=lambda process: process.silent_seconds())
        capture = await stacks.capture(stuck.pid, lambda: self._tail.err)
        self.stack, self.requests = capture.stack, capture.requests

    def collect(
        self,
        app: App,
        joined: Iterable[JoinedEndpoint],
        logins: Mapping[str, str],
        facts: Facts,
        *,
        running: bool = False,
    ) -> CrashFacts:
        """Return all data after the worker's death.

        :param joined: processes whose death hasn't been noticed yet.
        :param logins: the values of its databases' placeholders.
        :param running: whether the worker is still alive, and ood ends it.
        """
        for endpoint in joined:
            self.gone(endpoint)
        for pid in self._pids:  # one that left may still have been running
            self._keep_report(take_crash_report(self._directory, pid))
        recent = self._clock.seconds() - self._report_at <= FRESH_SECONDS
        report = self._report if recent else EMPTY_REPORT
        return CrashFacts(
            release=app.release or "",
            cwd=app.cwd,
            settings=app,
            memory_bytes=self.growth.last,
            memory_growth=self.growth.per_minute(),
            requests=self.requests or report.requests,
            thrown=report.thrown,
            oom_killed=self._oom.has_risen(),
            hung=self.hung,
            stack=self.stack,
            err=tuple(self._tail.err),
            log=self._tail.last(),
            app_facts=collect_app_facts(
                app,
                (
                    *self._tail.err,
                    *self._tail.last(),
                    report.thrown.message if report.thrown else "",
                ),
                facts,
                node=self._runtime.version(app),
                running=running,
                logins=logins,
            ),
        )


def _slow(joined: JoinedEndpoint) -> tuple[RequestInFlight, ...]:
    """Return the slow requests in the process's last message."""
    since = joined.silent_seconds() * 1000
    return requests_in_flight(
        (method, path, age + since) for method, path, age in joined.stats.slow
    )


class MemoryGrowth:
    """Tracks a worker's memory use over the last minutes, to detect leaks."""

    def __init__(self) -> None:
        self._samples: deque[tuple[float, float]] = deque(maxlen=SAMPLES_MAX)

    @property
    def last(self) -> int:
        """The newest sample, in bytes; 0 if there is none."""
        return int(self._samples[-1][1]) if self._samples else 0

    def add(self, at: float, size: float) -> None:
        """Record ``size`` bytes at ``at`` seconds."""
        self._samples.append((at, size))

    @property
    def is_growing(self) -> bool:
        """Whether memory still grows: each of the last samples is clearly above the one before."""
        last = [size for _, size in self._samples][-RISES - 1 :]
        return len(last) > RISES and all(
            after >= before * RISE_MIN for before, after in pairwise(last)
        )

    def per_minute(self) -> float | None:
        """Return the growth in bytes per minute, by least squares."""
        samples = self._samples
        if len(samples) < 3 or samples[-1][0] - samples[0][0] < SPAN_SECONDS_MIN:
            return None
        middle_at = sum(at for at, _ in samples) / len(samples)
        middle = sum(size for _, size in samples) / len(samples)
        above = sum((at - middle_at) * (size - middle) for at, size in samples)
        return above / sum((at - middle_at) ** 2 for at, _ in samples) * 60
