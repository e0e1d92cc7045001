"""Edges' counts reach the service completely, even when edges exit."""

from __future__ import annotations

import tempfile
from functools import partial
from pathlib import Path

import msgspec
from hypothesis import given
from hypothesis import strategies as st
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.model.document import App, Document
from ood.proxy.ipc import messages as m
from ood.proxy.ipc.counts import REPORT_SECONDS, TrafficReporter, totals_of
from ood.proxy.reporting.counters import ProxyCounters, TlsCounters
from ood.proxysupervisor.counts import TrafficAggregator
from ood.traffic.access import AccessLogs
from ood.traffic.traffic import Traffic

EVENTS = st.lists(
    st.tuples(
        st.sampled_from(("shop", "blog")),
        st.sampled_from(("pipe", "tcp")),
        st.sampled_from((101, 200, 404, 503)),
        st.booleans(),
    ),
    max_size=30,
)


class Counting:
    """An edge's counters, connected to the service's side."""

    def __init__(self, number: int, clock: Clock, counts: TrafficAggregator) -> None:
        self.counters = ProxyCounters()
        totals = partial(totals_of, self.counters, TlsCounters())
        self.reporter = TrafficReporter(clock, self.tell, totals, lambda: None)
        self.traffic = self.reporter.traffic
        self._number = number
        self._counts = counts
        self.reporter.start()

    def tell(self, message: m.FromProxy) -> None:
        sent = m.FROM_PROXY.decode(msgspec.msgpack.encode(message))
        if isinstance(sent, m.Counted):
            self._counts.add_counts(self._number, sent)


class CountsTests(SynchronousTestCase):
    @given(EVENTS)
    def test_reports_from_two_edges_add_up(self, events: list[tuple[str, str, int, bool]]) -> None:
        """Periodic reports from two edges add up to the totals of all requests."""
        clock = Clock()
        access = AccessLogs(Path(tempfile.gettempdir()), clock, lambda *_: None)  # type: ignore[arg-type]
        traffic, expected = Traffic(clock), Traffic(clock)
        counts = TrafficAggregator(traffic, access)
        edges = [Counting(number, clock, counts) for number in (1, 2)]
        for turn, (app, way, status, pause) in enumerate(events):
            edge = edges[turn % 2]
            for one in (edge.traffic, expected):
                one.of(app).tally(way).count(clock.seconds(), status, 0.02, 10)
                one.of(app).worker(turn % 3).count(clock.seconds(), status, 0.02, 10)
            edge.counters.proxied += 1
            edge.traffic.of(app).in_flight += 1
            if pause:
                clock.advance(REPORT_SECONDS)
        clock.advance(REPORT_SECONDS)
        self.assertEqual(sum(one.in_flight for one in traffic.all_apps()), len(events))
        for number, edge in enumerate(edges, 1):
            edge.reporter.stop()
            counts.gone(number)
        self.assertEqual(counts.totals().proxied, len(events))
        for one in expected.all_apps():
            found = traffic.of(one.app)
            self.assertEqual(found.in_flight, 0)
            self.assertEqual(found.tallies.keys(), one.tallies.keys())
            for mine, theirs in ((found.tallies, one.tallies), (found.workers, one.workers)):
                for key, counted in theirs.items():
                    self.assertEqual(mine[key].classes, counted.classes)
                    self.assertEqual(mine[key].buckets, counted.buckets)
                    self.assertEqual(mine[key].size, counted.size)

    def test_an_app_that_is_made_again(self) -> None:
        """A new app starts from zero, even if a deleted app had the same name."""
        clock = Clock()
        access = AccessLogs(Path(tempfile.gettempdir()), clock, lambda *_: None)  # type: ignore[arg-type]
        traffic = Traffic(clock)
        edge = Counting(1, clock, TrafficAggregator(traffic, access))
        for requests in (5, 3):
            for side in (edge.traffic, traffic):
                side.converge(Document())
                side.converge(Document(apps={"shop": App(port=3000)}))
            for _ in range(requests):
                edge.traffic.of("shop").tally("pipe").count(clock.seconds(), 200, 0.02, 10)
            clock.advance(REPORT_SECONDS)
            self.assertEqual(traffic.of("shop").tallies["pipe"].classes[2], requests)
        edge.reporter.stop()

    def test_requests_in_flight_of_a_deleted_app(self) -> None:
        """A deleted app's requests aren't subtracted from a new app of the same name."""
        clock = Clock()
        access = AccessLogs(Path(tempfile.gettempdir()), clock, lambda *_: None)  # type: ignore[arg-type]
        traffic = Traffic(clock)
        counts = TrafficAggregator(traffic, access)
        for in_flight in (5, 1):
            traffic.converge(Document())
            traffic.converge(Document(apps={"shop": App(port=3000)}))
            counts.add_counts(
                1, m.Counted(m.ProxyTotals(), (m.AppCounts("shop", in_flight, {}, {}),))
            )
            self.assertEqual(traffic.of("shop").in_flight, in_flight)
