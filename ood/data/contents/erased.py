"""Looks whether a site's own start has deleted the data that was just restored."""

from __future__ import annotations

from contextlib import suppress
from pathlib import Path

from twisted.internet.task import deferLater

from ood.data.contents.saving import Saver
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.core.scripts import start_command
from ood.detect.databases.connections import REDIS
from ood.detect.directory import Directory
from ood.detect.orms.tools import Sources
from ood.detect.schema.erasing import may_erase
from ood.detect.schema.migrations import has_own_tables
from ood.detect.schema.pitfalls import erasures, recovery
from ood.errors import OodError
from ood.model.copies import Gap
from ood.model.document import App
from ood.model.release import placed

SEEDING_SECONDS = 2.0
"""Time for a server that listens before it runs its seeds."""


class StartWatch:
    """Compares a site's rows before and after its start, if it has the means to empty tables."""

    def __init__(self, saver: Saver, name: str) -> None:
        self._saver, self._name = saver, name
        self._causes: list[str] | None = None
        self._before: dict[str, int] = {}

    async def begin(self, app: App) -> None:
        if app.running and app.is_program:
            running = placed(str(self._saver.apps), self._name, app)
            self._causes = await self._saver.in_thread(_causes, running)
            self._before = {} if self._causes is None else await self._rows()

    async def result(self) -> tuple[list[str], list[Gap]]:
        """Return notes and gaps. Rows in SQLite aren't counted, so its code decides."""
        causes, is_lost = [*(self._causes or ())], not self._before
        if any(self._before.values()):
            await deferLater(self._saver.clock, SEEDING_SECONDS)
            now = await self._rows()
            if tables := [table for table in now if now[table] < self._before.get(table, 0)]:
                causes.append(f"since its start, rows are missing in {', '.join(tables)}")
                is_lost = True
        hint = recovery(self._name)
        if causes and is_lost:
            return [], [Gap(app=self._name, text="; ".join(causes), hint=hint)]
        return [f"warning: {cause}; {hint}" for cause in causes], []

    async def _rows(self) -> dict[str, int]:
        databases, found = self._saver.databases, dict[str, int]()
        for login in (login for login in databases.of(self._name) if login.engine != REDIS):
            with suppress(OodError):
                found |= await databases.engine(login.engine).counts(login)
        return {table: rows for table, rows in found.items() if has_own_tables([table])}


def _causes(running: App) -> list[str] | None:
    """Return what a site's start certainly erases; None if it has no means to."""
    sources = Sources(Project(Directory(Path(running.cwd), confined=True)))
    with suppress(BrokenPackageError):
        start = start_command(sources.project, running.interpreter, running.script or "")
        if may_erase(sources, start):
            return erasures(sources, start)
    return None
