"""Decides by a database's content whether a step may run on it, and looks at the result."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress
from dataclasses import replace
from shlex import quote

from msgspec import structs

from ood.deploy.core.commanderrors import PRINTED_LENGTH_MAX, PrintedError
from ood.detect.databases.addresses import leads_to
from ood.detect.databases.connections import MONGODB
from ood.detect.databases.needs import SQL
from ood.detect.orms.tools import Sources
from ood.detect.schema.migrations import Effect, SchemaStep, has_own_tables, is_journal
from ood.detect.schema.newcolumns import Column
from ood.detect.schema.pitfalls import no_schema
from ood.errors import OodError, ReleaseError
from ood.interfaces.data import IDatabases, IDescribingEngine
from ood.model.logins import Login
from ood.model.placeholders import DATABASE
from ood.model.release import Release, Tables
from ood.text.cutting import cut
from ood.text.encoding import without_colours

PARTS = ("url", "host", "port", "database", "user", "password")
THEN_REPEAT = ", then repeat the command"
MONGODB_JOURNAL = "changelog"
"""The collection in which migrate-mongo records its migrations."""
NONE_CREATED = "its server has created none"
TABLES_SHOWN = 8
"""Maximum number of tables to name."""


class MissingColumnsError(ReleaseError):
    """The database doesn't suit a release, however that is built."""


