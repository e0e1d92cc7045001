"""Describes the data that apps would lose with their server."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from datetime import datetime

from ood.cli.connection import responses
from ood.cli.console.text import format_age
from ood.model.values.units import format_duration_ms

NIGHTLY_REASONS = {
    "slow": ", because a backup takes too long to run hourly",
    "delays": ", because a backup has delayed requests",
    "unmeasured": ", until a backup has been timed",
}
NAMED_INTERVALS = {"1h": "hourly", "1d": "nightly"}


def describe_loss(off_site: str | None, now: datetime) -> str:
    """Describe what an app would lose, given the time up to which its data is saved off-site."""
    return f"the last {format_age(off_site, now)} of changes" if off_site else "all data"


def standby_loss(gap: str) -> str:
    """Describe what a failover would lose, given the standby's unmet requirement, if any."""
    return f"data that the standby misses: {gap}" if gap else "no rows; up to 30s of other changes"


def loss_with_interval(
    backup: responses.AppBackup, now: datetime, standby: responses.StandbyStatus | None
) -> str:
    """Describe what an app would lose, and why; empty if it has no backup interval."""
    if standby and standby["inSync"]:
        return f"{standby_loss(standby.get('gap', ''))} (standby on {standby['standby']})"
    if not (milliseconds := backup["intervalMs"]):
        return ""
    loss = describe_loss(backup["offSite"], now)
    if not backup["offSite"]:
        return f"{loss} (no off-site backup)"
    length = format_duration_ms(milliseconds)
    reason = NIGHTLY_REASONS.get(backup["intervalReason"], "")
    return f"{loss} (backed up {NAMED_INTERVALS.get(length, f'every {length}')}{reason})"


def loss_lines(
    status: responses.BackupStatus, now: datetime, statuses: Sequence[responses.AppStatus] = ()
) -> Iterator[str]:
    """Yield what losing the server would cost; apps with the same loss share a line."""
    apps: dict[str, list[str]] = {}
    standbys = {app["name"]: app["standby"] for app in statuses}
    for name, backup in sorted(status["apps"].items()):
        if loss := loss_with_interval(backup, now, standbys.get(name)):
            apps.setdefault(loss, []).append(name)
    if excluded := [name for name in status["excluded"] if not standbys.get(name)]:
        apps["all data (backups is false)"] = sorted(excluded)
    if apps:
        yield "Losing this server now would cost:"
        yield from (f"  {', '.join(names)}: {loss}" for loss, names in apps.items())
