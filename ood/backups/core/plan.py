"""Schedules backups, determines their state, and selects snapshots."""

from __future__ import annotations

import re
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, NamedTuple

import msgspec

from ood.errors import Choice, NotFoundError, QuestionError
from ood.model.backups import (
    FAILED,
    GOOD,
    LATE,
    NONE,
    OFF,
    WAITING,
    BackupSet,
    RestoreOrder,
    SavedSite,
)

FIRST_HOUR, HOURS = 1, 4
"""Hours of the night in which backups start, at a minute that depends on the machine."""
LATE_AFTER = timedelta(hours=36)
"""Age at which the last good backup counts as overdue: a day, plus time for a backup to run.

A backup dated in the future, because the clock was set back, also counts as overdue.
"""
CHECK_AFTER = timedelta(days=6, hours=12)
"""Age of the last test after which the next nightly backup is tested; yields weekly tests."""
RETRY_SECONDS = (600.0, 3600.0, 10_800.0)
"""Delays between retries of a failed backup; after the last, wait for the next night."""

TAG = "ood"
"""Tag of all of ood's snapshots."""
_TIME = re.compile(r"[0-9][0-9TZ :./_-]*")
"""The beginning of a backup's name, or of its time."""


DELETED_AFTER = timedelta(days=366)
"""Time for which the backups of a deleted site are kept."""


