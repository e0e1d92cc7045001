"""Finds an app's missing databases and tables, which its home page often doesn't reveal."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from contextlib import suppress
from shlex import quote

from ood.control.dependencies import Dependencies
from ood.deploy.releases.rowcounts import count_rows
from ood.deploy.stages.databases import engines_with_dead_logins
from ood.detect.databases.advice import known_variables, unmet_needs
from ood.detect.databases.diagnosis import likely_need_advice, need_advice
from ood.detect.databases.facts import DatabaseNeed
from ood.errors import OodError
from ood.model.data.engines import SQL
from ood.model.data.tables import has_own_tables
from ood.model.deployment.release import Release, SchemaSetup
from ood.model.plan import DATABASE, DECLARED


def _current(deps: Dependencies, name: str) -> Release | None:
    app = deps.store.document.apps.get(name)
    if app is None or app.release is None or not app.is_program:
        return None
    records = deps.releases.listed(name, app.release)
    return next((record for record in records if record.current), None)


async def missing_databases(deps: Dependencies, name: str) -> list[DatabaseNeed]:
    """Return the databases that an app's current release needs but doesn't have."""
    record, databases = _current(deps, name), deps.databases
    if record is None:
        return []
    app, present = deps.store.document.app(name), databases.engines(name)
    absent = {*record.missing_databases, *(record.tables or SchemaSetup()).engines} - {*present}
    absent = {engine for engine in absent if f"{DATABASE}:{engine}" not in app.skip_detected}
    if not absent:
        return []
    facts = await deps.facts(name, app)
    dead = await engines_with_dead_logins(facts, databases, app.user, absent)
    needs = unmet_needs(facts, known_variables(app.env, present), dead)
    return [need for need in needs if need.engine in absent and not need.is_optional]


async def unready_reasons(deps: Dependencies, name: str) -> list[str]:
    """Return why an app isn't ready: a required database is missing or its setup failed.

    A database is required if the app declares it or was deployed with it.
    """
    record = _current(deps, name)
    had = record.tables.engines if record and record.tables else ()
    needs = await missing_databases(deps, name)
    certain = (need.engine for need in needs if need.basis == DECLARED or need.engine in had)
    return [
        *(need_advice(name, engine) for engine in certain),
        *await table_setup_failures(deps, name),
    ]


async def missing_database_warnings(deps: Dependencies, name: str) -> list[str]:
    """Return a warning for each database that an app seems to need but doesn't have."""
    return [
        str(likely_need_advice(name, need.engine, need.evidence))
        for need in await missing_databases(deps, name)
    ]


async def table_setup_failures(deps: Dependencies, name: str) -> list[str]:
    """Return the error from creating an app's tables, if its database still has none."""
    record = _current(deps, name)
    failure = record.tables.failure if record and record.tables else ""
    if not failure or await _has_tables(deps, name):
        return []
    return [f"its database has no tables: {failure}. To try again: ood update {quote(name)}"]


async def _has_tables(deps: Dependencies, name: str) -> bool:
    """Whether an app's SQL database has tables; true if there is none, or ood can't look."""
    return all(map(has_own_tables, await row_counts(deps, name, SQL)))


async def row_counts(
    deps: Dependencies, name: str, engines: Collection[str]
) -> list[Mapping[str, int]]:
    """Return row counts by table for each of an app's reachable databases in ``engines``."""
    databases, found = deps.databases, []
    for login in (login for login in databases.of(name) if login.engine in engines):
        with suppress(OodError):
            found.append(await count_rows(databases, login))
    return found


async def unusable_database_warnings(deps: Dependencies, name: str) -> list[str]:
    """Return a warning for each database of an app that refuses its login, or doesn't answer."""
    found = []
    for login in deps.databases.of(name):
        engine = deps.databases.engine_of(login)
        try:
            await engine.check(login)
        except OodError as error:
            found.append(f"its {engine.title} database can't be used: {error.message}")
    return found


async def empty_database_warnings(deps: Dependencies, name: str) -> list[str]:
    """Return a warning if an app's SQL database has no tables yet.

    The app may need tables even if the source analysis found none.
    """
    if await _has_tables(deps, name):
        return []
    return [
        "its database has no tables yet. If the app doesn't create them itself, look for a setup "
        "command in its README; see: ood help run"
    ]
