"""Protects the data of sites whose servers may change their tables as they start.

An ORM that makes the tables match its models drops each column that the models lack, so even a
return to earlier code can destroy data.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from shlex import join

from ood.control.datacopies import DataCopies
from ood.control.parts import Parts
from ood.deploy.releases.tables import listed
from ood.detect.core.databases import SQL
from ood.detect.core.pitfalls import may_reshape
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.core.schematools import Sources, all_migrations
from ood.detect.directory import Directory
from ood.errors import OodError, UnsafeError, WorkerError
from ood.interfaces.data import IDescribingEngine
from ood.model.document import App
from ood.model.release import OWN_DIRECTORY

Types = Mapping[tuple[str, str], str]


class Reshaping:
    def __init__(self, parts: Parts, copies: DataCopies) -> None:
        self._copies = copies
        self._releases, self._databases = parts.releases, parts.databases
        self._in_thread = parts.in_thread

    async def is_possible(self, name: str, app: App) -> bool:
        """Whether an app may do so with these settings, which name its release."""
        if not app.is_program:
            return False
        project = self._project(name, app)
        with suppress(BrokenPackageError):
            return bool(await self._in_thread(may_reshape, project, app.interpreter, app.script))
        return False

    def _project(self, name: str, app: App) -> Project:
        return Project(Directory(Path(self._releases.placed(name, app).cwd), confined=True))

    async def kept_migrations(self, name: str, current: App, earlier: App) -> list[str]:
        """Warn of the migrations that an earlier release doesn't know, and that stay applied."""
        if not (current.is_program and earlier.is_program):
            return []
        now, then = self._project(name, current), self._project(name, earlier)
        later: list[str] = await self._in_thread(
            lambda: [path for path in all_migrations(Sources(now)) if not then.has(path)]
        )
        if not later:
            return []
        ways = [f"return: {join(('ood', 'rollback', name, current.release or OWN_DIRECTORY))}"]
        copies = self._copies.listed(name)
        if any(copy.release == (earlier.release or "") and not copy.partial for copy in copies):
            command = join(("ood", "rollback", name, earlier.release or OWN_DIRECTORY, "--data"))
            ways.append(f"go back to its data of that time, too: {command}")
        return [
            f"warning: the database of {name} keeps the changes of later migrations: "
            f"{listed(later)}. If this release fails with them, {'; or '.join(ways)}"
        ]

    async def roll_back(
        self, name: str, activate: Callable[[], Awaitable[list[str]]], *, overwrite: bool
    ) -> list[str]:
        """Activate an earlier release whose server may drop the columns that it doesn't know."""
        remarks: list[str] = []
        risk = f"the earlier release of {name} may drop columns as it starts"
        try:
            undo = await self._copies.before_rollback(name, remarks.append)
        except OodError as error:
            if not overwrite:
                raise UnsafeError(f"{risk}, and no copy can be kept: {error.message}") from None
            undo = ""
        way_back = f"for the data from before the rollback: {undo}" if undo else "it has no copy"
        try:
            async with self.watched(name, remarks.append):
                remarks += await activate()
        except WorkerError as error:
            hint = "; ".join(filter(None, (error.hint, *remarks, f"{risk}; {way_back}")))
            raise WorkerError(error.message, hint, error.log) from None
        return [*remarks, f"{risk}; {way_back}"]

    @asynccontextmanager
    async def watched(self, name: str, warn: Callable[[str], None]) -> AsyncIterator[None]:
        """Warn of the columns that are removed or converted in the block, if they had rows."""
        before = await self._types(name, only_filled=True)
        try:
            yield
        except OodError:  # a server may sync its tables, and then fail
            await self._compare(name, before, warn)
            raise
        await self._compare(name, before, warn)

    async def _compare(self, name: str, before: Types | None, warn: Callable[[str], None]) -> None:
        after = await self._types(name) if before else None
        changed = [
            f"{table}.{column} ({f'from {kind} to {now}' if now else 'removed'})"
            for (table, column), kind in (before or {}).items()
            if after is not None and (now := after.get((table, column))) != kind
        ]
        if changed:
            warn(
                "warning: as it started, its server has changed columns, which may have lost "
                f"their values: {listed(changed)}"
            )

    async def _types(self, name: str, *, only_filled: bool = False) -> Types | None:
        """Return the types by table and column; None if they can't be known."""
        for login in self._databases.of(name) if self._databases else ():
            assert self._databases is not None, "it has a login"
            engine = self._databases.engine(login.engine)
            if login.engine in SQL and IDescribingEngine.providedBy(engine):
                with suppress(OodError):
                    types = await IDescribingEngine(engine).column_types(login)
                    if not only_filled:
                        return types
                    rows = await engine.counts(login)
                    return {place: kind for place, kind in types.items() if rows.get(place[0])}
        return None
