"""The records of usage, as they are stored, backed up, and sent to other cluster members."""

from __future__ import annotations

from datetime import date, datetime, time, timedelta, tzinfo
from functools import lru_cache
from typing import Final, Literal

import msgspec

Ending = Literal["crash", "stop", "upgrade", "deletion", "backup"]


class Disk(msgspec.Struct, frozen=True, array_like=True):
    """An app's disk usage in bytes, and when it was measured."""

    files: int
    databases: int
    snapshots: int
    measured: float


class Account(msgspec.Struct, kw_only=True):
    """One app on one server, under whatever name. A new app with the same name has another.

    Times are in seconds since 1970.

    :ivar until: the end of its records.
    :ivar ending: why its records end there, if no more follow.
    :ivar in_service: whether the app was meant to serve at that time.
    :ivar deleted: when the app was deleted; 0 while it exists.
    """

    id: str
    app: str
    since: float
    until: float
    ending: Ending = "crash"
    in_service: bool = False
    deleted: float = 0.0
    disk: Disk | None = None


class Day(msgspec.Struct, array_like=True):
    """An account's usage on one day.

    :ivar day: ``YYYY-MM-DD``.
    :ivar byte_seconds: its memory, summed over the ``sampled`` seconds.
    :ivar due: seconds in which the app was meant to serve, of which it has ``served`` some.
    :ivar lost: seconds whose records a crash has lost.
    """

    account: str
    day: str
    requests: int = 0
    sent: int = 0
    cpu_seconds: float = 0.0
    byte_seconds: float = 0.0
    sampled: float = 0.0
    due: float = 0.0
    served: float = 0.0
    lost: float = 0.0
    disk: Disk | None = None

    def add(self, other: Day) -> None:
        """Add later usage of the same account and day."""
        for name in _SUMS:
            setattr(self, name, getattr(self, name) + getattr(other, name))
        self.disk = other.disk or self.disk


_SUMS: Final = Day.__struct_fields__[2:-1]


class Ledger(msgspec.Struct, frozen=True, kw_only=True):
    """Some accounts with their days.

    :ivar months: all that the server has records of.
    :ivar since: when the server's records begin; None if it has none.
    """

    accounts: tuple[Account, ...] = ()
    days: tuple[Day, ...] = ()
    months: tuple[str, ...] = ()
    since: float | None = None


@lru_cache(maxsize=1)  # a sample asks the same for each app
def day_of(moment: float, zone: tzinfo | None) -> str:
    return datetime.fromtimestamp(moment, zone).date().isoformat()


def midnight(day: date, zone: tzinfo | None) -> float:
    """Return the time at which a day begins."""
    return datetime.combine(day, time(), zone).timestamp()


def month_span(month: str, zone: tzinfo | None) -> tuple[float, float]:
    """Return the times at which a month begins and ends."""
    first = date.fromisoformat(f"{month}-01")
    return midnight(first, zone), midnight((first + timedelta(31)).replace(day=1), zone)


@lru_cache(maxsize=1)  # as for day_of
def split_by_day(begin: float, end: float, zone: tzinfo | None) -> tuple[tuple[str, float], ...]:
    """Return each day of a period, with its seconds in that period."""
    parts = []
    while begin < end:
        day = datetime.fromtimestamp(begin, zone).date()
        until = min(midnight(day + timedelta(1), zone), end)
        if until <= begin:  # the end of summer time has repeated the day's last hour
            until = min(midnight(day + timedelta(2), zone), end)
        parts.append((day.isoformat(), until - begin))
        begin = until
    return tuple(parts)
