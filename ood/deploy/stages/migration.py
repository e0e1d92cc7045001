"""Runs the release command, and observes what it does to the app's data."""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from functools import cached_property
from shlex import join, quote
from typing import Any

from msgspec import structs

from ood import actions
from ood.common.locks import check_locks_held
from ood.deploy.core import drizzle
from ood.deploy.core.commanderrors import ErrorLineFinder, FailureKind, failure_kind
from ood.deploy.core.migrationcommands import (
    CLIENTS,
    at_each_start,
    at_first_start,
    forced_push,
    refuses_loss,
)
from ood.deploy.planning import migrationplan, pending_migrations
from ood.deploy.planning.advice import explain_command_origin, how_to_set
from ood.deploy.planning.databases import ProvidedDatabases
from ood.deploy.planning.migration import (
    MainDatabase,
    MigrationDecision,
    decide_migration,
    main_database,
)
from ood.deploy.planning.missing_columns import ColumnCheck
from ood.deploy.planning.pending_migrations import MONGODB_JOURNAL, count_applied
from ood.deploy.planning.schema_changes import SchemaChoice
from ood.deploy.planning.situation import Situation
from ood.deploy.releases.dependencies import BuildDependencies
from ood.deploy.releases.inherited_state import build_settings_digest
from ood.deploy.releases.rowcounts import count_app_rows, list_app_columns
from ood.deploy.releases.steps import StepRunner
from ood.deploy.stages.schema_update import SchemaUpdate
from ood.detect.databases.diagnosis import database_remedy, diagnose_refused_login
from ood.detect.facts import Facts
from ood.detect.schema.facts import (
    MIGRATES,
    SETS_UP,
    SchemaFacts,
    SchemaStep,
    StartupFacts,
)
from ood.errors import ReleaseError, Remedy
from ood.model.data.engines import MONGODB, SQL, SQLITE, TITLES
from ood.model.data.tables import abbreviate_names, has_own_tables, is_migrations_table
from ood.model.deployment.release import MIGRATING, SchemaSetup
from ood.model.monitoring.findings import Finding, app_fault
from ood.model.plan import Plan
from ood.model.plan_findings import TABLE, PlanFinding
from ood.model.remedies import unlock_remedy
from ood.system.command import OWN_PROGRAMS
from ood.system.requirements import provide_command, unmet_requirement
from ood.text.encoding import without_colours
from ood.text.phrases import KNEX_LOCKED

VALIDATED = ("PORT", "HOST", "LOG_LEVEL")
"""Variables of a server that migrations need too, if they load its validated settings."""
UNUSED_PORT = "3000"
"""Passes for a port; a release command opens none."""
_KNEX_OPTION = re.compile(r"(--(?:knexfile|cwd|env))[ =]([\w./-]+)")
COMPARISON_SECONDS_MAX = 300.0
"""Time for an ORM to list its changes; ts-node first compiles the models."""
LOGIN_FIELDS = ("url", "host", "port", "database", "user", "password")


