"""How many extra workers fit on the machine and in its control group."""

from __future__ import annotations

import os

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.system import machine
from ood.system.machine import (
    ONE_MORE,
    WORKER_BYTES_MIN,
    FreeResources,
    Headroom,
    cores,
    free_bytes,
    headroom,
)
from tests.procmon.test_endpoints import TemporaryTestCase

MIB = 1 << 20


class HeadroomTests(SynchronousTestCase):
    """Cores limit concurrent starts; memory limits extra workers."""

    def test_starts_are_limited_by_cores_and_free_memory(self) -> None:
        """One start is allowed per core, and extra workers may fill half the free memory."""
        for free, worker, extra in ((2000, 100, 10), (2000, 0, 15), (150, 100, 1), (0, 500, 1)):
            room = headroom(FreeResources(4, free * MIB), worker * MIB)
            self.assertEqual(room, Headroom(starting=4, extra=extra))

    @given(st.integers(0, 64), st.integers(0, 1 << 40), st.integers(0, 1 << 36))
    def test_one_extra_worker_is_always_allowed(self, count: int, free: int, worker: int) -> None:
        """One extra worker is always allowed; more only if they fit in free memory."""
        room = headroom(FreeResources(count, free), worker)
        self.assertGreaterEqual(min(room.starting, room.extra), 1)
        if room.extra > ONE_MORE.extra:
            self.assertLessEqual(room.extra * max(worker, WORKER_BYTES_MIN), free)


class MachineTests(TemporaryTestCase):
    """The machine's resources as limited by control groups."""

    def setUp(self) -> None:
        super().setUp()
        self.ood = self.directory / "system" / "ood"
        self.ood.mkdir(parents=True)
        own = self.directory / "own"
        own.write_text("1:name=systemd:/x\n0::/system/ood\n")
        self.patch(machine, "CGROUPS", self.directory)
        self.patch(machine, "OWN_CGROUP", own)

    def test_resources_of_the_machine_count_without_limits(self) -> None:
        (self.ood / "memory.max").write_text("max\n")
        (self.ood / "cpu.max").write_text("max 100000\n")
        self.assertEqual(cores(), len(os.sched_getaffinity(0)))
        self.assertGreater(machine.free_resources().free_bytes, 0)

    def test_the_tightest_counts(self) -> None:
        """Parent groups' limits apply too, and the file cache counts as free."""
        (self.ood / "cpu.max").write_text("max 100000\n")
        (self.ood.parent / "cpu.max").write_text("150000 100000\n")
        self.assertEqual(cores(), 1)
        (self.ood / "memory.max").write_text(f"{80 * MIB}\n")
        (self.ood / "memory.current").write_text(f"{70 * MIB}\n")
        (self.ood / "memory.stat").write_text(
            f"anon 9\ninactive_file {15 * MIB}\nactive_file {5 * MIB}\n"
        )
        self.assertEqual(free_bytes(), 30 * MIB)
        (self.ood.parent / "memory.max").write_text(f"{10 * MIB}\n")
        (self.ood.parent / "memory.current").write_text(f"{12 * MIB}\n")
        self.assertEqual(free_bytes(), 0)

    def test_no_limits_apply_without_cgroup_v2(self) -> None:
        self.patch(machine, "OWN_CGROUP", self.directory / "none")
        self.assertEqual(cores(), len(os.sched_getaffinity(0)))
        self.assertGreater(machine.free_resources().free_bytes, 0)
