"""Tells a process that is slow, as on a busy server, from one that hangs."""

from __future__ import annotations

from collections.abc import Callable

from ood.system import processes

IDLE_SECONDS_MAX = 30.0
"""Even an overloaded server gives a process some CPU time within this period."""
TOTAL_SECONDS_MAX = 900.0
"""Ends the wait for a process that spins."""


class StallTimer:
    """A timeout that starts over whenever a process has used CPU time.

    It expires after 30 seconds without any CPU use, or after 15 minutes in all.

    :param pid: the process; without one, this is a plain timeout.
    :param now: returns monotonic seconds.
    """

    def __init__(self, pid: int | None, now: Callable[[], float]) -> None:
        self._pid = pid
        self._now = now
        self._began = self._progressed = now()
        self._cpu_seconds = 0.0

    def has_expired(self) -> bool:
        now = self._now()
        process = processes.read(self._pid) if self._pid else None
        if process and process.cpu_seconds > self._cpu_seconds:
            self._progressed, self._cpu_seconds = now, process.cpu_seconds
        return now - self._progressed > IDLE_SECONDS_MAX or now - self._began > TOTAL_SECONDS_MAX
