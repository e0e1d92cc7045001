"""Protects the data of sites whose servers may change their tables as they start.

An ORM that makes the tables match its models drops each column that the models lack, so even a
return to earlier code can destroy data. A seed may empty tables at each start.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Mapping
from contextlib import asynccontextmanager, nullcontext, suppress
from shlex import join
from typing import NamedTuple

from ood.control.datacopies import DataCopies
from ood.control.parts import Parts
from ood.data.contents.erased import erasing_start, recovery
from ood.detect.schema.facts import StartupFacts
from ood.errors import OodError, UnsafeError, WorkerError
from ood.interfaces.data import IDescribingEngine
from ood.model.copies import rollback_command
from ood.model.document import App
from ood.model.engines import MONGODB, SQL
from ood.model.logins import Login
from ood.model.release import OWN_DIRECTORY
from ood.model.tables import fallen_rows, has_own_tables, listed

ROWS_LOST = "warning: its server's start, or a visitor meanwhile, has deleted rows in"


class _Content(NamedTuple):
    """:ivar rows: their numbers by table.
    :ivar types: by table and column.
    """

    rows: Mapping[str, int]
    types: Mapping[tuple[str, str], str]


class Reshaping:
    def __init__(self, parts: Parts, copies: DataCopies) -> None:
        self._copies = copies
        self._databases, self._facts = parts.databases, parts.facts

    async def is_possible(self, name: str, app: App) -> bool:
        """Whether an app may do so with these settings, which name its release."""
        startup = await self._startup(name, app)
        return startup.may_reshape or startup.may_erase

    async def _startup(self, name: str, app: App) -> StartupFacts:
        if not app.is_program:
            return StartupFacts(may_erase=False, may_reshape=False)
        return (await self._facts(name, app)).startup

    async def _later_migrations(self, name: str, later: App, earlier: App) -> list[str]:
        if not (later.is_program and earlier.is_program):
            return []
        now, then = await self._facts(name, later), await self._facts(name, earlier)
        return sorted({*now.schema.migrations} - {*then.schema.migrations})

    async def kept_migrations(self, name: str, current: App, earlier: App) -> list[str]:
        """Warn of the migrations that an earlier release doesn't know, and that stay applied."""
        later = await self._later_migrations(name, current, earlier)
        if not later:
            return []
        back = ("rollback", name, current.release or OWN_DIRECTORY)
        ways = [
            f"return: {join(('ood', *(('update', current.part_of) if current.part_of else back)))}"
        ]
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
        risk = f"the earlier release of {name} may drop data as it starts"
        try:
            copy = await self._copies.before("the rollback", name, remarks.append)
        except OodError as error:
            if not overwrite:
                raise UnsafeError(f"{risk}, and no copy can be kept: {error.message}") from None
            copy = None
        way_back = "it has no copy"
        if copy is not None:
            await self._copies.conclude(name, copy, is_needed=True)
            way_back = f"for the data from before the rollback: {rollback_command(name, copy.name)}"
        try:
            async with self._watched(name, remarks.append):
                remarks += await activate()
        except WorkerError as error:
            raise _with_remarks(error, *remarks, f"{risk}; {way_back}") from None
        return [*remarks, f"{risk}; {way_back}"]

    @asynccontextmanager
    async def updating(
        self, name: str, old: App, new: App, warn: Callable[[str], None]
    ) -> AsyncIterator[None]:
        """Look at what the first workers of a release do to its databases."""
        later = await self._later_migrations(name, new, old)
        is_watched = later or await self.is_possible(name, new)
        try:
            async with self._watched(name, warn) if is_watched else nullcontext():
                yield
        except WorkerError as error:
            if not later or not (await self._startup(name, old)).refuses_newer_journal:
                raise
            raise _with_remarks(
                error,
                f"warning: if its new migrations have run ({listed(later)}), the previous release "
                "will refuse to start again, as after a reboot. Complete the update soon, or "
                "restore the previous data",
            ) from None

    @asynccontextmanager
    async def restarting(
        self, name: str, app: App, warn: Callable[[str], None]
    ) -> AsyncIterator[None]:
        """Keep a copy while an app that may empty its tables starts, and for good if it does."""
        startup = await self._startup(name, app)  # crash reports use these facts, too
        if app.release is None or not startup.may_erase:
            yield
            return
        remarks: list[str] = []
        # A seed may put back as many rows as it has removed.
        losses = [f"warning: {erasing_start(startup)}"] if startup.erases else []
        contents = [await self._content(login) for login in self._logins(name)]
        if contents and all(one and not any(one.rows.values()) for one in contents):
            for text in losses:  # there is nothing to lose yet
                warn(f"{text}; correct its sources before it has visitors")
            yield
            return
        copy = None
        with suppress(OodError):  # a full disk must not keep a site down
            copy = await self._copies.before("the start", name, remarks.append)
        try:
            async with self._watched(name, losses.append):  # counts anew: a copy takes time
                yield
        finally:
            if copy is not None:
                if tables := await self._copies.fallen(name, copy):
                    losses.append(f"{ROWS_LOST} {listed(tables)}")
                with suppress(OodError):
                    await self._copies.conclude(name, copy, is_needed=bool(losses))
            back = rollback_command(name, copy.name) if copy else ""
            advice = recovery(name, back) if back else "no copy could be kept; see: ood backup list"
            for text in (*losses, *remarks, advice) if losses else ():
                warn(text)

    @asynccontextmanager
    async def _watched(self, name: str, warn: Callable[[str], None]) -> AsyncIterator[None]:
        """Warn of the rows and the filled columns that are removed or converted in the block."""
        before = [(login, await self._content(login)) for login in self._logins(name)]

        async def compare() -> None:
            for login, old in before:
                if old and any(old.rows.values()) and (new := await self._content(login)):
                    for text in _losses(old, new):
                        warn(text)

        try:
            yield
        except OodError:  # a server may sync its tables, and then fail
            await compare()
            raise
        await compare()

    def _logins(self, name: str) -> list[Login]:
        logins = self._databases.of(name) if self._databases else ()
        return [login for login in logins if login.engine in {*SQL, MONGODB}]

    async def _content(self, login: Login) -> _Content | None:
        """Return None if it can't be known."""
        assert self._databases is not None, "it has a login"
        engine = self._databases.engine(login.engine)
        with suppress(OodError):
            describing = IDescribingEngine(engine, None)
            types = await describing.column_types(login) if describing else {}
            return _Content(await engine.counts(login), types)
        return None


def _losses(before: _Content, after: _Content) -> Iterator[str]:
    changed = [
        f"{table}.{column} ({f'from {kind} to {now}' if now else 'removed'})"
        for (table, column), kind in before.types.items()
        if before.rows.get(table) and (now := after.types.get((table, column))) != kind
    ]
    if changed:
        yield (
            "warning: as it started, its server has changed columns, which may have lost their "
            f"values: {listed(changed)}"
        )
    own = {table: rows for table, rows in before.rows.items() if has_own_tables([table])}
    if fallen := fallen_rows(own, after.rows):
        yield f"{ROWS_LOST} {listed(fallen)}"


def _with_remarks(error: WorkerError, *remarks: str) -> WorkerError:
    return WorkerError(error.message, "; ".join(filter(None, (error.hint, *remarks))), error.log)
