"""Finds the SQL that brings tables made from models or SQL files up to date with a release."""

from __future__ import annotations

import re
from base64 import b64decode
from collections.abc import Awaitable, Callable, Sequence
from importlib.resources import files
from shlex import join

from ood.deploy.planning.migration import MainDatabase, MigrationDecision
from ood.deploy.planning.migrationplan import UndecidedMigrationError
from ood.deploy.planning.schema_changes import SchemaChoice, fingerprint, select_changes
from ood.deploy.planning.situation import Situation
from ood.detect.orms.facts import SEQUELIZE_DIFF
from ood.detect.schema.facts import SchemaStep
from ood.detect.schema.sqlchanges import changes_between, printed_changes
from ood.detect.schema.sqltext import client_script
from ood.errors import ReleaseError
from ood.model.data.engines import SQL
from ood.model.data.tables import abbreviate_names
from ood.text.encoding import without_colours

DRIFT_MAX = 2000
"""Statements to remember; an ORM repeats at most one for each column."""
_ENCODED = (
    'out=$(eval "$1") || { printf "%s\\n" "$out"; exit 1; }; '
    'printf %s "$out" | base64 | sed s/^/sql:/'
)
"""Wraps a command's standard output, because long lines would be cut and mixed with its errors."""
_LINE = re.compile(r"sql:((?:[A-Za-z0-9+/]{4})*(?:[A-Za-z0-9+/]{2}[A-Za-z0-9+/=]=)?)")

Ask = Callable[[SchemaStep, tuple[str, ...]], Awaitable[Sequence[str]]]
"""Runs a command as it would run a step, and returns all of its output."""


class SchemaUpdate:
    """Compares an app's models or SQL files with its database."""

    def __init__(self, situation: Situation, database: MainDatabase, ask: Ask) -> None:
        self._situation, self._database, self._ask = situation, database, ask
        self._seen: list[str] | None = None

    async def prepare(self, decision: MigrationDecision) -> SchemaStep | None:
        """Return the step that updates the tables; None if there is nothing to apply.

        :raises UndecidedMigrationError: the update has to wait for the administrator.
        """
        step, engine = decision.followed, self._database.engine
        assert step is not None, "other tables aren't ood's to change"
        choice = SchemaChoice(self._situation, step)
        is_synced = bool(self._situation.facts.schema.server_syncs)
        if choice.skips:
            return None
        try:
            changes = await self._changes(step, decision.record.drift)
        except ReleaseError as error:
            if is_synced or not decision.changes:
                return None
            raise UndecidedMigrationError(
                f"the schema has changed ({abbreviate_names(decision.changes)}), but ood can't "
                f"update the tables: {error.message}",
                (choice.by_hand(), choice.to_skip()),
                error.log,
            ) from None
        if is_synced and not any(" ADD COLUMN " in change for change in changes):
            return None  # the app creates new tables itself, and can do without the rest
        chosen = select_changes(self._situation, step, changes, is_new=bool(decision.changes))
        if not chosen:
            return None
        self._seen = None
        title = f"{len(chosen)} change{'s' * (len(chosen) > 1)} to its tables"
        return SchemaStep(sql=client_script(chosen, engine), engine=engine, title=title)

    async def drift(self, step: SchemaStep) -> tuple[str, ...] | None:
        """Identify the statements that the ORM still asks for; None if they aren't known."""
        try:
            changes = await self._of_models(step) if self._seen is None else self._seen
        except ReleaseError:
            return None
        return tuple(map(fingerprint, changes[:DRIFT_MAX]))

    async def _changes(self, step: SchemaStep, drift: Sequence[str]) -> list[str]:
        engine, facts = self._database.engine, self._situation.current_facts
        previous = facts.schema.step_for(engine) if facts else None
        if step.sql and previous and previous.sql:
            return changes_between(previous.sql, step.sql, engine, self._database.rows or ())
        self._seen = await self._of_models(step)
        return [change for change in self._seen if fingerprint(change) not in drift]

    async def _of_models(self, step: SchemaStep) -> list[str]:
        if not step.diff or self._database.engine not in SQL:
            raise ReleaseError("it can't compare this kind of schema or database")
        script = (files(__package__) / "sequelize-diff.cjs").read_text(encoding="utf-8")
        command = step.diff.replace(SEQUELIZE_DIFF, join(("node", "-e", script)), 1)
        lines = await self._ask(step, ("sh", "-c", _ENCODED, "sh", command))
        output = b"".join(b64decode(line[1]) for line in map(_LINE.fullmatch, lines) if line)
        text = without_colours(output.decode(errors="replace"))
        return printed_changes(text, self._database.engine)
