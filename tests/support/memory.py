"""Peak memory of ood's own processes."""

from __future__ import annotations

import re
from pathlib import Path

from tests.support.ood import RunningOod


class PeakMemory:
    """Measures from now on. Edges hold the connections; the service reads the workers' output."""

    def __init__(self, service: RunningOod) -> None:
        edges = service.edges()
        assert edges
        self._pids = [service.pid, *(edge.pid for edge in edges)]
        for pid in self._pids:
            Path(f"/proc/{pid}/clear_refs").write_text("5")
        self._before = self._peak()

    def growth(self) -> int:
        """Return the growth in bytes; fail if one of the processes has died."""
        return self._peak() - self._before

    def _peak(self) -> int:
        statuses = (Path(f"/proc/{pid}/status").read_text() for pid in self._pids)
        return sum(int(re.findall(r"VmHWM:\s+(\d+) kB", text)[0]) for text in statuses) << 10