class BackupRecord(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """State that is kept between runs of the service.

    :ivar since: when backups were enabled.
    :ivar wanted: whether a user has enabled them.
    :ivar place: the place that was initialized for them.
    :ivar tried: start of the last backup; for ``good`` and ``checked`` see
        :class:`~ood.model.backups.BackupStatus`.
    :ivar begun: whether a backup was started and hasn't ended.
    :ivar failures: failed attempts since the last good one, or since this night's first.
    :ivar error: why the last backup failed; ``fault`` is why its test failed.
    :ivar notified: whether the user was notified of the problem.
    :ivar sizes: size of each site in bytes.
    """

    since: datetime | None = None
    wanted: bool = False
    place: str = ""
    tried: datetime | None = None
    good: datetime | None = None
    checked: datetime | None = None
    begun: bool = False
    failures: int = 0
    error: str = ""
    hint: str = ""
    fault: str = ""
    notified: bool = msgspec.field(default=False, name="told")
    sizes: Mapping[str, int] = {}


def state_of(record: BackupRecord, place: str, now: datetime, *, installed: bool) -> str:
    """Return one of :data:`~ood.model.backups.BACKUP_STATES`."""
    if place == OFF:
        return OFF
    if not installed:
        return FAILED if record.wanted else NONE
    if record.error or record.fault:
        return FAILED
    since = record.good or record.since
    if since is not None and abs(now - since) > LATE_AFTER:
        return LATE
    return GOOD if record.good else WAITING


def needs_check(record: BackupRecord, now: datetime) -> bool:
    """Whether to test the newest backup by restoring it."""
    return record.checked is None or abs(now - record.checked) > CHECK_AFTER


def nightly(seed: bytes) -> str:
    """Return the cron expression for a machine's backups; the time varies to spread the load on a
    shared place.
    """
    hour, minute = divmod(int.from_bytes(seed[:4], "big") % (HOURS * 60), 60)
    return f"{minute} {FIRST_HOUR + hour} * * *"


class Snapshot(NamedTuple):
    """A snapshot of one site, or of the settings.

    :ivar site: name of the site; empty for the settings.
    :ivar sites: names of all sites; only with the settings.
    """

    id: str
    time: datetime
    machine: str
    site: str = ""
    bytes: int = 0
    sites: tuple[str, ...] = ()


def site_tags(site: str, size: int) -> tuple[str, ...]:
    return TAG, f"site={site}", f"bytes={size}"


def settings_tags(sites: Iterable[str]) -> tuple[str, ...]:
    """Return the tags of the settings' snapshot.

    :param sites: all sites, in the order in which they are to be restored.
    """
    return TAG, f"sites={'/'.join(sites)}"


def parse_snapshot(plain: Mapping[str, Any]) -> Snapshot | None:
    """Parse one of restic's snapshots; return None if it isn't ood's."""
    tags: Sequence[str] = plain.get("tags") or ()
    if TAG not in tags:
        return None
    named = dict(tag.split("=", 1) for tag in tags if "=" in tag)
    return Snapshot(
        id=plain["id"],
        time=datetime.fromisoformat(plain["time"][:19]).replace(tzinfo=timezone.utc),
        machine=plain["hostname"],
        site=named.get("site", ""),
        bytes=int(named.get("bytes", 0)),
        sites=tuple(filter(None, named.get("sites", "").split("/"))),
    )


def name_of(time: datetime) -> str:
    """Return the name of the backup created at ``time``."""
    return time.astimezone(timezone.utc).strftime("%Y%m%d-%H%M%S")


def sets_of(snapshots: Iterable[Snapshot]) -> list[BackupSet]:
    """Group snapshots into backups, newest first."""
    found: dict[tuple[datetime, str], list[SavedSite]] = {}
    for one in snapshots:
        sites = found.setdefault((one.time, one.machine), [])
        if one.site:
            sites.append(SavedSite(name=one.site, bytes=one.bytes))
    return [
        BackupSet(
            name=name_of(time),
            time=time.strftime("%Y-%m-%dT%H:%M:%SZ"),
            machine=machine,
            sites=tuple(sorted(sites, key=lambda site: site.name)),
        )
        for (time, machine), sites in sorted(found.items(), reverse=True)
    ]


@dataclass(frozen=True)
class Selection:
    """:ivar settings: None if only sites are requested, or if there are none.
    :ivar missing: sites that existed, but have no backup.
    """

    sites: tuple[Snapshot, ...]
    settings: Snapshot | None
    missing: tuple[str, ...]


def select_snapshots(snapshots: Iterable[Snapshot], order: RestoreOrder, here: str) -> Selection:
    """Select the newest snapshot of each site that ``order`` requests.

    The default is the sites listed in the newest settings, which excludes deleted ones.

    :param here: this machine, whose own backups are preferred.
    :raises NotFoundError: there is no such backup.
    :raises QuestionError: there are backups of several other machines.
    """
    at = _digits(order.at) if _TIME.fullmatch(order.at) else order.at  # words match no name
    fitting = [one for one in snapshots if _digits(name_of(one.time)).startswith(at)]
    fitting.sort(key=lambda one: one.time, reverse=True)
    machine = order.machine or _machine(fitting, here)
    newest: dict[str, Snapshot] = {}
    for one in fitting:
        if one.machine == machine:
            newest.setdefault(one.site, one)
    if not newest:
        which = f" of {machine}" if machine else ""
        which += f" whose name begins with {order.at}" if order.at else ""
        raise NotFoundError(f"there is no backup{which}", "to list the backups: ood backup list")
    settings = newest.pop("", None)
    wanted = order.sites or (settings.sites if settings else tuple(sorted(newest)))
    missing = tuple(site for site in wanted if site not in newest)
    if missing and order.sites:
        available = ", ".join(sorted(newest)) or "none"
        raise NotFoundError(
            f"there is no backup of {missing[0]}", f"there are those of: {available}"
        )
    sites = tuple(newest[site] for site in wanted if site in newest)
    return Selection(sites, None if order.sites else settings, missing)


def expired_snapshots(
    snapshots: Iterable[Snapshot], machine: str, sites: Container[str], now: datetime
) -> list[str]:
    """Return the snapshots of sites that were deleted long ago, to which no other rule applies."""
    mine = [one for one in snapshots if one.machine == machine and one.site]
    recent = {one.site for one in mine if now - one.time < DELETED_AFTER}
    return [one.id for one in mine if one.site not in recent and one.site not in sites]


def _digits(text: str) -> str:
    return "".join(letter for letter in text if letter.isdigit())


def _machine(snapshots: Sequence[Snapshot], here: str) -> str:
    newest: dict[str, Snapshot] = {}
    for one in snapshots:
        newest.setdefault(one.machine, one)
    if here in newest or not newest:
        return here
    if len(newest) > 1:
        choices = (
            Choice(name, f"until {one.time:%Y-%m-%d %H:%M} UTC") for name, one in newest.items()
        )
        raise QuestionError("Which machine's backups?", "machine", tuple(choices))
    return next(iter(newest))
