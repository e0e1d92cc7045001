"""Checks that a saved app can be restored, by restoring it into temporary locations."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager
from pathlib import Path
from threading import Event

from ood.errors import OodError
from ood.interfaces.data import IDatabases, IStagingEngine
from ood.model.logins import Login
from ood.snapshots.copying import sqlite, tree_jobs
from ood.snapshots.copying.tree_copier import check_sqlite_copies
from ood.snapshots.inventory import CWD, DATA, RELEASE
from ood.snapshots.saved_app import SavedAppDirectory, SavedDatabase
from ood.system.requirements import allow_extensions

TEMPORARY = ".check-"
"""Prefix of temporary directories, which the next ood removes if this one is stopped."""


class DamagedSavedAppError(OodError):
    """A saved app can't be restored."""

    code = "damaged"


def check_saved_files(saved: SavedAppDirectory, scratch: Path, interrupt: Event) -> None:
    """Verify a backup's files and SQLite databases by a trial restore; blocks on the disk.

    :param scratch: temporary directory for the copy, which is made of hard links if possible.
    """
    saved.read_settings(saved.read_info().name)
    scratch.mkdir(exist_ok=True, mode=0o700)
    for tree in (RELEASE, CWD, DATA):
        if not saved.tree(tree).is_dir():
            continue
        directory = tempfile.mkdtemp(prefix=TEMPORARY, dir=scratch)
        try:
            _check_tree(saved, tree, directory, interrupt)
        finally:
            tree_jobs.remove(directory, interrupt)


def _check_tree(saved: SavedAppDirectory, tree: str, directory: str, interrupt: Event) -> None:
    recorded = saved.tree_summary(tree)
    found = tree_jobs.copy_saved_tree(saved.tree(tree), directory, interrupt, spent=True)
    if found.files != recorded.files:
        raise DamagedSavedAppError(
            f"the saved {tree} has {found.files} files instead of {recorded.files}"
        )
    try:
        check_sqlite_copies(directory, recorded)
    except sqlite.DamagedDatabaseError as error:
        raise DamagedSavedAppError(error.message) from None


def check_row_counts(
    database: str, recorded: Mapping[str, tuple[int, int]], found: Mapping[str, int]
) -> None:
    """Compare a database's row counts at the time of saving with those after loading.

    :param database: a description of the database for error messages.
    :param recorded: numbers by table before and after saving, because visitors may have written
        meanwhile.
    :raises DamagedSavedAppError: a table is missing, or its count is outside that range.
    """
    for table, span in recorded.items():
        rows = found.get(table)
        if rows is None:
            raise DamagedSavedAppError(f"{database} has no table {table}")
        if not min(span) <= rows <= max(span):
            raise DamagedSavedAppError(
                f"{database} has {rows} rows in {table} instead of {span[0]}"
            )


async def check_saved_database(
    databases: IDatabases, database: SavedDatabase, dump: Path, extensions: Sequence[str]
) -> None:
    """Load a dump into a temporary database, by the steps of a restore, and compare the result."""
    async with scratch_database(databases, database.engine) as login:
        await allow_extensions(databases, login, dump, extensions)
        await load_and_compare(databases, login, database, dump)


async def load_and_compare(
    databases: IDatabases, login: Login, database: SavedDatabase, dump: Path
) -> Sequence[str]:
    """Load a dump and check the database's content against it; return the engine's remarks."""
    engine = databases.engine_of(login)
    remarks = await engine.load(login, dump)
    if IStagingEngine.providedBy(engine):
        await IStagingEngine(engine).compare(login, dump)
    if database.rows:
        check_row_counts(f"the database {database.name}", database.rows, await engine.counts(login))
    return remarks or ()


@asynccontextmanager
async def scratch_database(databases: IDatabases, engine: str) -> AsyncIterator[Login]:
    """Yield an empty database that is removed after the block."""
    login = await databases.scratch(engine)
    try:
        yield login
    finally:
        await databases.discard(login)
