"""Sums up the proxy processes' counts."""

from __future__ import annotations

from collections import Counter
from functools import reduce
from typing import Any

import msgspec

from ood.proxy.ipc import messages as m
from ood.traffic.access import AccessLogs
from ood.traffic.traffic import AppRequestStats, RequestCounts, Traffic


class TrafficAggregator:
    """Aggregates the proxy processes' request counts.

    :ivar traffic: where all requests are counted.
    :param access: where requests are logged.
    """

    def __init__(self, traffic: Traffic, access: AccessLogs) -> None:
        self.traffic = traffic
        self._access = access
        self._ended = m.ProxyTotals()
        self._totals: dict[int, m.ProxyTotals] = {}
        self._in_flight: dict[
            tuple[int, AppRequestStats], int
        ] = {}  # not by name: it may be reused

    def add_counts(self, proxy_number: int, counted: m.Counted) -> None:
        """Add the difference since a proxy process's last report."""
        self._totals[proxy_number] = counted.totals
        for app in counted.apps:
            entry = self.traffic.of(app.app)
            entry.in_flight += app.in_flight - self._in_flight.pop((proxy_number, entry), 0)
            if app.in_flight:
                self._in_flight[proxy_number, entry] = app.in_flight
            for way, counts in app.by_via.items():
                self._add(entry.tally(way), counts)
            for instance, counts in app.workers.items():
                self._add(entry.worker(instance), counts)
            for path, status, times in app.failing:
                entry.count_notable(path.encode(), status, times)
            entry.count_samples(app.samples)

    def _add(self, tally: RequestCounts, counts: m.ResponseCounts) -> None:
        tally.add(
            self.traffic.now(),
            counts.classes,
            counts.buckets,
            seconds=counts.seconds,
            size=counts.size,
        )

    def add_usage(self, used: m.Used) -> None:
        if entry := self.traffic.find(used.app):
            entry.requests += used.requests
            entry.sent += used.sent

    def add_queue(self, proxy_number: int, use: m.QueueUse) -> None:
        self.traffic.of(use.app).queue.add(self.traffic.now(), proxy_number, use.counts)

    def add_lines(self, message: m.AccessLines) -> None:
        log = self._access.of(message.app)
        log.lost += message.lost
        for instance, line in message.lines:
            log.add(line, instance)

    def gone(self, proxy_number: int) -> None:
        """Remove a proxy process that has exited, with its open requests."""
        for number, entry in [key for key in self._in_flight if key[0] == proxy_number]:
            entry.in_flight -= self._in_flight.pop((number, entry))
        for entry in self.traffic.all_apps():
            entry.queue.gone(proxy_number)
        last = self._totals.pop(proxy_number, None)
        if last is not None:
            self._ended = _sum(self._ended, msgspec.structs.replace(last, in_flight=0))

    def totals(self) -> m.ProxyTotals:
        """Return the counts since the start of the service."""
        return reduce(_sum, self._totals.values(), self._ended)


def _sum(one: m.ProxyTotals, other: m.ProxyTotals) -> m.ProxyTotals:
    pairs = zip(msgspec.structs.astuple(one), msgspec.structs.astuple(other), strict=True)
    sums: list[Any] = [a + b if isinstance(a, int) else Counter(a) + Counter(b) for a, b in pairs]
    return m.ProxyTotals(*sums)
