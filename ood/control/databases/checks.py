"""Says what an app is known to lack of its databases, which its home page often doesn't show."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from shlex import quote

from ood.control.dependencies import Parts
from ood.deploy.releases.rowcounts import count_rows
from ood.deploy.stages.databases import dead_logins
from ood.detect.databases.advice import known_variables, unmet
from ood.detect.databases.diagnosis import advice, suspicion
from ood.detect.databases.facts import Need
from ood.errors import OodError
from ood.model.data.engines import SQL
from ood.model.data.tables import has_own_tables
from ood.model.deployment.release import Release, Tables
from ood.model.plan import DATABASE, DECLARED


def _current(parts: Parts, name: str) -> Release | None:
    app = parts.store.document.apps.get(name)
    if app is None or app.release is None or not app.is_program:
        return None
    records = parts.releases.listed(name, app.release)
    return next((record for record in records if record.current), None)


async def missing_databases(parts: Parts, name: str) -> list[Need]:
    """Return the databases that an app's release has lacked or has lost, and still needs."""
    record, databases = _current(parts, name), parts.databases
    if record is None:
        return []
    app, present = parts.store.document.app(name), databases.engines(name)
    absent = {*record.missing_databases, *(record.tables or Tables()).engines} - {*present}
    absent = {engine for engine in absent if f"{DATABASE}:{engine}" not in app.skip_detected}
    if not absent:
        return []
    facts = await parts.facts(name, app)
    dead = await dead_logins(facts, databases, app.user, absent)
    needs = unmet(facts, known_variables(app.env, present), dead)
    return [need for need in needs if need.engine in absent and not need.is_optional]


async def unreadiness(parts: Parts, name: str) -> list[str]:
    """Name each absent database that an app declares or was deployed with, and a failed set-up."""
    record = _current(parts, name)
    had = record.tables.engines if record and record.tables else ()
    needs = await missing_databases(parts, name)
    certain = (need.engine for need in needs if need.basis == DECLARED or need.engine in had)
    return [*(advice(name, engine) for engine in certain), *await failed_tables(parts, name)]


async def suspected_databases(parts: Parts, name: str) -> list[str]:
    return [
        str(suspicion(name, need.engine, need.evidence))
        for need in await missing_databases(parts, name)
    ]


async def failed_tables(parts: Parts, name: str) -> list[str]:
    """Return why the build of an app's release has created no tables, while there are none."""
    record = _current(parts, name)
    failure = record.tables.failure if record and record.tables else ""
    if not failure or await _has_tables(parts, name):
        return []
    return [f"its database has no tables: {failure}. To try again: ood update {quote(name)}"]


async def _has_tables(parts: Parts, name: str) -> bool:
    """Whether an app's SQL database has tables; true if there is none, or ood can't look."""
    return all(map(has_own_tables, await row_counts(parts, name, SQL)))


async def row_counts(parts: Parts, name: str, engines: Collection[str]) -> list[Mapping[str, int]]:
    """Return the rows by table, for each of an app's databases in ``engines`` that answers."""
    databases, found = parts.databases, []
    for login in (login for login in databases.of(name) if login.engine in engines):
        with suppress(OodError):
            found.append(await count_rows(databases, login))
    return found


async def unusable_databases(parts: Parts, name: str) -> list[str]:
    """Return a warning for each database of an app that refuses its login, or doesn't answer."""
    found = []
    for login in parts.databases.of(name):
        engine = parts.databases.engine_of(login)
        try:
            await engine.check(login)
        except OodError as error:
            found.append(f"its {engine.title} database can't be used: {error.message}")
    return found


async def empty_databases(parts: Parts, name: str) -> list[str]:
    """Warn of a database without tables: a package of the app may need some that ood can't see."""
    if await _has_tables(parts, name):
        return []
    return [
        "its database has no tables yet. If the app doesn't create them itself, look for a setup "
        "command in its README; see: ood help run"
    ]
