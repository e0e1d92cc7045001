"""Says what a site lacks of its databases, which its home page often doesn't show."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from shlex import quote

from twisted.internet.task import deferLater

from ood.common.speed import wait_seconds
from ood.control.parts import Parts
from ood.deploy.releases.envfiles import absent_databases
from ood.deploy.releases.tables import has_tables
from ood.detect.core.project import BrokenPackageError, Project
from ood.detect.databases.connections import MONGODB
from ood.detect.databases.loginadvice import (
    bypasses,
    fixed_login,
    login_warnings,
    old_mongodb_driver,
)
from ood.detect.databases.needs import SQL, SiteDatabases, advice
from ood.detect.databases.tls import required_tls, tls_demands
from ood.detect.directory import Directory
from ood.detect.orms.tools import Sources
from ood.detect.schema.migrations import lacks_schema
from ood.detect.schema.pitfalls import empty_sqlite, no_schema, sqlite_file
from ood.detect.sqlitefiles import empty_database
from ood.errors import OodError
from ood.model.document import App
from ood.model.logins import Login
from ood.model.release import Release, Tables

CREATING_SECONDS = 10.0
"""Time after its start in which a server creates its first table; many listen before that."""
RETRY_SECONDS = 1.0


def _current(parts: Parts, name: str) -> Release | None:
    app = parts.store.document.apps.get(name)
    if app is None or app.release is None or not app.is_program:
        return None
    records = parts.releases.listed(name, app.release)
    return next((record for record in records if record.current), None)


async def _missing_databases(parts: Parts, name: str) -> list[str]:
    """Return advice for each database that an app's release needs, and still doesn't have."""
    record = _current(parts, name)
    if record is None or parts.databases is None:
        return []
    engines = {*record.missing_databases, *(record.tables or Tables()).engines}
    if missing := engines - {*parts.databases.engines(name)}:
        placed = parts.releases.placed(name, parts.store.document.app(name))
        missing &= {*await _needed(parts, placed, missing)}
    return [advice(name, engine) for engine in sorted(missing)]


async def unreadiness(parts: Parts, name: str) -> list[str]:
    """Return what the build of an app's release has found missing, as far as it still is."""
    record, databases = _current(parts, name), parts.databases
    if record is None or databases is None:
        return []
    tables, found = record.tables or Tables(), await _missing_databases(parts, name)
    placed = parts.releases.placed(name, parts.store.document.app(name))
    if tables.lacks_schema and not await has_tables(databases, name):
        warning: str = await parts.in_thread(no_schema, Sources(_site(placed).project), name)
        found.append(warning.removeprefix("warning: "))
    else:
        found += await failed_tables(parts, name)
    if tables.is_left_to_server and await _stays_empty(parts, name):
        found.append(
            f"its server has created no tables. To have ood create them: ood update {quote(name)}"
        )
    if not found and {*SQL, MONGODB}.isdisjoint(databases.engines(name)):
        with suppress(BrokenPackageError):
            found += await parts.in_thread(_sqlite_faults, name, placed)
    return found + await _login_faults(parts, name, record)


async def failed_tables(parts: Parts, name: str) -> list[str]:
    """Return why the build of an app's release has created no tables, while there are none."""
    record = _current(parts, name)
    failure = record.tables.failure if record and record.tables else ""
    if not failure or parts.databases is None or await has_tables(parts.databases, name):
        return []
    return [f"its database has no tables: {failure}. To try again: ood update {quote(name)}"]


async def _stays_empty(parts: Parts, name: str) -> bool:
    """Whether a database has no tables, although the site's workers have had the time."""
    assert parts.databases is not None, "the caller has checked it"
    workers = parts.apps.find(name).status().workers
    uptimes = [worker.uptime_ms / 1000 for worker in workers if worker.state == "online"]
    if not uptimes:
        return False
    deadline = parts.clock.seconds() + wait_seconds(CREATING_SECONDS) - max(uptimes)
    while not await has_tables(parts.databases, name):
        if parts.clock.seconds() >= deadline:
            return True
        await deferLater(parts.clock, wait_seconds(RETRY_SECONDS))
    return False


