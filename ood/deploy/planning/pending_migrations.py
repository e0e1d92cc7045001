"""Tells whether the commands of an update have a migration to apply.

They have none if they and their migrations are the same as in the current release, and the
database's migrations table records exactly those. Any other command may change data whenever it
runs.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from ood.deploy.planning.migration import MainDatabase
from ood.deploy.planning.situation import Situation
from ood.detect.schema.facts import MIGRATES, SchemaFacts, SchemaStep
from ood.model.data.engines import MONGODB, SQLITE
from ood.model.data.tables import is_migrations_table

MONGODB_JOURNAL = "changelog"
"""The collection in which migrate-mongo records its migrations."""


def steps_will_migrate(
    situation: Situation, database: MainDatabase, steps: Sequence[SchemaStep]
) -> bool:
    """Whether running ``steps`` may change the database, rather than find nothing to do."""
    if (before := _applied(situation, database)) is None:
        return bool(steps)
    known = [(step.expanded, step.inputs) for step in (*before.release, *before.steps)]
    return not all(
        step.kind == MIGRATES and step.is_repeatable and (step.expanded, step.inputs) in known
        for step in steps
    )


def build_will_migrate(situation: Situation, database: MainDatabase) -> bool:
    """Whether the build command runs migrations and may have a new one to apply."""
    schema, before = situation.facts.schema, _applied(situation, database)
    is_same = before is not None and before.build_migrator == schema.build_migrator != ""
    return schema.build_migrates and not is_same


def _applied(situation: Situation, database: MainDatabase) -> SchemaFacts | None:
    """Return the current release's facts, if it has applied all migrations of the new one."""
    schema, current, facts = situation.facts.schema, situation.current, situation.current_facts
    if current is None or facts is None or not schema.migrations:
        return None
    if facts.schema.migrations != schema.migrations:
        return None
    if database.engine == SQLITE:  # its migrations table isn't read
        return facts.schema if current.tables and current.tables.step == MIGRATES else None
    recorded, files = count_applied(database.rows) or 0, len(schema.migrations)
    if database.engine == MONGODB:
        recorded += (database.rows or {}).get(MONGODB_JOURNAL, 0)
    # With more rows than files, some migrations come from elsewhere, such as a package.
    return facts.schema if (schema.numbered_migrations or files) <= recorded <= files else None


def count_applied(rows: Mapping[str, int] | None) -> int | None:
    """Return the number of applied migrations; None if there is no migrations table.

    :param rows: the row count of each table.
    """
    found = [
        n for table, n in (rows or {}).items() if is_migrations_table(table) and "lock" not in table
    ]
    return sum(found) if found else None
