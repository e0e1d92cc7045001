"""Evidence about a dead worker: its report file, the kernel's OOM count, the crash history."""

from __future__ import annotations

import os
import tempfile
from datetime import datetime, timezone
from pathlib import Path
from shutil import rmtree

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.detect.facts import Facts
from ood.model.document import App
from ood.procmon.core.causes import CrashCause, ExitFacts, explain_exit
from ood.procmon.core.crashreport import EMPTY_REPORT
from ood.procmon.core.ending import Ending
from ood.procmon.core.join import ProcessStats
from ood.procmon.crashes.evidence import CrashEvidence, take_crash_report
from ood.procmon.crashes.history import DEATHS_KEPT, CrashHistory, explain_death
from ood.procmon.crashes.record import WorkerDeath
from ood.procmon.crashes.tail import TAIL_LINES, OutputTail
from ood.system import machine
from ood.system.command import NodeRuntime
from ood.system.machine import KernelOomCounter

LEFT = b'{"requests":[["GET","/left",1]]}'


class CrashEvidenceTestCase(SynchronousTestCase):
    """Provides an app's socket directory."""

    def setUp(self) -> None:
        self.directory = Path(tempfile.mkdtemp(prefix="ood-witness-"))
        self.addCleanup(rmtree, self.directory)

    def leave(self, pid: int, content: bytes = LEFT) -> Path:
        path = self.directory / f"last-{pid}"
        path.write_bytes(content)
        return path


class TakeTests(CrashEvidenceTestCase):
    """Reading a process's report file."""

    def test_report_is_deleted_once_it_has_been_read(self) -> None:
        path = self.leave(7)
        self.assertEqual(
            [one.path for one in take_crash_report(self.directory, 7).requests], ["/left"]
        )
        self.assertFalse(path.exists())
        self.assertEqual(take_crash_report(self.directory, 7), EMPTY_REPORT)

    def test_link_in_place_of_the_report_is_not_read(self) -> None:
        """A symlink or hard link in place of the report is not read."""
        secret = self.leave(1)
        (self.directory / "last-2").symlink_to(secret)
        os.link(secret, self.directory / "last-3")
        self.assertEqual(take_crash_report(self.directory, 2), EMPTY_REPORT)
        self.assertEqual(take_crash_report(self.directory, 3), EMPTY_REPORT)

    def test_fifo_or_directory_is_ignored_without_blocking(self) -> None:
        """A FIFO or directory in place of the report is ignored without blocking."""
        os.mkfifo(self.directory / "last-4")
        (self.directory / "last-5").mkdir()
        self.assertEqual(take_crash_report(self.directory, 4), EMPTY_REPORT)
        self.assertEqual(take_crash_report(self.directory, 5), EMPTY_REPORT)


class Member:
    """A fake process that has joined."""

    def __init__(self, pid: int, **stats: object) -> None:
        self.pid = pid
        self.stats = ProcessStats(**stats)  # type: ignore[arg-type]

    def silent_seconds(self) -> float:
        return 2.0


class EvidenceTests(CrashEvidenceTestCase):
    """The evidence collected when a worker dies."""

    def setUp(self) -> None:
        super().setUp()
        self.clock = Clock()
        self.tail = OutputTail()
        self.evidence = CrashEvidence(
            self.clock, KernelOomCounter(), self.directory, self.tail, NodeRuntime()
        )
        self.app = App(cwd="/srv", port=3000, release="r1")

    def test_report_counts_only_if_its_worker_dies_soon_afterwards(self) -> None:
        self.leave(7)
        self.evidence.gone(Member(7))
        self.assertEqual(len(self.evidence.collect(self.app, [], {}, Facts()).requests), 1)
        self.clock.advance(6)
        self.assertEqual(self.evidence.collect(self.app, [], {}, Facts()).requests, ())

    def test_slow_requests_from_the_last_stats_replace_a_missing_report(self) -> None:
        """Without a report, the slow requests from the last stats are used, with updated ages."""
        endpoint = Member(7, slow=(("GET", "/slow?x", 1500),))
        (request,) = self.evidence.collect(self.app, [endpoint], {}, Facts()).requests
        self.assertEqual((request.path, request.age_ms), ("/slow", 3500))

    def test_evidence_includes_memory_release_and_last_log_lines(self) -> None:
        """The evidence includes memory use and growth, the release and the last log lines."""
        for second in range(0, 60, 5):
            self.clock.advance(5)
            self.evidence.sample_memory(1000 * second)
        self.tail.add("out", [str(number) for number in range(1000)])
        self.tail.add("err", ["Error: x" + "y" * 9999])
        found = self.evidence.collect(self.app, [Member(7, rss=50_000)], {}, Facts())
        self.assertEqual((found.release, found.memory_bytes), ("r1", 55_000))
        self.assertAlmostEqual(found.memory_growth or 0, 60_000)
        self.assertEqual(len(found.log), TAIL_LINES)
        self.assertEqual(found.log[-2], "999")
        self.assertEqual(len(found.err), 1)
        self.assertLess(len(found.err[0]), 1000)


