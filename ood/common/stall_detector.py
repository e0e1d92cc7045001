"""Tells a slow transfer from one that has stalled."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

import psutil

STALLED_SECONDS = 180.0
"""Time without progress after which a transfer is given up; a router restarts within it."""
PROGRESS_BYTES = 64 << 10
"""Traffic that counts as progress: more than keep-alive messages add up to in that time."""
PROGRESS_CPU_SECONDS = 10.0
"""Time on a processor, or waiting for one, that counts as progress: more than
a waiting program's housekeeping.
"""


class StallDetector:
    """Detects a stalled transfer from the activity of a program and its helpers, such as ssh.

    What the program itself writes doesn't count, because it may keep reporting its state.

    :param now: a monotonic time in seconds.
    """

    def __init__(self, pid: int, now: float) -> None:
        self._pid = pid
        self._since = now
        self._traffic = 0
        self._cpu_seconds = 0.0

    def has_stalled(self, now: float) -> bool:
        """Whether it has made no progress for :data:`STALLED_SECONDS`; call it regularly."""
        try:
            process = psutil.Process(self._pid)
            helpers = [helper.io_counters() for helper in process.children(recursive=True)]
            traffic = process.io_counters().read_chars
            traffic += sum(helper.read_chars + helper.write_chars for helper in helpers)
            cpu_seconds = sum(process.cpu_times()[:2]) + _queued_seconds(self._pid)
        except psutil.NoSuchProcess:
            traffic, cpu_seconds = self._traffic, self._cpu_seconds
        except (psutil.Error, OSError, AttributeError):  # the kernel doesn't tell
            return False
        if (
            abs(traffic - self._traffic) >= PROGRESS_BYTES
            or cpu_seconds - self._cpu_seconds >= PROGRESS_CPU_SECONDS
        ):
            self._since, self._traffic, self._cpu_seconds = now, traffic, cpu_seconds
        return now - self._since >= STALLED_SECONDS


def _queued_seconds(pid: int) -> float:
    """Return how long a process has waited for a processor; a busy machine isn't a silent peer."""
    nanoseconds = 0
    with suppress(OSError):  # it has ended, or the kernel doesn't tell
        for thread in Path(f"/proc/{pid}/task").iterdir():
            nanoseconds += int((thread / "schedstat").read_bytes().split()[1])
    return nanoseconds / 1e9
