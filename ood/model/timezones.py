"""Finds the time zones in an app's settings that this machine doesn't know.

Parsers never consult the machine: a stored document has to load after any system upgrade, and on
any other server. Only a command that introduces an unknown zone is refused.
"""

from __future__ import annotations

from zoneinfo import ZoneInfo, ZoneInfoNotFoundError

from ood.errors import Fault, InvalidError
from ood.model.apps.program import TIMEZONE
from ood.model.document import App, Document
from ood.model.values.kinds import show_value


def unknown_zones(app: App) -> dict[str, str]:
    """Return the time zones in an app's settings that this machine lacks, by setting."""
    jobs = {f"cronJobs.{name}": job.timezone for name, job in app.cron_jobs.items()}
    zones = {"timezone": app.timezone, **jobs}
    return {key: zone for key, zone in zones.items() if zone and not _is_known(zone)}


def _is_known(zone: str) -> bool:
    try:
        ZoneInfo(zone)
    except (ValueError, TypeError, OSError, ZoneInfoNotFoundError):
        return False
    return True


def check_new_zones(stored: Document, app: App) -> None:
    """Check that an app introduces no time zone that this machine doesn't know.

    :raises InvalidError: ``app`` has an unknown zone that isn't stored yet.
    """
    faults = [
        Fault(key, f"{show_value(zone)} is not a known time zone", TIMEZONE.allowed)
        for key, zone in unknown_zones(app).items()
        if not any(zone in unknown_zones(other).values() for other in stored.apps.values())
    ]
    if faults:
        raise InvalidError(faults)