class TailTests(SynchronousTestCase):
    """The output tail after an exception to which a driver attached a huge object."""

    REASON = "MongoServerSelectionError: connect ECONNREFUSED 127.0.0.1:27017"

    def test_message_of_a_long_exception_is_kept_and_shown_first(self) -> None:
        tail = OutputTail()
        dump = [f"      servers: {number}," for number in range(200)]
        tail.add("err", ["/srv/driver.js:3", self.REASON, "    at a (/srv/a.js:1:2) {", *dump])
        tail.add("err", [*dump, "}", "", "Node.js v20.20.2"])
        self.assertEqual(tail.err[0], self.REASON)
        self.assertEqual((tail.last()[0], tail.last()[-1]), (self.REASON, "Node.js v20.20.2"))
        facts = ExitFacts("shop", "/srv", code=1, err=tail.err)
        self.assertEqual(explain_exit(facts).kind, "refused")

    def test_logged_exception_is_not_blamed_for_a_much_later_exit(self) -> None:
        tail = OutputTail()
        tail.add("err", [self.REASON, "    at a (/srv/a.js:1:2)"])
        tail.add("err", ["going on"])
        tail.add("err", [f"  {number}" for number in range(100)])
        self.assertNotIn(self.REASON, (*tail.err, *tail.last()))


class OomTests(CrashEvidenceTestCase):
    """The kernel's count of OOM kills."""

    def write(self, name: str, text: str) -> Path:
        path = self.directory / name
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        return path

    def use(self, vmstat: Path, own: Path) -> None:
        self.patch(machine, "VMSTAT", vmstat)
        self.patch(machine, "OWN_CGROUP", own)
        self.patch(machine, "CGROUPS", self.directory)

    def test_count_of_the_own_control_group_is_preferred(self) -> None:
        """The count of ood's own control group is used where there is one."""
        own = self.write("own", "0::/system/ood\n")
        vmstat = self.write("vmstat", "oom_kill 5\n")
        (self.directory / "system").mkdir()
        self.write("system/ood/memory.events", "oom 3\noom_kill 1\n")
        self.use(vmstat, own)
        kills = KernelOomCounter()
        vmstat.write_text("oom_kill 9\n")
        self.assertFalse(kills.has_risen())
        self.write("system/ood/memory.events", "oom 3\noom_kill 2\n")
        self.assertTrue(kills.has_risen())
        kills.poll()
        self.assertTrue(kills.has_risen())  # the death may not have been noticed yet
        kills.poll()
        self.assertFalse(kills.has_risen())

    def test_machine_wide_count_is_used_without_cgroup_v2(self) -> None:
        own = self.write("own", "3:memory:/x\n")
        vmstat = self.write("vmstat", "pgfault 1\noom_kill 5\npgpgin 3\n")
        self.use(vmstat, own)
        kills = KernelOomCounter()
        vmstat.write_text("oom_kill 6\n")
        self.assertTrue(kills.has_risen())
        vmstat.unlink()
        self.assertFalse(KernelOomCounter().has_risen())


class CrashHistoryTests(CrashEvidenceTestCase):
    """The crash history on disk."""

    def kept(self) -> CrashHistory:
        return CrashHistory(self.directory / "deaths" / "shop.json")

    def death(self, number: int = 0) -> WorkerDeath:
        now = datetime(2026, 1, 2, 3, 4, number, tzinfo=timezone.utc)
        return WorkerDeath(now, number, 1, "exited with status 1", 2.5, code=1)

    def test_cause_does_not_depend_on_words_in_the_reason(self) -> None:
        reason = "is not healthy: GET /start got no connection for 3 s"
        death = WorkerDeath(datetime.now(timezone.utc), 0, 1, reason, 3, ending=Ending.TERMINATED)
        self.assertEqual(explain_death("shop", death).kind, "ood")

    def test_most_recent_deaths_survive_a_restart(self) -> None:
        """The most recent deaths survive a restart and are listed newest first."""
        deaths = self.kept()
        for number in range(DEATHS_KEPT + 5):
            deaths.append(self.death(number), CrashCause("exit"))
        listed = self.kept().listed().deaths
        self.assertEqual([one.instance for one in listed], list(range(24, 4, -1)))
        self.assertEqual((listed[0].uptime_ms, listed[0].time), (2500, "2026-01-02T03:04:24.000Z"))
        self.assertEqual([one.name for one in self.directory.rglob("*.json")], ["shop.json"])

    def test_damaged_file_reads_as_empty_and_is_replaced(self) -> None:
        """A damaged file reads as empty and is replaced at the next death."""
        self.kept().append(self.death(), CrashCause("exit"))
        path = self.directory / "deaths" / "shop.json"
        for damage in (b"", b"[{}]", b"\xff", b"[" * 5000):
            path.write_bytes(damage)
            deaths = self.kept()
            self.assertEqual(deaths.listed().deaths, ())
            deaths.append(self.death(3), CrashCause("exit"))
            self.assertEqual(len(self.kept().listed().deaths), 1)

    def test_deaths_are_kept_in_memory_if_the_file_cannot_be_written(self) -> None:
        (self.directory / "deaths").write_text("in the way")
        deaths = self.kept()
        deaths.append(self.death(), CrashCause("exit"))
        self.assertEqual(len(deaths.listed().deaths), 1)
