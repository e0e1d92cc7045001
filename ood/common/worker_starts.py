"""Remembers when an app's workers started, in order to recognize the files that a start writes."""

from __future__ import annotations

from pathlib import Path

import msgspec

from ood.common.clock import wall_time
from ood.common.recordfile import RecordList

STARTS_MAX = 1_000
"""Starts to remember, 60 kB: an app may fill in its placeholders only at a release's first one."""
GRACE_SECONDS = 1.0
"""How long a start goes on once the worker is online, as in the callback of ``listen``."""
TICK_SECONDS = 0.02
"""How far the coarse clock that stamps files may lag."""


class _Start(msgspec.Struct, frozen=True):
    began: float
    online: float


class WorkerStarts:
    """The periods in which an app's workers were starting."""

    def __init__(self, file: Path) -> None:
        self._starts = RecordList(file, _Start, STARTS_MAX)
        self.forget = self._starts.forget

    def add(self, began: float, online: float, now: float) -> None:
        """Record a start, unless an earlier service has watched it. The times are monotonic."""
        offset = wall_time().timestamp() - now
        new = _Start(began + offset, online + offset)
        if all(abs(old.began - new.began) > TICK_SECONDS for old in self._starts.newest_first()):
            self._starts.append(new)

    def copy_to(self, file: Path) -> None:
        if starts := self._starts.newest_first():
            RecordList(file, _Start, STARTS_MAX).replace(reversed(starts))

    def include(self, time_ns: int) -> bool:
        return any(
            start.began - TICK_SECONDS <= time_ns / 1e9 <= start.online + GRACE_SECONDS
            for start in self._starts.newest_first()
        )