def _sqlite_faults(name: str, placed: App) -> list[str]:
    """Return advice if a site's SQLite file is empty, and its server won't create the tables."""
    site, values = _site(placed), [value.removeprefix("file:") for value in placed.env.values()]
    if any(value.startswith("libsql:") for value in values):
        return []
    named = (value for value in values if value.startswith("/") and Path(value).suffix)
    sources = Sources(site.project)
    opened = sqlite_file(sources) if site.is_in_files() else ""
    places = filter(None, (*named, placed.cwd, placed.env.get("HOME")))
    file = empty_database(places, opened and f"{placed.cwd}/{opened}")
    if not file or not (site.is_in_files() or any(sources.containing("node:sqlite"))):
        return []
    if not lacks_schema(site.project):
        return []
    return [empty_sqlite(sources, name, file.removeprefix(f"{placed.cwd}/"))]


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


async def empty_databases(parts: Parts, name: str) -> list[str]:
    """Warn of a database without tables: a package of the site may need some that ood can't see."""
    if parts.databases is None or await has_tables(parts.databases, name):
        return []
    return [
        "its database has no tables so far. Unless the site creates them when it needs them, its "
        "README may name a command for that; see: ood help run"
    ]


def _site(placed: App) -> SiteDatabases:
    return SiteDatabases(Project(Directory(Path(placed.cwd))))  # its .env may be a link


async def _needed(parts: Parts, placed: App, absent: Collection[str]) -> Collection[str]:
    """:param absent: engines whose placeholders lead nowhere, as after a database's removal."""
    assert parts.databases is not None, "the caller has checked it"
    known = [
        key for key, text in placed.env.items() if all(f"{{{one}." not in text for one in absent)
    ]
    try:
        site: SiteDatabases = await parts.in_thread(SiteDatabases.examined, _site(placed).project)
        gone = await absent_databases(site, parts.databases, placed.user, absent)
        return site.needs(known, gone).engines
    except BrokenPackageError:
        return ()


async def _login_faults(parts: Parts, name: str, record: Release) -> list[str]:
    """Return why a site can't save anything in its databases.

    Such a site usually starts and shows its pages nevertheless. Saved data disproves a fault.
    """
    assert parts.databases is not None, "the caller has checked it"
    placed = parts.releases.placed(name, parts.store.document.app(name))
    suspects = {*record.unused_databases, *record.missing_databases}
    found: list[str] = []
    for login in parts.databases.of(name):
        if login.engine in {*SQL, MONGODB}:
            with suppress(OodError, BrokenPackageError):
                is_suspect = login.engine in suspects
                faults = await parts.in_thread(_in_sources, name, placed, login, is_suspect)
                counts = await parts.databases.engine(login.engine).counts(login) if faults else {}
                found += () if any(counts.values()) else faults
    return found


def _in_sources(name: str, placed: App, login: Login, is_suspect: bool) -> list[str]:
    site, engine, port = _site(placed), login.engine, str(login.port)
    if login.external:
        faults, is_suspect = [], bypasses(site, login)
    elif engine == MONGODB:
        faults = [*old_mongodb_driver(site.project, name)]
    else:
        faults = [*_tls_faults(name, placed, site, engine)]
        is_suspect = is_suspect and fixed_login(site, engine, port) is not None
    given = {key for key, value in placed.env.items() if f"{{{engine}." in value}
    # A user who has set a variable of another name has found the right one.
    if is_suspect and given <= site.variables(engine).keys():
        faults += [
            f"{text}. If it is meant to use another database: "
            f"ood database remove {quote(name)} {quote(engine)}"
            for text in login_warnings(site, name, engine, port)
        ]
    return [fault.removeprefix("warning: ") for fault in faults]


def _tls_faults(name: str, placed: App, site: SiteDatabases, engine: str) -> Iterable[str]:
    sources = Sources(site.project)
    if any("sslmode=" in value for value in placed.env.values()):
        return ()
    if not any(demand.is_certain for demand in tls_demands(sources, engine)):
        return ()
    return required_tls(sources, name, engine, site.code.parts(engine))
