"""Finds out whether the previous run of the service ended uncleanly, and how long ago."""

from __future__ import annotations

from contextlib import suppress
from datetime import datetime, timedelta, timezone
from pathlib import Path

import msgspec

from ood.common.clock import to_rfc3339
from ood.common.recordfile import RecordFile
from ood.events.bus import EventBus
from ood.system.processes import current_boot_id
from ood.text.durations import rough_duration

SHORT_SECONDS = 120
"""Below this, the interval between signs of life may account for much of the measured time."""
TOLD_PER_HOUR_MAX = 3
"""Most outages to report per hour; systemd restarts a crashing service every second."""


class RunMarker(msgspec.Struct, frozen=True):
    """The content of a file that exists while the service runs, and so reveals a crash.

    The file's modification time is when the service was last known to be running.

    :ivar boot: identifies the machine's boot.
    :ivar told: when the latest outages were reported.
    """

    boot: str = ""
    told: tuple[datetime, ...] = ()


class OutageDetector:
    """Publishes an outage event at startup if the service's previous run ended uncleanly."""

    def __init__(self, path: Path, events: EventBus) -> None:
        self._path = path
        self._events = events

    def begin(self, now: datetime) -> None:
        """Mark the service as running, and publish the outage that this ends, if any."""
        try:
            last = datetime.fromtimestamp(self._path.stat().st_mtime, timezone.utc)
        except OSError:
            last = None
        file, boot = RecordFile(self._path, RunMarker), current_boot_id()
        told = tuple(time for time in file.record.told if abs(now - time) < timedelta(hours=1))
        if last is not None and len(told) < TOLD_PER_HOUR_MAX:
            told = (*told, now)
            same = {boot, boot.split()[0], ""}  # earlier versions stored only the kernel's ID
            self._publish(last, now, file.record.boot not in same, len(told))
        file.change(boot=boot, told=told)
        self.touch()

    def _publish(self, last: datetime, now: datetime, rebooted: bool, count: int) -> None:
        seconds = max(0, round((now - last).total_seconds()))
        bound = "up to" if seconds < SHORT_SECONDS else "about"
        text = f"ood was down for {bound} {rough_duration(seconds)}: " + (
            "the server stopped without shutting down, as after a power failure or a reset."
            if rebooted
            else "it crashed or was killed."
        )
        text += f" It was last active at {last:%Y-%m-%d %H:%M:%S} UTC and is now running again."
        if count == TOLD_PER_HOUR_MAX:
            text += (
                f" This has happened {count} times within an hour; further outages in this hour "
                "won't be reported."
            )
        command = f"journalctl {'--boot=-1' if rebooted else '-u ood'} -e"
        data = {
            "since": to_rfc3339(last),
            "seconds": seconds,
            "rebooted": rebooted,
            "command": command,
        }
        self._events.publish("outage", text, "", **data)

    def touch(self) -> None:
        """Record a sign of life. An empty file will do, which a full disk still has room for."""
        with suppress(OSError):
            self._path.parent.mkdir(0o700, exist_ok=True)
            self._path.touch(0o600)

    def end(self) -> None:
        """Mark the end as clean."""
        with suppress(OSError):
            self._path.unlink()
