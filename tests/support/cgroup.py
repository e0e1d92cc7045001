"""A control group with a memory limit."""

from __future__ import annotations

import os
import re
from contextlib import suppress
from pathlib import Path

from twisted.trial.unittest import SkipTest

ROOT = Path("/sys/fs/cgroup")
OWN = Path("/proc/self/cgroup")


def _ways() -> tuple[tuple[Path, str, str], ...]:
    """Return the parent directory and limit file names for cgroup v1 and v2.

    In v2 the group must be below the tests' own: OOM kills in other groups are not counted there.
    """
    found = re.search(r"^0::/(.*)$", OWN.read_text(), re.MULTILINE) if OWN.exists() else None
    return (
        (ROOT / "memory", "memory.limit_in_bytes", "memory.memsw.limit_in_bytes"),
        (ROOT / (found[1] if found else ""), "memory.max", "memory.swap.max"),
    )


class MemoryLimit:
    """A memory cgroup for one test.

    :raises SkipTest: no cgroup can be created here.
    """

    def __init__(self, count: int) -> None:
        for parent, limit, swap in _ways():
            self._path = parent / f"ood-test-{os.getpid()}"
            if self._made(limit, swap, count):
                return
        raise SkipTest("no control group for memory can be made here")

    def _made(self, limit: str, swap: str, count: int) -> bool:
        try:
            self._path.mkdir()
        except OSError:
            return False
        try:
            (self._path / limit).write_text(str(count))
        except OSError:
            self.remove()
            return False
        with suppress(OSError):  # a kernel without swap accounting
            (self._path / swap).write_text("0" if swap == "memory.swap.max" else str(count))
        return True

    def add(self, pid: int) -> None:
        """Move a process into the group."""
        (self._path / "cgroup.procs").write_text(str(pid))

    def remove(self) -> None:
        """Remove the group, which must be empty."""
        with suppress(OSError):
            self._path.rmdir()
