"""Keeps the accounts of this server's apps, and their usage that isn't stored yet."""

from __future__ import annotations

import secrets
from collections.abc import Iterable
from datetime import tzinfo
from typing import Literal

from msgspec.structs import replace

from ood.model.apps.former_names import Rename
from ood.traffic.usage.ledger import Account, Day, Ledger, day_of, split_by_day

SAVE_SECONDS = 60
"""Interval between writes, and so the most that a crash loses."""
ID_BYTES = 8

Availability = Literal["serving", "down", "out of service"]


class UsageBook:
    """The accounts of the apps that exist, and of those that were deleted since the last write.

    :param zone: where days begin; None for the server's time zone.
    :ivar current: the account to which each app's usage is added.
    """

    def __init__(self, zone: tzinfo | None) -> None:
        self._zone = zone
        self._accounts: dict[str, Account] = {}
        self._days: dict[tuple[str, str], Day] = {}
        self.current: dict[str, Account] = {}

    def resume(self, stored: Iterable[Account], now: float) -> None:
        """Continue with stored accounts, oldest first, and record the time since they end."""
        for account in stored:
            self._accounts[account.id] = account
            if account.ending not in {"backup", "deletion"}:
                self._add_absence(account, now)
                account.until, account.ending = now, "crash"
                self.current[account.app] = account

    def _add_absence(self, account: Account, now: float) -> None:
        began = account.until
        if account.ending == "crash":
            lost = min(max(now - began, 0), SAVE_SECONDS)
            self.day(account, began).lost += lost
        # Whole months without ood stay without records: a wrong clock would displace real ones.
        months = {day_of(moment, self._zone)[:7] for moment in (began, now)}
        for date, seconds in split_by_day(began, now, self._zone) if account.in_service else ():
            if date[:7] in months:
                day = self._day(account, date)
                day.due += seconds
                day.served += seconds if account.ending == "upgrade" else 0

    def open(self, app: str, now: float) -> None:
        account = Account(id=secrets.token_hex(ID_BYTES), app=app, since=now, until=now)
        self._accounts[account.id] = self.current[app] = account

    def include(self, account: Account, app: str) -> None:
        """Count the records of an account from a backup, which has ended, for an app."""
        if not (
            account.id in self._accounts and self._accounts[account.id] is self.current.get(app)
        ):
            self._accounts[account.id] = replace(account, app=app, deleted=0.0)

    def names(self) -> set[str]:
        return {account.app for account in self._accounts.values() if not account.deleted}

    def _accounts_of(self, app: str) -> list[Account]:
        return [one for one in self._accounts.values() if one.app == app and not one.deleted]

    def rename(self, rename: Rename) -> None:
        for account in self._accounts_of(rename.old):
            account.app = rename.new
        if rename.old in self.current:
            self.current[rename.new] = self.current.pop(rename.old)

    def delete(self, app: str, now: float) -> None:
        for account in self._accounts_of(app):
            account.deleted = now
        if account_in_use := self.current.pop(app, None):
            account_in_use.ending = "deletion"

    def day(self, account: Account, moment: float) -> Day:
        """Return what is yet to be added to an account on the day of ``moment``."""
        return self._day(account, day_of(moment, self._zone))

    def _day(self, account: Account, date: str) -> Day:
        return self._days.setdefault((account.id, date), Day(account.id, date))

    def add_time(
        self, account: Account, now: float, seconds: float, memory: int, state: Availability
    ) -> None:
        """Record the ``seconds`` until ``now``, as far as the account is that old."""
        begin = max(now - seconds, min(account.since, now))
        account.until, account.in_service = now, state != "out of service"
        for date, part in split_by_day(begin, now, self._zone):
            day = self._day(account, date)
            day.sampled += part
            day.byte_seconds += memory * part
            day.due += part if account.in_service else 0
            day.served += part if state == "serving" else 0
        self.day(account, now).disk = account.disk

    def unsaved(self) -> Ledger:
        """Return a copy of all accounts, and of what is yet to be added to their days."""
        accounts = tuple(map(replace, self._accounts.values()))
        return Ledger(accounts=accounts, days=tuple(map(replace, self._days.values())))

    def take(self) -> Ledger:
        """Return :meth:`unsaved` for a write, which ends with :meth:`finish`."""
        unsaved, self._days = self.unsaved(), {}
        return unsaved

    def finish(self, taken: Ledger, *, is_saved: bool) -> None:
        if is_saved:
            for account in taken.accounts:
                if account.deleted and self._accounts.get(account.id) == account:
                    del self._accounts[account.id]
            return
        for day in taken.days:
            if later := self._days.get((day.account, day.day)):
                day.add(later)
            self._days[day.account, day.day] = day