class SiteTables:
    """The tables of a site's database, during one build.

    :param env: the variables that the user and the site's own file have set.
    :param wanted: the variables that lead the site to its databases; None if its code ignores them.
    :param current: the release that the site has so far.
    :param is_added: whether the release is built for a database that was just added.
    :ivar engine: that of the database; empty if ood can't be sure that the site uses it.
    :ivar is_new: whether no earlier release has created its tables.
    :ivar record: for the new release.
    :ivar notes: for the user.
    :ivar dropped: the tables that its commands have removed.
    :ivar skips_migrations: whether they were left to the user.
    """

    def __init__(
        self,
        name: str,
        env: Mapping[str, str],
        wanted: Mapping[str, str] | None,
        databases: IDatabases | None,
        current: Release | None,
        *,
        is_added: bool,
    ) -> None:
        self._name, self._databases = name, databases
        self._earlier = None if current is None else current.tables
        self._before: Mapping[str, int] | None = None
        self._recorded = 0  # migrations in the journal, before the last command
        engines = tuple(databases.engines(name)) if databases else ()
        logins = databases.of(name) if databases else ()
        used = [engine for engine in engines if engine in SQL]
        self._is_bypassed = len(used) == 1 and (
            wanted is None or bool(leading_elsewhere(env, wanted, used[0], logins))
        )
        self.engine = used[0] if len(used) == 1 and not self._is_bypassed else ""
        self._uses_mongodb = bool(
            MONGODB in engines
            and not used
            and wanted is not None
            and not leading_elsewhere(env, wanted, MONGODB, logins)
        )
        self.is_new = is_added or current is None or not all(map(current.is_prepared_for, used))
        self._is_added = is_added
        if wanted is None and self.is_new:  # left to the first release whose code uses it
            engines = tuple(engine for engine in engines if engine not in used)
        self.record = Tables(engines=engines, step=self._earlier.step if self._earlier else "")
        self.notes: list[str] = []
        self.dropped: set[str] = set()
        self.skips_migrations = False

    @property
    def login(self) -> dict[str, str]:
        """The variables for ood's own commands, such as ``OOD_DATABASE_URL``."""
        if self._databases is None or not self.engine:
            return {}
        known = self._databases.placeholders(self._name)
        return {
            f"OOD_DATABASE_{part.upper()}": known[f"{{{self.engine}.{part}}}"] for part in PARTS
        }

    @property
    def may_be_empty(self) -> bool:
        """Whether no build has seen tables in the database yet."""
        earlier = self._earlier or Tables()
        return self.is_new or earlier.lacks_schema or earlier.is_left_to_server

    @property
    def trusts_server(self) -> bool:
        """Whether the site has needed no step so far, so its server may create the tables."""
        return self._earlier is None or not (self._earlier.step or self._earlier.failure)

    async def look(self) -> None:
        """Find out whether the site has filled a database that was added without a release."""
        earlier = self._earlier
        if self.is_new and not self._is_added and earlier is not None and not earlier.failure:
            counts = await self._counts() or {}
            self.is_new = not has_own_tables(table for table, rows in counts.items() if rows)

    async def is_blank(self) -> bool:
        return self.may_be_empty and await self._counts() == {}

    async def leave_to_server(self) -> None:
        if (counts := await self._counts()) is not None and not has_own_tables(counts):
            self.record = structs.replace(self.record, is_left_to_server=True)

    def bypass(self) -> None:
        """Record that the step has a login of its own."""
        self._uses_mongodb = False
        if self.engine:
            self.engine, self._is_bypassed = "", True

    async def admit(self, step: SchemaStep) -> bool:
        """Whether a step may run."""
        if self._is_bypassed and self._earlier is not None and not self._earlier.step:
            return False  # it has never run on that other database, which no copy has
        if self.is_new or not self._is_routine(step):
            self._before = await self._counts()
        if self._is_routine(step):
            return True
        if self._uses_mongodb and step.effect is Effect.MIGRATES:
            counts = await self._counts(MONGODB)
            return counts is not None and (
                not any(counts.values()) or MONGODB_JOURNAL in counts or step.suits(counts)
            )
        if self._before is None or (step.effect is Effect.UNKNOWN and not self.is_new):
            return False
        return step.suits(self._before)

    def without_seeds(self, step: SchemaStep) -> SchemaStep:
        """Leave the seeds out of an admitted step, unless the database is new and has no rows."""
        has_rows = any(rows for name, rows in (self._before or {}).items() if not is_journal(name))
        if not step.unseeded or (self.is_new and not has_rows):
            return step
        self.notes.append(f"ood runs {step.command} without its seed, which could add rows again")
        return replace(step, command=step.unseeded)

    def _is_routine(self, step: SchemaStep) -> bool:
        """Whether a step may run whatever the database contains."""
        if step.is_conventional and step.effect is Effect.MIGRATES:
            return True
        if step.effect is Effect.UNKNOWN or self._is_added:
            return False
        if self._earlier is None or (step.is_conventional and not self.engine):
            return step.is_conventional
        return self._earlier.step == step.kind

    def decline(self, step: SchemaStep, command: str) -> bool:
        """Explain why a step isn't run; return whether the user was offered its ``command``."""
        if step.effect is Effect.UNKNOWN and not (self._is_bypassed and self.is_new):
            if step.is_conventional or self.record.step:
                self.notes.append(
                    f"ood runs {step.title or step.command} only on a new database, because it "
                    "could drop or repeat data. If this version needs other tables, change them "
                    f"by hand: ood database shell {quote(self._name)}"
                )
            elif self._earlier and self._earlier.failure and self._before:
                name, engine = self._name, self.engine
                self.notes.append(
                    f"warning: ood doesn't try {step.title or step.command} again, because the "
                    "database has rows. If the failed attempt has left them, tables may be "
                    f"missing. To start with an empty one: ood database remove {quote(name)} "
                    f"{quote(engine)} && ood database add {quote(name)} {quote(engine)}"
                )
            return False
        self.skips_migrations = step.effect is Effect.MIGRATES
        why = "ood can't look into its database"
        if self._is_bypassed:
            why = "it may change a database other than the one that ood has for the site"
            why += ", and could drop its data" if step.effect is Effect.UNKNOWN else ""
        elif self._before is not None and self.record.step:
            why = "its tables were created in another way"
        elif self._before is not None or self._uses_mongodb:
            why = "its database has tables from elsewhere"
        offer = "" if step.title else f". To run it: ood run {quote(self._name)} -- {command}"
        self.notes.append(f"ood doesn't apply {step.title or step.command}, because {why}{offer}")
        return bool(offer)

    @asynccontextmanager
    async def watched(self, actor: str, *, with_types: bool) -> AsyncIterator[None]:
        """Tell the user of the tables that lose rows in the block.

        :param actor: describes the command that runs in it.
        :param with_types: whether to name converted columns, too. In PostgreSQL, Drizzle's push
            rounds and cuts their values without asking; TypeORM's migrations empty them.
        """
        before = await self._counts() if self._before is None else self._before
        self._recorded = _journal_rows(before or {}) or 0
        documents = await self._counts(MONGODB)
        filled = {name for name, rows in (before or {}).items() if rows}
        types = await self._types() if filled and with_types else {}
        yield
        for what, engine, counts in (("rows", "", before), ("documents", MONGODB, documents)):
            if counts and (after := await self._counts(engine)) is not None:
                self.dropped |= counts.keys() - after.keys()
                loss = f"while {actor} ran, the number of {what} has fallen in"
                self._warn(loss, fallen_rows(counts, after))
        self._warn(
            f"{actor} may have cut or lost values, because it has converted",
            [
                f"{table}.{column} (from {types[table, column]} to {kind})"
                for (table, column), kind in (await self._types() if types else {}).items()
                if table in filled and types.get((table, column), kind) != kind
            ],
        )

    def _warn(self, loss: str, places: Sequence[str]) -> None:
        if places:
            self.notes.append(f"warning: {loss} {listed(places)}")
            self.record = structs.replace(self.record, has_losses=True)

    async def check_result(
        self, title: str, printed: PrintedError, new: int = 0, total: int = 0
    ) -> None:
        """Look into a command that has ended well: many scripts print their error and go on.

        :param new: the number of migrations that the current release lacks.
        :param total: that of all migrations; after a rollback, the journal has the new ones, too.
        :raises ReleaseError: it has printed an error, and the journal lacks some of them.
        """
        error = printed.text
        recorded = _journal_rows(await self._counts() or {}) if new else None
        is_short = recorded is not None and recorded < min(self._recorded + new, total)
        if error and is_short:
            raise ReleaseError(
                f"{title} has not applied all migrations, although it ended with status 0: {error}",
                f"correct the migration in its sources{THEN_REPEAT}",
            )
        if error:
            self.notes.append(f"warning: {title} has ended with status 0, but printed: {error}")
        elif is_short and recorded is not None and (recorded or not self.is_new):
            back = f". To return to the previous release: ood rollback {quote(self._name)}"
            self.notes.append(
                f"warning: {title} has recorded only {recorded} of its {total} migrations, so the "
                f"site may fail{'' if self.is_new else back}"
            )
        elif new and recorded is None and self.engine and not self.is_new and printed.last:
            self.notes.append(
                f"ood found no journal that confirms its new migrations; {title} printed last: "
                f"{printed.last}"
            )

    def warn_of_erasing(self, actor: str) -> None:
        """A seed may put back as many rows as it has removed, so that counting shows no loss."""
        self.notes.append(
            f"warning: {actor} drops or empties tables, and runs at each update; "
            "remove that step from its sources"
        )
        if not self.is_new:
            self.record = structs.replace(self.record, has_losses=True)

    def give_up(self, command: str, output: Sequence[str], *, is_changed: bool) -> None:
        """Deal with a push that has ended well, but hasn't made the tables match the schema.

        :param is_changed: whether the schema differs from that of the current release.
        :raises ReleaseError: the new release would run on the old tables.
        """
        shell = f" (ood database shell {quote(self._name)})" if self.engine else ""
        error = ReleaseError(
            f"{command} has not applied the schema: it has failed, or would drop data",
            f"change the tables by hand{shell}, then update "
            "again. Only that can rename a table or column. To accept another loss, use this "
            "line in a Procfile for one update: release: drizzle-kit push --force",
            tuple(output),
        )
        if self.is_new:
            shown = (without_colours(line).strip() for line in output)
            last = [cut(line, PRINTED_LENGTH_MAX) for line in shown if line][-1:]
            failure = f"{command} has not applied the schema"
            self._fail(": ".join((failure, *(_errors(error) or last))))
        elif is_changed:
            raise error
        else:  # as with a table of sessions, which it wants to drop each time
            self.notes.append(f"{command} has changed nothing; the schema is the same as before")

    def tolerate(self, step: SchemaStep, error: ReleaseError) -> bool:
        """Record the failure of a step that is inferred and unproven; return whether it is."""
        if step.is_conventional or self._is_routine(step):
            return False
        reason = ": ".join((without_colours(error.message).rstrip("."), *_errors(error)))
        remedy, is_remedy, _ = error.hint.partition(THEN_REPEAT)
        self._fail(f"{reason}; {remedy}" if is_remedy else reason)
        return True

    async def confirm(self, step: SchemaStep) -> bool:
        """Record a step that has ended well; return whether it has created the first tables."""
        self.record = structs.replace(self.record, step=step.kind)
        if self._before is None:
            return self.is_new and self._earlier is None
        if any(not is_journal(name) for name in self._before):
            return False
        after = await self._counts()
        created = [name for name in after or () if not is_journal(name)]
        if created:
            self.notes.append(f"created {len(created)} table{'s' * (len(created) > 1)}")
            self.warn_of_accounts(step)
        elif after is not None:
            self._fail(f"{step.title or step.command} has created none")
        return bool(created)

    def warn_of_accounts(self, step: SchemaStep) -> None:
        if step.schema is not None and step.schema.adds_accounts:
            self.notes.append(
                f"warning: {step.title} has added accounts, whose passwords are in its "
                "sources; change them before the site is public"
            )

    async def confirm_own(self, step: SchemaStep, commands: Sequence[str]) -> None:
        """Look at a new database after the project's own commands, which replace ``step``."""
        if (after := await self._counts()) is None or not all(map(is_journal, after)):
            return
        if any(step.command in command for command in commands):  # the site may create them later
            self.notes.append("warning: its release command has created no tables")
        else:
            self._fail(
                "its release command has created none. Make it do so, or remove it from the "
                f"sources; ood then applies {step.title or step.command}"
            )

    async def warn_if_empty(self, sources: Sources) -> None:
        if await self._counts() == {}:
            self.record = structs.replace(self.record, lacks_schema=True)
            self.notes.append(no_schema(sources, self._name))

    def warn_of_unapplied(self, migrations: Sequence[str]) -> None:
        if not migrations:
            return
        remedy = "Its developer can have them applied by a release command in a Procfile"
        if self.engine and all(path.endswith(".sql") for path in migrations):
            remedy = f"To apply one: ood database shell {quote(self._name)} < FILE"
        self.notes.append(
            "warning: ood has not applied its new migrations, so the site may fail: "
            f"{', '.join(migrations[:TABLES_SHOWN])}. {remedy}. To return to the previous release: "
            f"ood rollback {quote(self._name)}"
        )

    async def check_columns(self, new: Sequence[Column], *, is_certain: bool) -> None:
        """Look for the columns that a release declares, and seems to have no way to add.

        :param is_certain: whether its start can't add them under any condition.
        :raises MissingColumnsError: the database lacks some, so queries that work now would fail.
        """
        if await self.is_blank():
            return
        types = await self._types() if self.engine else {}
        tables = {column: column.table_without_it(types) for column in new}
        lacking = [
            f"{table}.{one.name} ({one.path})"
            for one, table in tables.items()
            if table and not one.is_guess
        ]
        if lacking and is_certain:
            raise MissingColumnsError(
                f"this version has new columns, and nothing that adds them: {listed(lacking)}",
                "ask its developer for a migration, or add them with ALTER TABLE (ood database "
                f"shell {quote(self._name)}){THEN_REPEAT}",
            )
        if unseen := [f"{one.owner}.{one.name} ({one.path})" for one in new if tables[one] != ""]:
            self.notes.append(
                "warning: this version has new columns, and nothing that adds them, so the site "
                f"may fail: {listed(unseen)}. To return to the previous release: "
                f"ood rollback {quote(self._name)}"
            )

    def offer_adoption(self, step: SchemaStep, variable: str) -> None:
        """:param variable: the one with the database's URL, if there is one."""
        name = self._name
        command = f"ood database add {quote(name)} --url-file FILE"
        if variable:
            command = (
                f"ood run {quote(name)} -- printenv {quote(variable)} | "
                f"ood database add {quote(name)} --url -"
            )
        self.notes.append(
            f"warning: ood has not applied {step.title or step.command}, because only the site's "
            "variables lead to its database. So that may have no tables, and is in no backup. "
            f"To tell ood its URL: {command}"
        )

    def offer_setup(self, command: str) -> None:
        self.notes.append(
            "its server doesn't create its tables. A script does, which may replace existing ones. "
            f"To run it: ood run {quote(self._name)} -- {command}"
        )

    def offer_seed(self, command: str, *, after_start: bool = False) -> None:
        """:param after_start: whether the site's start creates the tables."""
        start = f"ood start {quote(self._name)} && " * after_start
        self.notes.append(
            "it has a seed script, which may empty tables, and add example data or accounts with "
            "known passwords. An update may remove the tools for it. "
            f"To run it: {start}ood run {quote(self._name)} -- {command}"
        )

    def _fail(self, reason: str) -> None:
        self.record = structs.replace(self.record, step="", failure=reason)
        again = f"To try again: ood update {quote(self._name)}"
        self.notes.append(f"its tables are not set up: {reason}. {again}")

    async def _counts(self, engine: str = "") -> Mapping[str, int] | None:
        """Return the number of rows by table; None if that can't be known.

        :param engine: by default, that of the SQL database.
        """
        if self._databases is None:
            return None
        for login in self._databases.of(self._name):
            if login.engine == (engine or self.engine):
                try:
                    return await self._databases.engine(login.engine).counts(login)
                except OodError:
                    return None
        return None

    async def _types(self) -> Mapping[tuple[str, str], str]:
        """Return the types by table and column, as far as they can be known."""
        assert self._databases is not None, "it has an engine"
        server = self._databases.engine(self.engine)
        for login in self._databases.of(self._name):
            if login.engine == self.engine and IDescribingEngine.providedBy(server):
                with suppress(OodError):
                    return await IDescribingEngine(server).column_types(login)
        return {}