class MigrationStage:
    """The deployment stage that runs migrations or the release command, and checks them.

    :ivar in_build: whether install or build scripts may change the app's data.
    :ivar is_due: whether there is anything to run; known once it is validated.
    """

    def __init__(self, deps: BuildDependencies, situation: Situation, steps: StepRunner) -> None:
        self._deps, self._situation, self._steps = deps, situation, steps
        self._schema = situation.facts.schema
        self._provided, self._database, self._decision = (
            ProvidedDatabases(),
            MainDatabase(),
            MigrationDecision(),
        )
        self._env: dict[str, str] = {}
        self._observed: dict[str, object] = {}  # fields of the record
        self._update: SchemaStep | None = None
        self._missing_columns: tuple[PlanFinding, ...] = ()
        self.notes: list[str] = []
        self.in_build = self._schema.build_migrates
        self.is_due = False

    @property
    def plan(self) -> Plan:
        decision = replace(self._decision, record=self.record)
        plan = migrationplan.plan_of(self._situation, self._provided, decision)
        tables = {f"{TABLE}:{table}" for table in self._database.rows or ()}
        left = (finding for finding in plan.findings if tables.isdisjoint(finding.done_by))
        return Plan(entries=plan.entries, findings=(*left, *self._missing_columns))

    @property
    def record(self) -> SchemaSetup:
        return structs.replace(self._decision.record, **self._observed)

    @property
    def is_pending(self) -> bool:
        return self._update is not None or pending_migrations.steps_will_migrate(
            self._comparable(), self._database, self._decision.steps
        )

    @property
    def new_files(self) -> list[str]:
        """The migrations that the current release lacks; none if its files are unknown."""
        current = self._situation.current_facts
        return sorted({*self._schema.migrations} - {*current.schema.migrations}) if current else []

    @property
    def is_pending_in_build(self) -> bool:
        return pending_migrations.build_will_migrate(self._comparable(), self._database)

    def _comparable(self) -> Situation:
        """Return the situation, without the current release if that ran other commands.

        Its facts may not show the difference.
        """
        situation, current = self._situation, self._situation.current
        is_same = current is not None and current.build_settings == build_settings_digest(
            situation.app
        )
        return situation if is_same else replace(situation, current=None)

    @property
    def needs_tools(self) -> bool:
        """Whether development dependencies must be installed."""
        of_start = self._schema.steps[:1] if self._schema.start_migrates else ()
        steps = (*self._decision.steps, self._decision.at_start, self._decision.followed, *of_start)
        return self.keeps_tools or any(step and step.needs_tools for step in steps)

    @property
    def keeps_tools(self) -> bool:
        """Whether development dependencies must stay, for a command that is run by hand."""
        offered = migrationplan.offered_steps(self._situation, self._decision)
        return bool(self.record.failure) or any(step.needs_tools for step in offered)

    async def decide(self, provided: ProvidedDatabases) -> None:
        """Complete the plan for the databases that the app will have."""
        self._provided, self._database = provided, main_database(provided)
        if self._database.rows is None:
            await self._count()
        expected = StartupFacts(migrates=self._schema.start_migrates, may_add_columns=False)
        self._decide(structs.replace(self._situation.facts, startup=expected))

    def _decide(self, facts: Facts) -> None:
        self._situation = replace(self._situation, facts=facts)
        self._decision = decide_migration(self._situation, self._provided, self._database)

    async def _count(self) -> Mapping[str, int] | None:
        database, databases, rows = self._database, self._deps.databases, None
        if databases is not None and not database.is_bypassed:
            rows = await count_app_rows(databases, self._situation.name, database.engine)
        self._database = replace(database, rows=rows)
        return rows

    async def provision(self) -> None:
        for file in migrationplan.push_configurations(self._situation):
            await self._steps.replace(file.path, file.edited())

    def before_start(self, facts: Facts) -> str:
        """Return shell code that migrates the app's SQLite file, for ``CODE && exec SERVER``."""
        self._decide(facts)
        if (step := self._decision.at_start) is None:
            return ""
        command = migrationplan.command_in(facts.build.directory, step)
        if step.kind == SETS_UP:
            return at_first_start(command)
        return at_each_start(command, self._schema.migrations)

    async def validate(self, facts: Facts, found: Mapping[str, Any]) -> None:
        """Decide again, because the database may have got data during the build.

        :param facts: with those of the build's output.
        :param found: the settings that serve the release.
        :raises UndecidedMigrationError: the tables need a change that may not be safe, or that
            nothing would make.
        """
        await self._count()
        self._decide(facts)
        situation, decision = self._situation, self._decision
        self._require_decision()
        self._warn_of_unfinished()
        self._env = self._variables(found.get("env", {}))
        if decision.followed:
            self._update = await self._comparison.prepare(decision)
            if self._update is None:
                await self._record_drift(decision.followed)
        self.is_due = bool(
            self._update or decision.steps or decision.namespaces or decision.sessions
        )
        if not self.is_due:
            await self._check_columns()
        # A seed may put back as many rows as it has removed, so counting wouldn't show the loss.
        erases = self._schema.build_erases or any(step.erases for step in decision.steps)
        if erases and situation.current and not decision.is_empty:
            self.notes.append("a command of this deployment may have dropped or emptied tables")
            self.record_losses()

    def _require_decision(self) -> None:
        situation, decision = self._situation, self._decision
        if not (decision.is_held or decision.unapplied):
            return
        error = migrationplan.undecided_error(situation, decision)
        if decision.followed:  # a release command would end ood's own updates of the tables
            choice = SchemaChoice(situation, decision.followed)
            if choice.skips:
                self._decision = replace(decision, unapplied=())
                return
            error.set_remedies(choice.by_hand(), choice.to_skip(), *error.remedies)
        raise error

    @cached_property
    def _comparison(self) -> SchemaUpdate:
        return SchemaUpdate(self._situation, self._database, self._ask)

    async def _ask(self, step: SchemaStep, command: tuple[str, ...]) -> list[str]:
        steps, env = self._steps, self._prepare(step)
        steps.begin("comparing its models with its tables")
        return await steps.ask(command, COMPARISON_SECONDS_MAX, directory=step.directory, env=env)

    async def _record_drift(self, step: SchemaStep) -> None:
        if (drift := await self._comparison.drift(step)) is not None:
            self._observed["drift"] = drift

    def _variables(self, of_server: Mapping[str, str]) -> dict[str, str]:
        """Return the variables that release commands get in addition to those of the build."""
        situation, context = self._situation, self._steps.context
        server = {"PORT": UNUSED_PORT, **of_server}
        lacking = {*VALIDATED} - {*context.env, *situation.facts.variables.files}
        own = {name: value for name, value in situation.configured.items() if name != "PATH"}
        return {
            **{name: value for name, value in server.items() if name in lacking},
            **self._deps.resolve_env(situation.name, situation.app, own),
            "HOME": context.home,
        }

    def _warn_of_unfinished(self) -> None:
        current, step = self._situation.current, self._decision.skipped
        if step and current and current.tables and current.tables.failure and self._database.rows:
            quoted = join((self._situation.name, self._database.engine))
            self.notes.append(
                f"warning: ood won't retry {step.name}, because the database has rows. If they "
                "are from the failed attempt, tables may be missing. To start with an empty "
                f"database: ood database remove {quoted} && ood database add {quoted}"
            )

    def record_losses(self) -> None:
        self._observed["has_losses"] = True

    # -- running

    async def run(self) -> None:
        decision, before = self._decision, self._database.rows or {}
        if self._update and decision.followed:
            await self._apply_update(self._update, decision.followed)
        if decision.namespaces:
            await self._attempt(decision.namespaces)  # a user given by URL may lack permission
        try:
            await self._run_steps()
        except ReleaseError as error:
            if not decision.is_trial:
                raise
            self._report_failure(_summary(error))
            name, app = self._situation.name, self._situation.app
            if found := unmet_requirement(app, error.log):
                command = provide_command(name, app, found)
                self.notes.append(f"{found.purpose}: {command} && ood deploy {quote(name)}")
            self.notes.append(migrationplan.inferred_step_note(self._situation, decision.steps[0]))
        else:
            if decision.steps and decision.is_empty:
                self._confirm(before)
                if self.record.step == SETS_UP:
                    await self._record_drift(decision.steps[-1])
        if decision.sessions and not self.record.failure:
            await self._add_sessions(decision.sessions, before)
        if not self.record.failure:
            await self._check_columns()

    async def _check_columns(self) -> None:
        check, present = ColumnCheck(self._situation, self._database, self._decision), None
        if check.columns and self._deps.databases is not None:
            present = await list_app_columns(self._deps.databases, self._situation.name)
        self._missing_columns = tuple(check.findings(present or ()))

    async def _apply_update(self, update: SchemaStep, source: SchemaStep) -> None:
        try:
            await self._execute(update)
        except ReleaseError as error:
            if self._decision.changes:
                choice = SchemaChoice(self._situation, source)
                advice = Remedy("if a new column is required, give it a default in the source code")
                error.set_remedies(advice, choice.by_hand(), choice.to_skip())
                raise
            self.notes.append(f"warning: {_summary(error)}")  # the app already runs without it
        else:
            self.notes.append(f"applied {update.title}")
        await self._record_drift(source)

    async def _add_sessions(self, step: SchemaStep, before: Mapping[str, int]) -> None:
        dropped = before.keys() - (self._database.rows or {}).keys()
        if self._decision.is_empty or any(f'"{table}"' in step.sql for table in dropped):
            await self._attempt(step)

    async def _attempt(self, step: SchemaStep) -> None:
        try:
            await self._execute(step)
        except ReleaseError as error:
            self.notes.append(f"warning: {_summary(error)}")

    async def _run_steps(self) -> None:
        for step in self._decision.steps:
            with explain_command_origin(migrationplan.entry_of(self._situation, step)):
                recorded = count_applied(self._database.rows)
                output, printed = await self._execute_as_chosen(step)
                await self._count()
                if drizzle.is_push(step.expanded):
                    self._check_push(step, output)
                else:
                    self._check_journal(step, printed, recorded or 0)

    def _push_choice(self, step: SchemaStep) -> SchemaChoice:
        models = (digest for each in self._schema.steps for digest in each.inputs.values())
        return SchemaChoice(self._situation, step, [*models])

    async def _execute_as_chosen(self, step: SchemaStep) -> tuple[Sequence[str], ErrorLineFinder]:
        if not self._push_choice(step).applies:
            return await self._execute(step)
        if not (forced := forced_push(step)):
            try:
                return await self._execute(step)
            except ReleaseError as error:
                if not (forced := forced_push(step, error.log)):
                    raise
        return await self._execute(structs.replace(step, command=forced))

    def _push_remedies(self, step: SchemaStep, refusal: Sequence[str] = ()) -> tuple[Remedy, ...]:
        choice = self._push_choice(step)
        if self._situation.is_first:
            return ()
        can_force = forced_push(step, refusal) and not choice.applies
        return (choice.by_hand(), choice.to_apply()) if can_force else (choice.by_hand(),)

    def _prepare(self, step: SchemaStep) -> dict[str, str]:
        """Put a step's programs in the search path, and return its additional variables."""
        steps, build = self._steps, self._situation.facts.build
        places = dict.fromkeys((step.directory, build.directory, build.base))
        programs = (os.path.join(steps.context.target, place, OWN_PROGRAMS) for place in places)
        steps.context = steps.context.with_program_directories(*programs)
        return {**self._env, **(self._login() if step.title else {})}

    async def _execute(self, step: SchemaStep) -> tuple[Sequence[str], ErrorLineFinder]:
        steps, env, printed = self._steps, self._prepare(step), ErrorLineFinder()
        check_locks_held()
        steps.has_migrated = True
        steps.begin(f"{MIGRATING} ({step.name})")
        try:
            with _input(step.sql) as stdin:
                output = await steps.run(
                    ("sh", "-c", CLIENTS[step.engine] if step.sql else step.command),
                    directory=step.directory,
                    env=env,
                    stdin=stdin,
                    watch=printed.take,
                )
        except ReleaseError as error:
            # A driver's error has so many fields that its message isn't among the last lines.
            if "error:" in printed.text.lower() and not _shows(error, printed.text):
                error.log = (printed.text, *error.log)
                error.message = f"{error.message}: {printed.text}"
            raise self._explained(error, step) from None
        return output, printed

    def _login(self) -> dict[str, str]:
        """Return the variables for ood's own commands."""
        engine, databases = self._database.engine, self._deps.databases
        if engine == SQLITE:
            env = {**self._steps.context.env, **self._env}
            return {"OOD_DATABASE_URL": env.get(self._provided.file, "")}
        if databases is None or engine not in SQL or self._database.is_bypassed:
            return {}
        known = databases.placeholders(self._situation.name)
        return {f"OOD_DATABASE_{key.upper()}": known[f"{{{engine}.{key}}}"] for key in LOGIN_FIELDS}

    # -- the result

    @property
    def _previous(self) -> SchemaFacts:
        facts = self._situation.current_facts
        return facts.schema if facts and not self._decision.is_empty else SchemaFacts()

    def _check_push(self, step: SchemaStep, output: Sequence[str]) -> None:
        if not drizzle.is_unconfirmed_push(step.expanded, output):
            return
        if self._previous.models_digest == self._schema.models_digest != "":
            # As with a table that was made by hand, which it wants to drop each time.
            self.notes.append(f"{step.name} changed nothing; the schema is the same as before")
            return
        error = ReleaseError(
            f"{step.name} did not apply the schema: it failed, or would drop data",
            self._push_remedies(step),
            tuple(output),
        )
        if not self._decision.is_empty:
            raise error
        self._report_failure(_summary(error))

    def _check_journal(self, step: SchemaStep, printed: ErrorLineFinder, before: int) -> None:
        """Examine a command that has exited with 0: many scripts print their error and go on."""
        total, recorded = self._schema.numbered_migrations, count_applied(self._database.rows)
        new = total - self._previous.numbered_migrations if step.kind == MIGRATES else 0
        # After a rollback, the migrations table already has the new ones.
        is_short = recorded is not None and new > 0 and recorded < min(before + new, total)
        if printed.text and is_short:
            raise ReleaseError(
                f"{step.name} did not apply all migrations, although it exited with status 0: "
                f"{printed.text}",
                "correct the migration in the source code",
            )
        if printed.text:
            text = f"{step.name} exited with status 0, but printed: {printed.text}"
            self.notes.append(f"warning: {text}")
            if recorded is None or not total:  # otherwise its table shows that all were applied
                self._observed["doubt"] = text
        elif is_short and (recorded or not self._decision.is_empty):
            text = f"{step.name} recorded only {recorded} of its {total} migrations"
            self.notes.append(f"warning: {text}, so the app may fail")
            self._observed["doubt"] = text

    def _confirm(self, before: Mapping[str, int]) -> None:
        """Record what the steps have made of an empty database."""
        step, engine, rows = self._decision.steps[-1], self._database.engine, self._database.rows
        if created := [
            table for table in rows or () if not (table in before or is_migrations_table(table))
        ]:
            self.notes.append(f"created {len(created)} table{'s' * (len(created) > 1)}")
        elif engine in SQL and rows is not None and not has_own_tables(rows):
            if self._schema.release:
                if not self._situation.app.recipe:  # a recipe's needn't be a migration
                    self.notes.append("the release command created no tables")
                self._observed["lacks_schema"] = self._schema.needs_tables
            elif not self.record.failure:
                self._report_failure(f"{step.name} created no tables")
        if not self._decision.is_trial or self.record.step:
            return
        has_journal = bool(step.orm) or any(
            is_migrations_table(table) or (engine, table) == (MONGODB, MONGODB_JOURNAL)
            for table in rows or ()
        )
        if has_journal and step.kind == MIGRATES and step.is_repeatable:
            self._observed |= {"step": MIGRATES, "origin": step.origin}
        elif created or rows is None:
            self._observed |= {"step": SETS_UP, "origin": step.origin}
            if step.is_repeatable and not step.title:
                self.notes.append(migrationplan.not_repeated_note(self._situation, step))

    def _report_failure(self, reason: str) -> None:
        """Record that a new database's setup has failed; the next update tries again."""
        if self._database.engine not in SQL or self._schema.server_creates:
            self._observed["is_left_to_server"] = self._database.engine in SQL
            self.notes.append(f"the app may work without this step: {reason}")
            if not self._schema.server_creates:
                self._observed["doubt"] = reason
            return
        self._observed["failure"] = reason
        again = f"To try again: ood update {quote(self._situation.name)}"
        self.notes.append(f"its tables are not set up: {reason}. {again}")

    def _explained(self, error: ReleaseError, step: SchemaStep) -> ReleaseError:
        """Add the cause of a command's failure, if the app's databases or variables show it."""
        situation, missing = self._situation, self._provided.missing
        if forced_push(step, error.log) and refuses_loss((error.message, *error.log)):
            message = f"{step.name} did not apply the schema, because it may lose data"
            return ReleaseError(message, self._push_remedies(step, error.log), error.log)
        if missing:
            hint = Remedy("to create the app's database", actions.init(database=",".join(missing)))
            if situation.is_first:
                return ReleaseError(error.message, hint, error.log)
            message = f"{error.message}; it needs {TITLES.get(missing[0], missing[0])}"
            remedy = database_remedy(situation.name, missing[0], "update")
            return ReleaseError(message, remedy, error.log)
        found = (
            self._provided.unreached
            or diagnose_refused_login(
                situation.facts.databases, self._database.engine, "\n".join(error.log)
            )
            or self._locked(error, step)
            or self._unset(error)
        )
        if step.client_user:
            cause = f"it logs in as {step.client_user}, not as the app's user"
            change = "change it to read the credentials from the app's environment variables"
            found = app_fault(cause, Remedy(change), code="fixed_database_user")
        if found is None:
            return error
        return _DiagnosedError(f"{error.message}; {found.cause}", found.remedies, error.log)

    def _locked(self, error: ReleaseError, step: SchemaStep) -> Finding | None:
        if self._situation.is_first or not re.search(KNEX_LOCKED, "\n".join(error.log)):
            return None
        options = (word for pair in _KNEX_OPTION.findall(step.expanded) for word in pair)
        remedy = unlock_remedy(quote(self._situation.name), "update", options)
        cause = "an interrupted migration has left its lock in the database"
        return app_fault(cause, remedy, code="migration_lock")

    def _unset(self, error: ReleaseError) -> Finding | None:
        missing = self._situation.facts.variables.missing({*self._steps.context.env, *self._env})
        if failure_kind(error) is FailureKind.UNEXPLAINED:
            missing = tuple(one for one in missing if "migrat" in one.evidence.lower())
        elif len(missing) < 2 or failure_kind(error) is not FailureKind.UNSET_VARIABLE:
            return None  # with a single one, the error already names it
        if not (names := [variable.name for variable in missing]):
            return None
        remedy = how_to_set(self._situation, "to set one", f"env.{names[0]}", "VALUE")
        cause = f"it reads environment variables that are not set: {abbreviate_names(names)}"
        return app_fault(cause, remedy, code="variables_unset")


class _DiagnosedError(ReleaseError):
    """A failed migration whose cause and first remedy come from the facts about the app."""


def _shows(error: ReleaseError, text: str) -> bool:
    return any(text in without_colours(line) for line in (error.message, *error.log))


def _summary(error: ReleaseError) -> str:
    """Return a failure's message, with the first line of output that names an error."""
    message = without_colours(error.message).rstrip(".")
    if isinstance(error, _DiagnosedError):
        message = "; ".join((message, *map(str, error.remedies[:1])))
    lines = (without_colours(line).strip().rstrip(".") for line in error.log)
    errors = [line for line in lines if "error:" in line.lower() and line not in message]
    return ": ".join((message, *errors[:1]))


@contextmanager
def _input(sql: str) -> Iterator[int | None]:
    """Provide a descriptor from which a client reads SQL, if there is any."""
    if not sql:
        yield None
        return
    with open(os.memfd_create("schema"), "w+b") as file:
        file.write(sql.encode(errors="replace"))
        file.seek(0)
        yield file.fileno()
