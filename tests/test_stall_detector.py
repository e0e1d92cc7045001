"""Telling a stalled program from one that the machine is too busy to run."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from twisted.trial.unittest import SynchronousTestCase

from ood.common import stall_detector
from tests.support.ood import wait_until


class ActivityTests(SynchronousTestCase):
    if not Path("/proc/self/schedstat").exists():
        skip = "the kernel keeps no statistics of its scheduler"

    def start(self, *command: str) -> int:
        """Start a program on one processor, always the same; return its ID."""
        processor = str(min(os.sched_getaffinity(0)))
        process = subprocess.Popen(["taskset", "-c", processor, *command])
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process.pid

    def test_program_that_waits_for_a_processor_has_not_stalled(self) -> None:
        self.patch(stall_detector, "PROGRESS_CPU_SECONDS", 0.5)
        self.patch(stall_detector, "PROGRESS_BYTES", 1 << 30)
        spin = ("sh", "-c", "while :; do :; done")
        self.start(*spin)
        starved = self.start("nice", "-n", "19", *spin)
        statistics = Path(f"/proc/{starved}/schedstat")
        wait_until(lambda: int(statistics.read_text().split()[1]) > 0.5e9, "it has waited")
        self.assertFalse(
            stall_detector.StallDetector(starved, 0).has_stalled(stall_detector.STALLED_SECONDS)
        )

    def test_program_that_sleeps_has_stalled(self) -> None:
        self.patch(stall_detector, "PROGRESS_BYTES", 1 << 30)
        sleeping = stall_detector.StallDetector(self.start("sleep", "infinity"), 0)
        self.assertTrue(sleeping.has_stalled(stall_detector.STALLED_SECONDS))
