"""Which processes the memory guard kills, and when."""

from __future__ import annotations

import signal
import subprocess
import sys
from pathlib import Path

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.cgroups import WorkerCgroup
from ood.system.oomkiller import CHECK_SECONDS_MAX, CHECK_SECONDS_MIN, MemoryConsumer, OomKiller
from ood.system.processtree import ProcessTree

MIB = 1 << 20
TOTAL, RESERVE = 160 * MIB, 10 * MIB
HOLD = "import sys; kept = b'x' * (int(sys.argv[1]) << 20); print(flush=True); input()"


class KillerTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock, self.available = Clock(), RESERVE - 1
        self.killer = OomKiller(self.clock, lambda: self.available, lambda: TOTAL)
        self.killer.start()
        self.children: dict[MemoryConsumer, subprocess.Popen[bytes]] = {}

    def start(self, app: str, megabytes: int, *, is_build: bool = False) -> MemoryConsumer:
        argv = [sys.executable, "-Sc", HOLD, str(megabytes)]
        child = subprocess.Popen(argv, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        self.addCleanup(child.communicate)
        self.addCleanup(child.kill)
        assert child.stdout is not None
        child.stdout.readline()
        consumer = MemoryConsumer(app, ProcessTree(self.clock, child.pid), is_build=is_build)
        self.killer.consumers.add(consumer)
        self.children[consumer] = child
        return consumer

    def killed(self, seconds: float = CHECK_SECONDS_MAX) -> list[MemoryConsumer]:
        self.clock.advance(seconds)
        return [consumer for consumer in self.children if consumer.killed]

    def test_app_may_take_everything_but_the_reserve(self) -> None:
        worker, self.available = self.start("shop", 20), RESERVE
        self.assertEqual(self.killed(), [])
        self.available -= 1
        self.assertEqual(self.killed(CHECK_SECONDS_MIN), [worker])
        self.assertEqual(self.children[worker].wait(), -signal.SIGKILL)

    def test_largest_app_loses_its_largest_worker(self) -> None:
        self.start("blog", 25)
        self.start("shop", 15)
        largest = self.start("shop", 20)
        self.assertEqual(self.killed(), [largest])

    def test_build_goes_first_and_the_app_only_once_that_has_not_helped(self) -> None:
        build, worker = self.start("blog", 12, is_build=True), self.start("shop", 30)
        self.assertEqual(self.killed(), [build])
        self.assertEqual(self.killed(), [build])
        self.children[build].wait()
        self.assertEqual(self.killed(), [build, worker])

    def test_small_apps_and_builds_are_spared(self) -> None:
        self.start("shop", 0)
        self.start("shop", 0, is_build=True)
        self.assertEqual(self.killed(), [])

    def test_reserve_can_be_turned_off(self) -> None:
        self.start("shop", 20)
        self.killer.setting = self.available = 0
        self.assertEqual(self.killed(), [])

    def test_reserve_is_at_most_half_of_the_memory(self) -> None:
        worker = self.start("shop", 20)
        self.killer.setting, self.available = 4 * TOTAL, TOTAL // 2
        self.assertEqual(self.killed(), [])
        self.available -= 1
        self.assertEqual(self.killed(), [worker])

    def test_limit_counts_swap_but_no_cache(self) -> None:
        worker, group, self.available = self.start("shop", 0), Path(self.mktemp()), TOTAL
        group.mkdir()
        worker.limit_bytes, worker.tree.group = 100 * MIB, WorkerCgroup(group)
        (group / "memory.stat").write_text(f"anon {60 * MIB}\nfile {40 * MIB}\nswapcached {MIB}\n")
        (group / "memory.swap.current").write_text(str(41 * MIB))
        self.assertEqual(self.killed(), [])
        (group / "memory.swap.current").write_text(str(42 * MIB))
        self.assertEqual(self.killed(), [worker])
        self.assertIn("memoryLimit of 100M", str(worker.killed))
