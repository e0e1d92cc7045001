"""Reports a proxy process's counts and access log lines to the service."""

from __future__ import annotations

import socket
from collections.abc import Callable

import msgspec
from twisted.internet.interfaces import IReactorTime

from ood.common.clock import PeriodicCall
from ood.proxy.ipc import messages as m
from ood.proxy.reporting.counters import ProxyCounters, TlsCounters
from ood.traffic.records import WRITERS, RequestRecord
from ood.traffic.traffic import AppRequestStats, RequestCounts, Traffic

REPORT_SECONDS = 0.1
"""Maximum delay of reports to the service: a message for each request would cost more than some
requests.
"""
HEARTBEAT_SECONDS = 1.0
"""Interval at which a proxy process without requests reports that it is alive."""
LINES_MAX = 20_000
"""Maximum buffered lines of one app's access log; any more in a tenth of a second are dropped."""

Send = Callable[[m.FromProxy], None]


class AccessLogBuffer:
    """Lines of an app's access log that haven't been sent to the service yet.

    :param due: the shared list of buffers to flush, which this one joins when it gets a line.
    :ivar lost: the number of lines dropped because the buffer was full.
    """

    def __init__(self, app: str, due: list[AccessLogBuffer]) -> None:
        self._app = app
        self._due = due
        self._lines: list[tuple[int, bytes]] = []
        self.lost = 0

    def write(self, record: RequestRecord, form: str) -> None:
        if len(self._lines) >= LINES_MAX:
            self.lost += 1
            return
        if not self._lines:
            self._due.append(self)
        instance = -1 if record.worker is None else record.worker
        self._lines.append((instance, WRITERS[form](record)))

    def take(self) -> m.AccessLines:
        lines = m.AccessLines(self._app, tuple(self._lines), self.lost)
        self._lines, self.lost = [], 0
        return lines


class TrafficReporter:
    """Reports a proxy process's request counts to the service, soon after they change.

    The service keeps the sums: a proxy process counts an app's requests from zero after each
    report.

    :param on_report: called with each report, so that other subsystems can send theirs.
    :ivar traffic: where the proxy process counts its requests.
    :ivar successor: during an upgrade, takes the reports of usage for the next service.
    """

    def __init__(
        self,
        clock: IReactorTime,
        send: Send,
        totals: Callable[[], m.ProxyTotals],
        on_report: Callable[[], None],
    ) -> None:
        self._send = send
        self._totals = totals
        self._on_report = on_report
        self._due: list[AccessLogBuffer] = []
        self._in_flight: dict[str, int] = {}
        self._last = m.ProxyTotals()
        self._last_at = 0.0
        self._timer = PeriodicCall(clock, REPORT_SECONDS, self.report)
        self.successor: socket.socket | None = None
        self.traffic = Traffic(clock, lambda app: AccessLogBuffer(app, self._due))

    def start(self) -> None:
        self._timer.call_now()

    def stop(self) -> None:
        """Report remaining counts, and stop."""
        self._timer.stop()
        self.report()

    def report(self) -> None:
        for log in self._due:
            self._send(log.take())
        self._due.clear()
        self._on_report()
        apps, totals, now = self._take(), self._totals(), self.traffic.now()
        if apps or totals != self._last or now - self._last_at >= HEARTBEAT_SECONDS:
            self._last, self._last_at = totals, now
            self._send(m.Counted(totals, apps))

    def _take(self) -> tuple[m.AppCounts, ...]:
        found = []
        for name in [*self.traffic.touched]:
            entry = self.traffic.of(name)
            if entry.tallies or entry.samples or entry.in_flight != self._in_flight.get(name, 0):
                by_via = {via: _counts(counts) for via, counts in entry.tallies.items()}
                workers = {number: _counts(counts) for number, counts in entry.workers.items()}
                failing = entry.notable.take() if entry.notable.counts else ()
                samples = tuple(entry.samples)
                found.append(m.AppCounts(name, entry.in_flight, by_via, workers, failing, samples))
                entry.tallies, entry.workers, entry.samples = {}, {}, []
            self._in_flight[name] = entry.in_flight
            if self._report_usage(entry) and not entry.in_flight:
                del self._in_flight[name]
                self.traffic.touched.remove(name)
        return tuple(found)

    def _report_usage(self, entry: AppRequestStats) -> bool:
        """Return False if the usage has to wait for the next report."""
        if entry.app and (entry.requests or entry.sent):
            used = m.Used(entry.app, entry.requests, entry.sent)
            if self.successor is None:
                self._send(used)
            else:
                try:
                    self.successor.send(msgspec.msgpack.encode(used), socket.MSG_DONTWAIT)
                except OSError:
                    return False
        entry.take_usage()
        return True


def _counts(counts: RequestCounts) -> m.ResponseCounts:
    return m.ResponseCounts(
        tuple(counts.classes), tuple(counts.buckets), counts.seconds, counts.size
    )


def totals_of(http: ProxyCounters, tls: TlsCounters) -> m.ProxyTotals:
    """Combine a proxy process's HTTP and TLS counters into a report for the service."""
    return m.ProxyTotals(
        connections=http.connections,
        handed_off=http.handed_off,
        proxied=http.proxied,
        tunnels=http.tunnels,
        in_flight=http.in_flight,
        statuses=dict(http.statuses),
        handshakes=dict(tls.handshakes),
        refused=dict(tls.refused),
        ktls=tls.ktls,
        passed_through=tls.passed_through,
    )
