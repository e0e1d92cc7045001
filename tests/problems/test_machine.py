"""When the machine's memory and processors are a problem."""

from __future__ import annotations

import os
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any

from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.events.bus import EventBus
from ood.model.death import OOM_KILL, DeathList, DeathReport
from ood.model.document import App
from ood.problems.service import ProblemService
from ood.problems.sources import machine as sources
from ood.problems.sources.machine import CpuProbe, MemoryProbe
from ood.system import machine
from ood.system.oomkiller import OomKiller
from ood.system.resources import ResourceUsage

GB = 1 << 30


class MachineTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.free, self.is_deploying, self.busy_ticks = 2 * GB, False, 0
        self.usage = {"blog": ResourceUsage(1, GB // 10), "shop": ResourceUsage(2, 3 * GB)}
        looks = count()

        def ticks() -> machine.CpuTicks:
            return machine.CpuTicks((look := next(looks)) * self.busy_ticks, look * 100)

        for owner, name, value in (
            (machine, "free_bytes", lambda: self.free),
            (machine, "free_bytes_with_swap", lambda: self.free),
            (machine, "total_bytes", lambda: 4 * GB),
            (machine, "processor_ticks", ticks),
            (machine, "cores", lambda: 2),
            (os, "cpu_count", lambda: 2),
            (sources, "shared_machine_paths", list),
            (sources, "_usage", lambda _: self.usage.items()),
        ):
            self.patch(owner, name, value)
        self.clock = Clock()
        self.problems = ProblemService(Path(self.mktemp()), self.clock, EventBus())
        guard = OomKiller(self.clock, total=machine.total_bytes)
        for source, *more in ((MemoryProbe, guard), (CpuProbe,)):
            watcher = source(self.clock, list, self.problems, lambda: self.is_deploying, *more)
            self.problems.add(source.__name__, watcher)
        self.problems.startService()
        self.addCleanup(self.problems.stopService)

    def after(self, seconds: int) -> list[str]:
        self.clock.pump([5] * (seconds // 5))
        return [problem.text for problem in self.problems.unresolved()]

    def test_lack_of_memory_names_the_largest_site(self) -> None:
        self.free = GB // 10
        (text,) = self.after(90)
        self.assertIn("102 MB of 4.0 GB are available. shop uses the most, 3.0 GB", text)
        self.free = GB
        self.assertEqual(self.after(30), [])

    def test_old_kill_for_memory_expires_instead_of_being_resolved(self) -> None:
        kill = DeathReport(
            time="2020-01-01T00:00:00Z", instance=0, pid=7, reason="", cause=OOM_KILL
        )
        crashes = SimpleNamespace(listed=lambda: DeathList(deaths=(kill,)))
        app: Any = SimpleNamespace(name="shop", settings=App(running=True), crashes=crashes)
        self.assertTrue(sources._killed(app).has_expired)

    def test_build_may_take_the_memory_and_the_processors(self) -> None:
        self.free, self.busy_ticks, self.is_deploying = 0, 100, True
        self.assertEqual(self.after(3600), [])

    def test_sites_that_keep_the_processors_busy_are_a_problem_within_two_minutes(self) -> None:
        self.busy_ticks, self.usage["shop"] = 100, ResourceUsage(190, GB)
        (text,) = self.after(90)
        self.assertIn("shop uses 95%", text)
        self.busy_ticks = 50
        self.assertEqual(self.after(30), [])

    def test_other_programs_may_keep_them_busy_for_some_minutes(self) -> None:
        self.busy_ticks = 100
        self.assertEqual(self.after(600), [])
        self.assertEqual(len(self.after(600)), 1)
