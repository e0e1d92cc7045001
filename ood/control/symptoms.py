"""Looks at a running site for signs that it can't save anything, which its home page hides."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from itertools import islice
from pathlib import Path
from shlex import quote

from ood.control.parts import Parts
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.databases.needs import SQL
from ood.detect.directory import Directory
from ood.detect.orms.tools import Sources
from ood.detect.schema.inserts import Columns, Inserts, renaming
from ood.detect.schema.migrations import has_own_tables
from ood.errors import OodError
from ood.interfaces.data import IDescribingEngine
from ood.model.document import App
from ood.model.logins import Login
from ood.procmon.core.causes import Cause, explain_page, last_error
from ood.procmon.core.missing import is_still_missing
from ood.procmon.core.nodeerrors import NO_COLUMN, NO_SQLITE, NO_TABLE

LOGGED = "it runs, but its log shows that"
"""Beginning of the warning of an error that an app has survived."""
IMPLIED = frozenset({"createdat", "updatedat", "deletedat"})
"""Columns that an ORM uses although no model names them."""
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
    is_mended = await _is_missing(parts, name, cause, log) is False
    return [] if is_mended else [f"{LOGGED} {cause.text}; {cause.advice}"]


async def missed_in_log(parts: Parts, name: str, since: str) -> list[str]:
    """Return the table, column or SQLite file that an app's log names, if it is still missing.

    :param since: the first time to read of; if empty, the start of the app's youngest worker.
    """
    placed, first_start = _running(parts, name), parts.first_start
    if placed is None or first_start is None:
        return []
    app = parts.apps.find(name)
    log = await first_start.workers_log(name, app, since)
    cause = explain_page(name, log)
    if cause is not None and cause.kind == NO_SQLITE:  # only new workers can show its repair
        cause = first_start.logged_cause(name, placed, await first_start.workers_log(name, app))
    if cause is None or not await _is_missing(parts, name, cause, log):
        return []
    return [f"{cause.text}; {cause.advice}"]


async def _is_missing(parts: Parts, name: str, cause: Cause, log: Sequence[str]) -> bool | None:
    """Whether an app lacks what an error names; None if that can't be known."""
    if cause.kind not in (NO_TABLE, NO_COLUMN):
        return True if cause.kind == NO_SQLITE else None
    placed, login = _running(parts, name), _sql_login(parts, name)
    if placed is None or login is None or (columns := await _columns(parts, login)) is None:
        return None
    is_lacking = is_still_missing(columns, cause, log)
    if is_lacking and cause.kind == NO_COLUMN:
        column = cause.text.rpartition(": ")[2].rpartition(".")[2]
        return await parts.in_thread(_is_in_sources, placed, column) or None
    return is_lacking


def _is_in_sources(placed: App, column: str) -> bool:
    """Whether a column is one of the site's own; a visitor can ask to sort by any other."""
    sources, word = _sources(placed), column.replace("_", "").lower()
    texts = (*sources.code.values(), *map(sources.project.text, sources.named(r"\.prisma\Z")))
    return word in IMPLIED or any(
        word.removesuffix("id") in text.replace("_", "").lower() for text in texts
    )


def _sources(placed: App) -> Sources:
    return Sources(Project(Directory(Path(placed.cwd), confined=True)), with_nested=False)


async def failing_inserts(parts: Parts, name: str) -> tuple[list[str], list[str]]:
    """Say if a site's code writes to tables or columns that its database lacks.

    :return: causes, and warnings: once the database has rows, the code may never run.
    """
    placed, login = _running(parts, name), _sql_login(parts, name)
    if placed is None or login is None or login.external:
        return [], []
    places: dict[str, str] = {}
    with suppress(BrokenPackageError):
        inserts: Inserts = await parts.in_thread(Inserts, _sources(placed), login.engine)
        if inserts.are_known and (columns := await _columns(parts, login)) is not None:
            places = await parts.in_thread(inserts.failing, login.database, columns)
    named = [f"{what} ({place})" for what, place in islice(places.items(), INSERTS_SHOWN)]
    if not named:
        return [], []
    remedy = f"change its tables by hand: ood database shell {quote(name)}"
    statements = [renaming(what, login.engine) for what in places]
    if all(statements):
        remedy = f"rename: echo {quote('; '.join(statements))} | ood database shell {quote(name)}"
    cause = (
        f"saving will fail, because its code writes to {', and to '.join(named)}. "
        f"Correct its sources, or {remedy}"
    )
    return ([], [f"warning: {cause}"]) if await _has_rows(parts, login) else ([cause], [])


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
