"""What each app has used in a month."""

from __future__ import annotations

import msgspec

MONTH_PATTERN = r"^2[0-9]{3}-(0[1-9]|1[0-2])$"


class UsageFigures(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """What an app has used in a period.

    :ivar bytes_sent: HTTP with headers and framing, after compression, without TLS and TCP.
    :ivar cpu_seconds: of its workers, jobs, builds and commands, with their child processes.
    :ivar memory_bytes: average resident memory of those processes.
    :ivar disk_bytes: the sum of the next three, as last measured; null if they weren't.
    :ivar served_percent: of the time in which it was meant to serve; null if there was none.
    """

    requests: int
    bytes_sent: int
    cpu_seconds: float
    memory_bytes: int
    disk_bytes: int | None
    files_bytes: int | None
    databases_bytes: int | None
    snapshots_bytes: int | None
    served_percent: float | None


class DayUsage(UsageFigures, frozen=True, kw_only=True):
    """What an app has used on one day.

    :ivar day: ``YYYY-MM-DD``, in the server's time zone.
    """

    day: str


class AppUsage(UsageFigures, frozen=True, kw_only=True):
    """What an app has used in a month.

    :ivar deleted: when it was deleted, as RFC 3339 in UTC; another app may have its name now.
    :ivar unrecorded_seconds: time whose records were lost in a crash or a restore.
    :ivar complete: whether the month is over, and nothing is missing.
    :ivar days: those with records, oldest first.
    """

    app: str
    deleted: str | None
    unrecorded_seconds: int
    complete: bool
    days: tuple[DayUsage, ...]


class UsageReport(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The apps' usage in a month.

    :ivar month: ``YYYY-MM``, in the server's time zone.
    :ivar months: those with records, newest first.
    :ivar complete: whether the month is over, and nothing is missing.
    :ivar notes: sentences that say what is missing.
    :ivar csv: the apps' rows for a spreadsheet, if they were asked for.
    """

    month: str
    months: tuple[str, ...]
    complete: bool
    notes: tuple[str, ...]
    apps: tuple[AppUsage, ...]
    csv: str | None = None
