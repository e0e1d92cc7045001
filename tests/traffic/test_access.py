"""Access logs on disk: flushed within a second, and never blocking requests."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path
from shutil import rmtree

from twisted.internet.defer import execute
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.control.metrics import traffic_metrics
from ood.model.document import App, Document, Settings
from ood.model.status import LogLine
from ood.traffic import access
from ood.traffic.access import AccessLogs
from ood.traffic.records import RequestRecord
from ood.traffic.traffic import Traffic


def record(target: str = "/") -> RequestRecord:
    return RequestRecord(
        time=1.0, client="c", method="GET", target=target, version="1.1", status=200, size=1,
        seconds=0.1, referer="", agent="", host="h", app="a", via="tcp",
    )  # fmt: skip


class AccessLogTests(SynchronousTestCase):
    """Access logs in a temporary directory, on a fake clock."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-access-"))
        self.addCleanup(rmtree, self.directory)
        self.clock = Clock()
        self.logs = AccessLogs(self.directory, self.clock, execute)
        self.path = self.directory / "a" / "access" / "current.log"

    def test_lines_are_flushed_in_order_after_a_second(self) -> None:
        """Lines are flushed in order after a second, and no timer is left."""
        log = self.logs.of("a")
        for number in range(3):
            log.write(record(f"/{number}"), "common")
        self.assertFalse(self.path.exists())
        self.clock.advance(access.FLUSH_SECONDS)
        self.assertEqual(
            [line.split()[6] for line in self.path.read_text().splitlines()], ["/0", "/1", "/2"]
        )
        self.assertEqual(self.clock.getDelayedCalls(), [])
        self.assertEqual(self.path.stat().st_mode & 0o027, 0)

    def test_closing_flushes_the_buffered_lines(self) -> None:
        self.logs.of("a").write(record(), "json")
        self.successResultOf(self.logs.close())
        self.assertEqual(self.path.read_bytes().count(b"\n"), 1)
        self.assertEqual(self.clock.getDelayedCalls(), [])

    def test_buffered_lines_do_not_recreate_the_log_of_a_purged_app(self) -> None:
        self.logs.of("a").write(record(), "common")
        self.successResultOf(self.logs.purge("a"))
        self.clock.advance(access.FLUSH_SECONDS)
        self.assertFalse(self.path.exists())

    def test_lines_that_overflow_the_buffer_are_counted_as_lost(self) -> None:
        """Lines that overflow the buffer are counted as lost, and logging resumes after a flush."""
        log = self.logs.of("a")
        self.patch(access, "BUFFER_BYTES_MAX", 300)
        for _ in range(10):
            log.write(record(), "common")
        lost = log.lost
        self.assertTrue(0 < lost < 10)
        self.clock.advance(access.FLUSH_SECONDS)
        log.write(record(), "common")
        self.assertEqual(log.lost, lost)

    def test_lines_for_an_unwritable_file_are_counted_as_lost(self) -> None:
        """Lines for an unwritable file count as lost, and logging resumes once it is fixed."""
        (self.directory / "a").write_text("in the way")
        log = self.logs.of("a")
        for _ in range(2):
            log.write(record(), "common")
            self.clock.advance(access.FLUSH_SECONDS)
        self.assertEqual(log.lost, 2)
        self.assertEqual(len(self.flushLoggedErrors()), 0)
        os.unlink(self.directory / "a")
        log.write(record(), "common")
        self.clock.advance(access.FLUSH_SECONDS)
        self.assertEqual(self.path.read_bytes().count(b"\n"), 1)

    def test_tail_returns_last_lines_and_follow_delivers_new_ones(self) -> None:
        """``tail`` returns the last lines, and ``follow`` delivers new ones until it is stopped."""
        log = self.logs.of("a")
        seen: list[LogLine] = []
        end = self.logs.follow("a", seen.append)
        for number in range(5):
            log.write(record(f"/{number}"), "combined")
        end()
        log.write(record("/late"), "combined")
        self.clock.advance(access.FLUSH_SECONDS)
        self.assertEqual([line.text.split()[6] for line in seen], [f"/{n}" for n in range(5)])
        tail = self.successResultOf(self.logs.tail("a", 2))
        self.assertEqual([line.text.split()[6] for line in tail], ["/4", "/late"])
        self.assertEqual((tail[0].time, tail[0].stream), ("1970-01-01T00:00:01.000Z", "access"))

    def test_app_format_overrides_the_global_setting(self) -> None:
        """An app's format overrides the global setting, and removed apps are forgotten."""
        traffic = Traffic(self.clock, self.logs.of)
        apps = {
            "a": App(cwd="/", port=1), "b": App(cwd="/", port=2, access_log="off"),
            "c": App(cwd="/", port=3, access_log="json"),
        }  # fmt: skip
        traffic.converge(Document(settings=Settings(access_log="common"), apps=apps))
        self.assertEqual([traffic.of(app).form for app in "abc"], ["common", "off", "json"])
        old = traffic.of("a")
        traffic.converge(Document())
        self.assertIsNot(traffic.of("a"), old)
        self.assertEqual(traffic.of("a").form, "off")

    def test_metric_of_lost_lines(self) -> None:
        """Lost lines are exported as a Prometheus metric."""
        traffic = Traffic(self.clock, self.logs.of)
        traffic.converge(Document(apps={"a": App(cwd="/", port=1, access_log="json")}))
        traffic.of("a").count_lost_lines(2)
        lost = [one for one in traffic_metrics(traffic) if one.name == "ood_access_log_lost"]
        self.assertEqual([(one.value, one.labels) for one in lost], [(2, {"app": "a"})])
