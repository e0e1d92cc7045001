"""Reads the name or date by which a user selects a backup."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone

from ood.errors import Fault, InvalidError

ALLOWED = "a name from ood backup list, or a date such as 2026-12-24, 2026-12-24 14:30 or yesterday"
DAY = timedelta(days=1)
EARLIEST = datetime.min.replace(tzinfo=timezone.utc)
LATEST = datetime.max.replace(tzinfo=timezone.utc)

_NAME = re.compile(r"([0-9]{8})-?([0-9]{0,6})")
_NAME_LENGTH = len("20261224-023000")
_CLOCK = re.compile(
    r"(?:(?<=[0-9])t|[ ,_]+|^)(?:at )?([0-9]{1,2}):([0-9]{2})(?::([0-9]{2})(?:\.[0-9]+)?)?"
    r" ?([ap]m)? ?(z|utc|[+-][0-9]{2}:?[0-9]{2})?$"
)
_DAYS_AGO = re.compile(r"([0-9]{1,4}) days? ago")
_RELATIVE = {"": 0, "today": 0, "yesterday": 1}
_MONTHS = ("jan", "feb", "mar", "apr", "may", "jun", "jul", "aug", "sep", "oct", "nov", "dec")
_WORDS = re.compile(r"([0-9]+)(?:st|nd|rd|th)?|([a-z]+)")


@dataclass(frozen=True)
class BackupPeriod:
    """A time range or name prefix by which a user selects backups.

    :ivar prefix: the beginning of the backups' names, such as ``20261224-02``.
    :ivar begin: the start of the range, inclusive.
    :ivar end: the end of the range, exclusive.
    """

    prefix: str = ""
    begin: datetime = EARLIEST
    end: datetime = LATEST

    def __contains__(self, time: datetime) -> bool:
        return self.begin <= time < self.end and backup_name(time).startswith(self.prefix)

    @property
    def is_name(self) -> bool:
        """Whether it names exactly one backup."""
        return len(self.prefix) == _NAME_LENGTH


def backup_name(time: datetime) -> str:
    """Return the name of the backup created at ``time``."""
    return time.astimezone(timezone.utc).strftime("%Y%m%d-%H%M%S")


def parse_period(text: str, now: datetime) -> BackupPeriod:
    """Parse a user's choice of backup: a name or prefix, a year, month, day, or time.

    Empty text selects all backups; a time selects that day's backups up to then.

    :param now: in the machine's time zone, which applies to everything but names.
    :raises InvalidError: it is none of these, or is ambiguous.
    """
    typed = " ".join(text.lower().split())
    if not typed:
        return BackupPeriod()
    name = _NAME.fullmatch(typed)
    if name and name[2]:
        return BackupPeriod(prefix=f"{name[1]}-{name[2]}")
    periods: set[BackupPeriod] = set()
    with suppress(ValueError, OverflowError):
        periods = _readings(typed, now)
    if len(periods) != 1:
        problem = (
            "is ambiguous: either the day or the month could come first"
            if periods
            else "is not a date"
        )
        raise InvalidError([Fault("at", f"{text} {problem}", ALLOWED)])
    return periods.pop()


def _readings(typed: str, now: datetime) -> set[BackupPeriod]:
    clock = _CLOCK.search(typed)
    if clock is None:
        return set(_dates(typed, now))
    hour, minute, second, half, offset = clock.groups()
    if offset:
        zone = datetime.strptime("Z" if offset.isalpha() else offset, "%z").tzinfo
        now = now.astimezone(zone)
    hours = int(hour) % 12 + 12 * (half == "pm") if half else int(hour)
    minutes, seconds = int(minute), int(second or 59)
    return {
        BackupPeriod(
            begin=day.begin,
            end=day.begin.replace(hour=hours, minute=minutes, second=seconds)
            + timedelta(seconds=1),
        )
        for day in _dates(typed[: clock.start()], now)
        if day.end - day.begin == DAY
    }


def _dates(typed: str, now: datetime) -> Iterator[BackupPeriod]:
    """Yield each day, month or year that a text can mean."""
    ago = _DAYS_AGO.fullmatch(typed)
    if ago or typed in _RELATIVE:
        day = now - DAY * (int(ago[1]) if ago else _RELATIVE[typed])
        yield _period(now, day.year, day.month, day.day)
        return
    for numbers in _numbers(typed, now):
        with suppress(ValueError):
            yield _period(now, *numbers)


def _numbers(typed: str, now: datetime) -> list[tuple[int, ...]]:
    """Return the readings of a date as year, month and day; the last two are optional."""
    if compact := re.fullmatch(r"([0-9]{4})([0-9]{2})([0-9]{2})?-?", typed):
        return [tuple(int(part) for part in compact.groups() if part)]
    words = _WORDS.findall(typed)
    months = [_MONTHS.index(word[:3]) + 1 for _, word in words if word]
    years = [int(digits) for digits, _ in words if len(digits) == len("2026")]
    rest = [int(digits) for digits, _ in words if 0 < len(digits) <= len("24")]
    if len(months + years + rest) != len(words) or len(years) > 1 or len(months + rest) > 2:
        return []
    if months:
        passed = (*months, *rest) <= (now.month, now.day)
        year = years[0] if years else now.year - (not passed)
        return [(year, *months, *rest)] if len(months) == 1 else []
    if not years:
        return []
    if typed.startswith(str(years[0])) or "." in typed:
        return [(*years, *(rest if typed.startswith(str(years[0])) else reversed(rest)))]
    return [(*years, *rest), (*years, *reversed(rest))]


def _period(
    now: datetime, year: int, month: int | None = None, day: int | None = None
) -> BackupPeriod:
    first = (1 if number is None else number for number in (month, day))
    begin = datetime(year, next(first), next(first), tzinfo=now.tzinfo)
    if day is not None:
        return BackupPeriod(begin=begin, end=begin + DAY)
    if month is not None:
        return BackupPeriod(begin=begin, end=(begin + 31 * DAY).replace(day=1))
    return BackupPeriod(begin=begin, end=begin.replace(year=year + 1))