def listed(places: Sequence[str]) -> str:
    return ", ".join(places[:TABLES_SHOWN]) + " and others" * (len(places) > TABLES_SHOWN)


def fallen_rows(before: Mapping[str, int], after: Mapping[str, int]) -> list[str]:
    return [
        f"{name} (from {rows} to {after.get(name, 0)})"
        for name, rows in before.items()
        if after.get(name, 0) < rows and not is_journal(name)
    ]


def _journal_rows(counts: Mapping[str, int]) -> int | None:
    """Return the number of migrations that are recorded as applied; None without a journal."""
    found = [rows for name, rows in counts.items() if is_journal(name) and "lock" not in name]
    return sum(found) if found else None


async def has_tables(databases: IDatabases, name: str) -> bool:
    """Whether a site's SQL database has tables; true if ood can't look."""
    for login in databases.of(name):
        if login.engine in SQL:
            with suppress(OodError):
                return has_own_tables(await databases.engine(login.engine).counts(login))
    return True


async def with_outcome(databases: IDatabases, name: str, running: Release) -> Release:
    """Return a running release's record, with a failure if its server has created no tables."""
    tables = running.tables
    if tables is None or not tables.is_left_to_server or await has_tables(databases, name):
        return running
    return structs.replace(running, tables=structs.replace(tables, failure=NONE_CREATED))


def leading_elsewhere(
    env: Mapping[str, str], wanted: Mapping[str, str], engine: str, logins: Sequence[Login] = ()
) -> list[str]:
    """Return those of a database's variables that ``env`` points at another one.

    :param logins: the site's; one that was given by its URL may be spelled out in variables, too.
    """
    locating = {f"{{{engine}.{part}}}": part for part in ("url", "host", "port", "database")}
    parts = {
        name: locating[value]
        for name, value in wanted.items()
        if value in locating and name in env and not DATABASE.search(env[name])
    }
    for login in (login for login in logins if login.engine == engine and login.external):
        if all(leads_to(login, part, env[name]) for name, part in parts.items()):
            return []
    return [name for name, part in parts.items() if part != "port"]


def _errors(error: ReleaseError) -> list[str]:
    """Return the first line of a command's output that names an error, if any."""
    message = without_colours(error.message)
    lines = (without_colours(line).strip().rstrip(".") for line in error.log)
    return [line for line in lines if "error:" in line.lower() and line not in message][:1]
