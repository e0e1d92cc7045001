"""Says what a site lacks of its databases, which its home page often doesn't show."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from shlex import quote

from ood.control.parts import Parts
from ood.detect.core.databases import SQL, SiteDatabases, advice
from ood.detect.core.migrations import is_journal
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.directory import Directory
from ood.errors import OodError
from ood.interfaces.data import IDatabases
from ood.model.document import App
from ood.model.remarks import NOT_READY


async def unreadiness(parts: Parts, name: str) -> list[str]:
    """Return what the build of an app's release has found missing, as far as it still is."""
    app, databases = parts.store.document.apps.get(name), parts.databases
    if app is None or app.release is None or not app.is_program or databases is None:
        return []
    records = (record for record in parts.releases.listed(name, app.release) if record.current)
    if (record := next(records, None)) is None:
        return []
    missing = {*record.missing_databases} - {*databases.engines(name)}
    if missing:
        missing &= {*await parts.in_thread(_needed, parts.releases.placed(name, app))}
    found = [advice(name, engine) for engine in sorted(missing)]
    if record.tables and record.tables.failure and not await _has_tables(databases, name):
        found.append(f"its database has no tables. To try again: ood update {quote(name)}")
    return [f"{NOT_READY}: {text}" for text in found]


async def unusable_databases(parts: Parts, name: str) -> list[str]:
    """Return a warning for each database of an app that refuses its login, or doesn't answer."""
    found = []
    for login in parts.databases.of(name) if parts.databases else ():
        assert parts.databases is not None, "it has a login"
        engine = parts.databases.engine(login.engine)
        try:
            await engine.check(login)
        except OodError as error:
            found.append(f"its database in {engine.title} can't be used: {error.message}")
    return found


def _needed(placed: App) -> Collection[str]:
    try:
        project = Project(Directory(Path(placed.cwd), confined=True))
        return SiteDatabases(project).needs(placed.env).engines
    except BrokenPackageError:
        return ()


async def _has_tables(databases: IDatabases, name: str) -> bool:
    """Whether the site has got tables in another way, as far as ood can see."""
    try:
        for login in databases.of(name):
            if login.engine in SQL:
                return not all(map(is_journal, await databases.engine(login.engine).counts(login)))
    except OodError:
        return True
    return True
