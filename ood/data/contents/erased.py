"""Looks whether a site's own start has deleted the data that was just restored."""

from __future__ import annotations

from contextlib import suppress
from shlex import quote

from twisted.internet.task import deferLater

from ood.data.contents.saving import Saver
from ood.detect.schema.facts import StartupFacts
from ood.errors import OodError
from ood.model.copies import Gap
from ood.model.document import App
from ood.model.engines import REDIS
from ood.model.tables import has_own_tables

SEEDING_SECONDS = 2.0
"""Time for a server that listens before it runs its seeds."""


class StartWatch:
    """Compares a site's rows before and after its start, if it has the means to empty tables."""

    def __init__(self, saver: Saver, name: str) -> None:
        self._saver, self._name = saver, name
        self._causes: list[str] = []
        self._before: dict[str, int] = {}

    async def begin(self, app: App) -> None:
        if app.running and app.is_program:
            startup = (await self._saver.facts(self._name, app)).startup
            self._causes = [erasing_start(startup)] if startup.erases else []
            self._before = await self._rows() if startup.may_erase else {}

    async def result(self) -> tuple[list[str], list[Gap]]:
        """Return notes, and a gap for a loss that was seen. Rows in SQLite aren't counted."""
        causes, is_lost = [*self._causes], False
        if any(self._before.values()):
            await deferLater(self._saver.clock, SEEDING_SECONDS)
            now = await self._rows()
            if tables := [table for table in now if now[table] < self._before.get(table, 0)]:
                causes.append(f"since its start, rows are missing in {', '.join(tables)}")
                is_lost = True
        hint = recovery(self._name)
        if is_lost:
            return [], [Gap(app=self._name, text="; ".join(causes), hint=hint)]
        return [f"warning: {cause}; {hint}" for cause in causes], []

    async def _rows(self) -> dict[str, int]:
        databases, found = self._saver.databases, dict[str, int]()
        for login in (login for login in databases.of(self._name) if login.engine != REDIS):
            with suppress(OodError):
                found |= await databases.engine(login.engine).counts(login)
        return {table: rows for table, rows in found.items() if has_own_tables([table])}


def erasing_start(startup: StartupFacts) -> str:
    return f"it seems to drop or empty tables each time it starts ({startup.erases})"


def recovery(app: str, restore: str = "") -> str:
    """Say how an app whose start erases gets its data back, which comes with that release.

    :param restore: the command that brings it; by default the user's last one.
    """
    stop, rest = f"ood stop {quote(app)}", f"ood update {quote(app)} && ood start {quote(app)}"
    lead = "if that isn't intended, first correct its sources or variables"
    if restore:
        return f"{lead}. Then, for the earlier data: {stop} && {restore} && {rest}"
    return f"{lead}. Then run {stop}, repeat this command, and run: {rest}"
