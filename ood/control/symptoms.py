"""Looks at a running site for signs that it can't save anything, which its home page hides."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import suppress
from itertools import islice
from pathlib import Path
from shlex import quote

from ood.control.parts import Parts
from ood.detect.core.databases import SQL
from ood.detect.core.inserts import Columns, Inserts, renaming
from ood.detect.core.migrations import has_own_tables
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.core.schematools import Sources
from ood.detect.directory import Directory
from ood.errors import OodError
from ood.interfaces.data import IDescribingEngine
from ood.model.document import App
from ood.model.logins import Login
from ood.model.remarks import NOT_READY
from ood.procmon.core.causes import last_error
from ood.procmon.core.nodeerrors import NO_COLUMN, NO_SQLITE, NO_TABLE

LOGGED = "it runs, but its log shows that"
"""Beginning of the warning of an error that an app has survived."""
INSERTS_SHOWN = 3
"""Statements to name; further ones usually have the same cause."""


async def logged_faults(parts: Parts, name: str, *, with_any: bool = False) -> list[str]:
    """Return the error of a database that an app's present workers have logged.

    :param with_any: whether to return their last error otherwise, whatever it is.
    """
    placed, first_start = _running(parts, name), parts.first_start
    if placed is None or first_start is None:
        return []
    log = await first_start.workers_log(name, parts.apps.find(name))
    cause = first_start.logged_cause(name, placed, log)
    if cause is None:
        error = last_error(log) if with_any else ""
        return [f"its last error (see: ood log {quote(name)}): {error}"] if error else []
    is_missing = True if cause.kind == NO_SQLITE else None
    if cause.kind in (NO_TABLE, NO_COLUMN) and (login := _sql_login(parts, name)):
        columns = await _columns(parts, login)
        is_missing = None if columns is None else _lacks(columns, cause.kind, cause.text)
    if is_missing is False:
        return []
    return [f"{f'{NOT_READY}:' if is_missing else LOGGED} {cause.text}; {cause.advice}"]


def _lacks(columns: Columns, kind: str, text: str) -> bool | None:
    """Whether what an error names is still missing; None if the error doesn't say enough."""
    *outer, missing = text.rpartition(": ")[2].split(".")
    pairs = {(table.rpartition(".")[2], column) for table, column in columns}
    if kind == NO_TABLE:
        return all(table != missing for table, _ in pairs)
    tables: Collection[str] = {table for table, column in pairs if column == missing}
    if not tables:
        return True
    return False if outer and outer[-1] in tables else None


async def failing_inserts(parts: Parts, name: str) -> list[str]:
    """Say if a site's code writes to tables or columns that its database lacks.

    Once the database has rows, that is only a warning: the code may never run.
    """
    placed, login = _running(parts, name), _sql_login(parts, name)
    if placed is None or login is None or login.external:
        return []
    sources = Sources(Project(Directory(Path(placed.cwd), confined=True)), with_nested=False)
    places: dict[str, str] = {}
    with suppress(BrokenPackageError):
        inserts: Inserts = await parts.in_thread(Inserts, sources, login.engine)
        if inserts.are_known and (columns := await _columns(parts, login)) is not None:
            places = await parts.in_thread(inserts.failing, login.database, columns)
    named = [f"{what} ({place})" for what, place in islice(places.items(), INSERTS_SHOWN)]
    if not named:
        return []
    remedy = f"change its tables by hand: ood database shell {quote(name)}"
    statements = [renaming(what, login.engine) for what in places]
    if all(statements):
        remedy = f"rename: echo {quote('; '.join(statements))} | ood database shell {quote(name)}"
    grade = "warning" if await _has_rows(parts, login) else NOT_READY
    return [
        f"{grade}: saving will fail, because its code writes to {', and to '.join(named)}. "
        f"Correct its sources, or {remedy}"
    ]


async def _has_rows(parts: Parts, login: Login) -> bool:
    """Whether a site's own tables have any; true if ood can't look."""
    assert parts.databases is not None, "it has a login"
    with suppress(OodError):
        counts = await parts.databases.engine(login.engine).counts(login)
        return has_own_tables(table for table, rows in counts.items() if rows)
    return True


def _running(parts: Parts, name: str) -> App | None:
    app = parts.store.document.apps.get(name)
    return parts.releases.placed(name, app) if app and app.running and app.is_program else None


def _sql_login(parts: Parts, name: str) -> Login | None:
    """Return that of a site's SQL database, if it has exactly one."""
    logins = parts.databases.of(name) if parts.databases else ()
    found = [login for login in logins if login.engine in SQL]
    return found[0] if len(found) == 1 else None


async def _columns(parts: Parts, login: Login) -> Columns | None:
    assert parts.databases is not None, "it has a login"
    engine = parts.databases.engine(login.engine)
    if IDescribingEngine.providedBy(engine):
        with suppress(OodError):
            return await IDescribingEngine(engine).column_types(login)
    return None
