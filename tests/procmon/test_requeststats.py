"""Request statistics that processes report, trusted only as far as they are plausible."""

from __future__ import annotations

import tempfile
from pathlib import Path
from shutil import rmtree

import msgspec
from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.interfaces import Backend
from ood.model.status import LogLine
from ood.net.handoffmessages import InvalidMessageError
from ood.procmon.core import join
from ood.procmon.endpoints import requeststats
from ood.procmon.endpoints.requeststats import SAMPLES_MAX, ProcessRequestStats
from ood.traffic.access import AccessLogs
from ood.traffic.routes.samples import RequestSample
from ood.traffic.traffic import HANDOFF, AppRequestStats, recent_stats

LINE = [1e12, "1.2.3.4", "GET", "/a\nb", "1.1", 200, 5, 1.5, "r", "u", "h", "7"]


def meter(ok: int, failed: int, **more: int) -> join.RouteStats:
    buckets = [ok, *[0] * 13, failed]
    return join.RouteStats(status=[0, ok, 0, 0, failed], buckets=buckets, **more)


class ToldTests(SynchronousTestCase):
    """One process of one app."""

    def setUp(self) -> None:
        self.traffic = AppRequestStats("a")
        self.stats = ProcessRequestStats(Backend(app="a", instance=3), self.traffic)

    def test_only_increases_are_added(self) -> None:
        """Only increases are added: handed-off requests to the app, all requests to the process."""
        self.stats.count(join.ProcessStats(handed=meter(2, 1), piped=meter(5, 0)), 1.0)
        self.stats.count(join.ProcessStats(handed=meter(4, 1, bytes=70), piped=meter(5, 0)), 2.0)
        handed = self.traffic.tally(HANDOFF)
        self.assertEqual((handed.classes, handed.size), ([0, 0, 4, 0, 0, 1], 70))
        self.assertEqual(self.stats.tally.classes, [0, 0, 9, 0, 0, 1])
        self.assertEqual(recent_stats([self.stats.tally], 2.0).errors_per_second, 0.1)

    def test_samples_are_limited_and_belong_to_the_release_of_their_process(self) -> None:
        counted: list[str] = []
        traffic = AppRequestStats(
            "a", lambda _, samples, releases: counted.extend(releases[s.backend] for s in samples)
        )
        backend = Backend(app="a", instance=0)
        traffic.add_backend(backend.number, "second")
        stats = ProcessRequestStats(backend, traffic)
        for _ in range(2):
            samples = [RequestSample("GET", "/", 200, 1, "", "")] * (SAMPLES_MAX - 1)
            stats.count_samples(join.SampleBatch(samples), 1.0)
        self.assertEqual((len(counted), {*counted}), (SAMPLES_MAX, {"second"}))

    def test_counter_that_decreases_subtracts_nothing(self) -> None:
        self.stats.count(join.ProcessStats(handed=meter(4, 1)), 1.0)
        self.stats.count(join.ProcessStats(handed=meter(0, 2)), 2.0)
        self.assertEqual(self.traffic.tally(HANDOFF).classes, [0, 0, 4, 0, 0, 2])

    def test_huge_counts_cannot_overflow_a_database_integer(self) -> None:
        """Repeated huge counts can't overflow a 64-bit database integer."""
        for number in range(2000):
            self.stats.count(join.ProcessStats(handed=meter((1 << 53) - 1, 0)), number)
            self.stats.count(join.ProcessStats(), number)
        self.assertLess(sum(self.traffic.tally(HANDOFF).buckets), 1 << 63)

    def test_in_flight_requests_stop_counting_when_the_process_ends(self) -> None:
        self.stats.count(join.ProcessStats(handed=meter(0, 0, in_flight=3)), 1.0)
        self.stats.count(join.ProcessStats(handed=meter(0, 0, in_flight=2)), 2.0)
        self.assertEqual(self.traffic.tally(HANDOFF).in_flight, 2)
        self.stats.end()
        self.stats.end()
        self.assertEqual(self.traffic.tally(HANDOFF).in_flight, 0)

    def access(self, *lines: object, lost: int = 0) -> join.AccessLogBatch:
        text = msgspec.json.encode({"lost": lost, "lines": lines})
        message = join.decode(join.ACCESS_PREFIX + text[1:])
        assert isinstance(message, join.AccessLogBatch)
        return message

    def log(self) -> list[LogLine]:
        """Enable the access log; return the list that collects its lines."""
        directory = Path(tempfile.mkdtemp(prefix="ood-told-"))
        self.addCleanup(rmtree, directory)
        logs = AccessLogs(directory, Clock(), execute)
        self.traffic.configure("common", logs.of("a"))
        seen: list[LogLine] = []
        logs.follow("a", seen.append)
        self.lost = lambda: logs.of("a").lost
        return seen

    def test_line_gets_the_worker_number_and_escaped_newlines(self) -> None:
        """A log line gets the worker's number from ood, and its newlines are escaped."""
        seen = self.log()
        self.stats.write(self.access(LINE, lost=2), 0.0)
        [line] = seen
        self.assertEqual(line.instance, 3)
        self.assertIn('"GET /a\\x0Ab HTTP/1.1" 200 5', line.text)
        self.assertEqual(self.lost(), 2)

    def test_lines_above_the_rate_limit_are_dropped_and_counted(self) -> None:
        """Lines above the rate limit are dropped and counted; logging resumes a second later."""
        self.patch(requeststats, "LINES_PER_SECOND_MAX", 5)
        seen = self.log()
        for now in (1.0, 1.2, 2.5):
            self.stats.write(self.access(*[LINE] * 4), now)
        self.assertEqual((len(seen), self.lost()), (9, 3))

    def test_malformed_access_lines_are_invalid(self) -> None:
        """Malformed access lines are invalid, but extra fields are allowed."""
        for index, value in ((5, 99), (5, 1000), (0, -1), (0, 1e18), (6, -1), (1, 7)):
            line = [*LINE]
            line[index] = value
            self.assertRaises(InvalidMessageError, self.access, line)
        self.assertRaises(InvalidMessageError, self.access, LINE[:11])
        self.access([*LINE, "what a newer guard may add"])
