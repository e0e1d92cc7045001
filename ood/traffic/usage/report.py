"""Sums up the records of one or more servers into a month's report."""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from datetime import date, datetime, timedelta, timezone, tzinfo
from functools import cached_property

from msgspec.structs import asdict

from ood.common.clock import to_rfc3339
from ood.model.monitoring.usage import AppUsage, DayUsage, UsageFigures, UsageReport
from ood.text.durations import rough_duration
from ood.traffic.usage.ledger import Account, Day, Disk, Ledger, midnight, month_span


@dataclass(frozen=True)
class MonthlyUsage:
    """The records of a month.

    :ivar ledgers: one from each server. A restored app's accounts may be in several.
    :ivar silent: the cluster members whose ledgers are missing.
    """

    month: str
    ledgers: Sequence[Ledger]
    silent: Sequence[str]
    now: float
    zone: tzinfo | None

    def report(self, is_shown: Callable[[str, bool], bool]) -> UsageReport:
        """Return the report on the apps for which ``is_shown(name, is_deleted)`` holds."""
        notes = [*self._notes()]
        groups = (
            group for group in self._by_app() if is_shown(group[0].app, bool(group[0].deleted))
        )
        apps = (*filter(None, (self._app(group, is_whole=not notes) for group in groups)),)
        notes += (
            f"{one.app}: the records of {rough_duration(one.unrecorded_seconds)} are missing, "
            "because of a crash or a restore."
            for one in apps
            if one.unrecorded_seconds
        )
        months = sorted({month for ledger in self.ledgers for month in ledger.months}, reverse=True)
        return UsageReport(
            month=self.month, months=(*months,), complete=not notes, notes=(*notes,), apps=apps
        )

    @cached_property
    def _span(self) -> tuple[float, float]:
        return month_span(self.month, self.zone)

    def _notes(self) -> Iterator[str]:
        begin, end = self._span
        name = f"{datetime.fromtimestamp(begin, self.zone):%B %Y}"
        since = min((one.since for one in self.ledgers if one.since), default=self.now)
        if not any(self.month in ledger.months for ledger in self.ledgers):
            yield f"ood has no records of {name}."
        else:
            if since > begin:
                first = f"{datetime.fromtimestamp(since, self.zone):%Y-%m-%d %H:%M}"
                yield f"{name} is only partly recorded: the records begin on {first}."
            if self.now < end:
                yield f"{name} isn't over yet."
        if self.silent:
            yield f"The figures lack these servers, which don't answer: {', '.join(self.silent)}."

    def _by_app(self) -> Iterator[list[Account]]:
        """Yield the accounts of each app, oldest first: one for each server that has run it."""
        everywhere = (account for ledger in self.ledgers for account in ledger.accounts)
        ordered = sorted(everywhere, key=lambda one: (one.until, one.ending != "backup"))
        newest = {account.id: account for account in ordered}.values()
        group: list[Account] = []
        for account in sorted(newest, key=lambda one: (one.app, not one.deleted, one.since)):
            if group and not _is_same_app(group[0], account):
                yield group
                group = []
            group.append(account)
        if group:
            yield group

    @cached_property
    def _days(self) -> dict[str, dict[str, Day]]:
        """The days of each account."""
        found: defaultdict[str, dict[str, Day]] = defaultdict(dict)
        everywhere = (day for ledger in self.ledgers for day in ledger.days)
        for day in sorted(everywhere, key=lambda day: (day.day, day.sampled)):
            found[day.account][day.day] = day
        return found

    def _app(self, accounts: Sequence[Account], *, is_whole: bool) -> AppUsage | None:
        by_date: defaultdict[str, list[Day]] = defaultdict(list)
        for account in accounts:
            for day in self._days.get(account.id, {}).values():
                by_date[day.day].append(day)
        days = [day for key in sorted(by_date) for day in by_date[key]]
        unrecorded = math.ceil(sum(day.lost for day in days) + self._restore_gaps(accounts))
        if not days and not unrecorded:
            return None
        deleted = accounts[0].deleted
        return AppUsage(
            **asdict(_figures(accounts, days, *self._span)),
            app=accounts[0].app,
            deleted=to_rfc3339(datetime.fromtimestamp(deleted, timezone.utc)) if deleted else None,
            unrecorded_seconds=unrecorded,
            complete=is_whole and not unrecorded,
            days=tuple(self._day(accounts, key, by_date[key]) for key in sorted(by_date)),
        )

    def _day(self, accounts: Sequence[Account], key: str, days: Sequence[Day]) -> DayUsage:
        day = date.fromisoformat(key)
        begin, end = midnight(day, self.zone), midnight(day + timedelta(1), self.zone)
        return DayUsage(**asdict(_figures(accounts, days, begin, end)), day=key)

    def _restore_gaps(self, accounts: Sequence[Account]) -> float:
        """Return the time in this month between a backup and its restore on another server."""
        (begin, end), seconds = self._span, 0.0
        last = accounts[0]
        for account in accounts[1:]:
            if last.ending == "backup":
                seconds += max(min(account.since, end) - max(last.until, begin), 0)
            last = max(last, account, key=lambda one: one.until)
        return seconds


def _is_same_app(first: Account, later: Account) -> bool:
    if first.app != later.app or bool(first.deleted) != bool(later.deleted):
        return False
    return not first.deleted or later.since < first.deleted


def _figures(
    accounts: Sequence[Account], days: Sequence[Day], begin: float, end: float
) -> UsageFigures:
    """Sum up an app's days, which are in order, between two times."""
    first, last = min(one.since for one in accounts), max(one.until for one in accounts)
    # The memory of servers that run it at the same time adds up.
    sampled = min(sum(day.sampled for day in days), min(last, end) - max(first, begin))
    due, served = sum(day.due for day in days), sum(day.served for day in days)
    disks = _last_disks(accounts, days)

    def disk(size: Callable[[Disk], int]) -> int | None:
        return sum(map(size, disks)) if disks else None

    return UsageFigures(
        requests=sum(day.requests for day in days),
        bytes_sent=sum(day.sent for day in days),
        cpu_seconds=round(sum(day.cpu_seconds for day in days), 2),
        memory_bytes=round(sum(day.byte_seconds for day in days) / sampled) if sampled > 0 else 0,
        disk_bytes=disk(lambda one: one.files + one.databases + one.snapshots),
        files_bytes=disk(lambda one: one.files),
        databases_bytes=disk(lambda one: one.databases),
        snapshots_bytes=disk(lambda one: one.snapshots),
        # Rounded down, so that only an app without any outage has 100.
        served_percent=math.floor(round(served / due * 10_000, 4)) / 100 if due else None,
    )


def _last_disks(accounts: Iterable[Account], days: Sequence[Day]) -> list[Disk]:
    """Return each server's last measurement, without those from before a restore."""
    disks = {day.account: day.disk for day in days if day.disk}
    measured = [account for account in accounts if account.id in disks]
    newest = max((account.since for account in measured), default=0.0)
    return [
        disks[account.id]
        for account in measured
        if account.ending not in {"backup", "deletion"} or account.until >= newest
    ]
