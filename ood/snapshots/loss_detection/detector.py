"""Reads the tables, columns and row counts of all of an app's databases, before and after a stage.

Only an exact watch costs more as the data grows. An unreadable database never fails a command.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

from twisted.internet import defer
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.background import InThread, with_timeout
from ood.deploy.releases.rowcounts import count_rows
from ood.errors import OodError
from ood.interfaces.data import IDatabases, IDescribingEngine
from ood.model.data.engines import REDIS
from ood.model.document import App
from ood.model.logins import Login
from ood.snapshots.core.losses import HALF, TableChanges, TableStats, compare_table_stats
from ood.snapshots.inventory import app_trees
from ood.snapshots.loss_detection import sqlite_files
from ood.system.accounts import find_account

READ_SECONDS_MAX = 10.0
"""Timeout for one database. A restart must not wait for the locks of the workers it replaces."""
EXACT_SECONDS_MAX = 300.0
"""The same for counting all rows, where a command waits for a whole dump anyway."""

StatsReader = Callable[[], Coroutine[Any, Any, Mapping[str, TableStats | str]]]
"""Returns the contents of some databases by name, or why one can't be read."""

_log = Logger()


@dataclass
class LossWatch:
    """Compares an app's databases with an earlier reading, to find lost rows and columns.

    :ivar readers: functions that return the current row counts and columns, by database.
    :ivar before: the earlier reading.
    :ivar faults: describes the databases that couldn't be read.
    :ivar found: the changes that the last :meth:`during` block caused.
    :ivar losses: warnings that describe ``found``.
    :ivar is_compared: whether such a block has ended, so that ``found`` is valid.
    """

    readers: list[StatsReader] = field(default_factory=list)
    before: Mapping[str, TableStats] = field(default_factory=dict)
    faults: dict[str, str] = field(default_factory=dict)
    found: TableChanges = field(default_factory=TableChanges)
    losses: list[str] = field(default_factory=list)
    is_compared: bool = False

    @property
    def is_intact(self) -> bool:
        """Whether all databases were compared, and none lacks even a row."""
        return self.is_compared and not (self.faults or self.losses or self.found.has_shrunk)

    @property
    def has_rows(self) -> bool:
        return any(any(contents.rows.values()) for contents in self.before.values())

    async def read(self, readers: list[StatsReader]) -> dict[str, TableStats]:
        found = {}
        for reader in readers:
            for name, result in (await reader()).items():
                if isinstance(result, str):
                    self.faults[name] = f"can't check {name} for lost data: {result}"
                    _log.warn("{fault}", fault=self.faults[name])
                else:
                    found[name] = result
        return found

    async def changes(self, share: float = HALF) -> TableChanges:
        """Compare the databases with their state when the watch began."""
        before = {name: contents for name, contents in self.before.items() if contents.tables}
        after = await self.read(self.readers) if before else {}
        pairs = ((before[name], after[name]) for name in before if name in after)
        return compare_table_stats(pairs, share)

    @asynccontextmanager
    async def during(
        self, stage: str, warn: Callable[[str], None], share: float
    ) -> AsyncIterator[None]:
        """Warn of what a block loses, even if it fails."""
        try:
            yield
        except (OodError, defer.CancelledError):
            await self._report(stage, warn, share)
            raise
        await self._report(stage, warn, share)

    async def _report(self, stage: str, warn: Callable[[str], None], share: float) -> None:
        self.found = await self.changes(share)
        lead = "warning: " if self.found.rows or self.found.gone else ""  # not for a new type
        self.losses = [lead + text for text in self.found.losses(stage)]
        self.is_compared = True
        for text in (*self.losses, *(self.faults.values() if share < HALF else ())):
            warn(text)


@dataclass(frozen=True)
class LossDetector:
    """Reads an app's row counts and columns as a baseline for detecting data loss.

    :ivar apps: directory with all apps' files.
    """

    apps: Path
    databases: IDatabases
    clock: IReactorTime
    in_thread: InThread

    async def watch(self, name: str, app: App, exact: bool) -> LossWatch:
        """Begin to watch an app's databases and SQLite files.

        The files keep their paths during an update, which leaves links in the old release.
        """
        watch = await self.watch_servers(name, {}, exact=exact)
        if app.is_program:
            trees = [*app_trees(self.apps, name, app).values()]
            try:
                account = find_account(app.user, app.group)
            except OodError:  # it can't run here, so it has no files to lose
                return watch
            if paths := await self.in_thread(sqlite_files.find_databases, trees, account):

                async def read() -> Mapping[str, TableStats | str]:
                    return dict(
                        await self.in_thread(sqlite_files.read_table_stats, paths, account, exact)
                    )

                watch.readers.append(read)
                watch.before = {**watch.before, **await watch.read([read])}
        return watch

    async def watch_servers(
        self, name: str, counted: Mapping[str, Mapping[str, int]], *, exact: bool = False
    ) -> LossWatch:
        """Begin to watch an app's databases, without its SQLite files.

        :param counted: rows by engine and table, for databases that needn't be read now.
        """
        watch, before = LossWatch(), dict[str, TableStats]()
        for login in self.databases.of(name):
            if login.engine == REDIS:  # it has no tables, and apps flush their caches
                continue
            title = f"the {login.engine} database {login.database}"
            watch.readers.append(reader := partial(self._read, title, login, exact))
            if (rows := counted.get(login.engine)) is None:
                before |= await watch.read([reader])
            else:
                before[title] = TableStats(rows, {})
        watch.before = before
        return watch

    async def _read(self, title: str, login: Login, exact: bool) -> Mapping[str, TableStats | str]:
        seconds = EXACT_SECONDS_MAX if exact else READ_SECONDS_MAX
        try:
            return {title: await with_timeout(self._contents(login, exact), seconds, self.clock)}
        except defer.TimeoutError:
            return {title: f"it didn't answer within {seconds:g} s"}
        except OodError as error:
            return {title: error.message}

    async def _contents(self, login: Login, exact: bool) -> TableStats:
        engine = self.databases.engine_of(login)
        rows = await (engine.counts(login) if exact else count_rows(self.databases, login))
        describing = IDescribingEngine(engine, None)
        columns = await describing.column_types(login) if describing and rows else {}
        return TableStats(rows, columns, exact)
