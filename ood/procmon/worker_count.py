"""The number of workers of an app, within the range of its settings."""

from __future__ import annotations

from pathlib import Path

from ood.common.clock import to_rfc3339, wall_time
from ood.common.recordfile import RecordList
from ood.model.death import ScalingEvent
from ood.model.document import App

RESIZINGS_KEPT = 20
"""Changes to keep for ``ood why``."""


class WorkerCount:
    """The desired number of workers for an app, and its history.

    The number survives a restart of the service, so a sleeping app stays asleep.

    :param path: file of the history.
    :ivar count: the number of workers while the app is started; 0 means asleep.
    :ivar range: its smallest and largest value.
    """

    def __init__(self, path: Path, settings: App) -> None:
        self._kept = RecordList(path, ScalingEvent, RESIZINGS_KEPT)
        self._settings: App | None = None
        self.forget = self._kept.forget
        self.range = settings.worker_range()
        self.count = max(self.range[0], 1)

    def update_range(self, settings: App, allowed: tuple[int, int]) -> None:
        """Keep the number within the range ``allowed``."""
        before, self._settings = self._settings, settings
        is_unchanged = settings is before and allowed == self.range
        least, most = self.range = allowed
        if not settings.running or is_unchanged:
            return
        if least == most:
            self.count = most
            return
        lowest = max(least, 1)
        if before is None:
            self.count = self._recorded(lowest)
        elif not before.running:
            self.change(lowest, "it was started")
        if least or self.count:
            self.change(min(max(self.count, lowest), most), f"instances is {settings.instances}")

    def begins_asleep(self, settings: App) -> bool:
        """Whether the app slept when the previous service ended, and may go on sleeping."""
        return settings.may_sleep and not self._recorded(1)

    def change(self, count: int, reason: str) -> None:
        """Set the desired number of workers."""
        before, self.count = self.count, count
        if count == before:
            before = self._recorded(count)  # outdated after a stop, or a time without a range
        if count != before:
            self.record(before, reason)

    def _recorded(self, default: int) -> int:
        """Return the number with which the next service would begin."""
        return next((change.workers for change in self.changes()), default)

    def record(self, before: int, reason: str) -> None:
        """Record why the number changed from ``before``."""
        now = to_rfc3339(wall_time())
        self._kept.append(ScalingEvent(time=now, workers=self.count, before=before, reason=reason))

    def changes(self) -> tuple[ScalingEvent, ...]:
        """Return the last changes, newest first."""
        return self._kept.newest_first()
