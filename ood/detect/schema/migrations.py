"""Finds the command that brings a site's database up to date before a release is used."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from pathlib import PurePosixPath
from shlex import join, quote

from ood.detect.building import appjson
from ood.detect.building.managers import LIFECYCLE
from ood.detect.building.serving import RELEASE, processes
from ood.detect.building.workspaces import built_before
from ood.detect.core.project import Project
from ood.detect.core.scripts import COMMAND, expanded, own_files, start_command
from ood.detect.orms.tools import (
    FETCHED_SEQUELIZE,
    Sources,
    Tool,
    is_for_development,
    running,
    tools_of,
)
from ood.detect.schema.erasing import erases, forces_push
from ood.detect.schema.guards import CREATES, unguarded
from ood.detect.schema.seeds import repeats_rows, runs_seeds, without_seeds
from ood.detect.schema.sqlschema import (
    CREATES_TABLE,
    Schema,
    setup_scripts,
    sql_schema,
    sqlite_schema,
)
from ood.detect.source.imports import loaded_files

SCRIPTS = (
    "migrate:deploy",
    "migrate:prod",
    "migrate:latest",
    "migrate",
    "db:migrate:deploy",
    "db:migrate:prod",
    "db:migrate:latest",
    "db:migrate",
    "migration:run",
)
"""Usual names of scripts that apply migrations, those for production first."""
_OTHER_SCRIPTS = re.compile(
    r"(?:db[:-])?migrat(?:e|ions?)(?:[:-](?:up|run|db|apply|production|latest))?"
    r"|run[:-]migrations?|db:deploy"
)
_SETUP_SCRIPTS = re.compile(
    r"(?:db|database|schema)[:_-]?(?:init|setup|sync|schema|tables)"
    r"|(?:init|setup|sync)[:_-]?(?:db|database|schema)|create[:_-]?tables",
    re.IGNORECASE,
)
_RUNNER = re.compile(r"(?i)(?:run[_-]?)?migrat(?:e|ions?)(?:[_-]?runner)?")
"""Names of files that load and apply migrations; those in :data:`_SETUP_SCRIPTS` count, too."""
_SEED_SCRIPTS = re.compile(r"(?:\w+[:-])?seeds?(?:[:-](?:run|all|db|prod))?")
_FOR_DEVELOPERS = re.compile(r"\b(?:dev|reset|create|generate|make|rollback|down|undo)\b")
_UNSUITABLE = re.compile(
    r"seed|\b(?:drop|fresh|revert|test|development|local|docker|watch|nodemon|force|data-loss)\b",
    re.IGNORECASE,
)
"""Marks a command that does more than create tables, or does so elsewhere."""
_ELSEWHERE = re.compile(r"(?:--env[ =]+|\bNODE_ENV=)(?:development|test\w*|local)\b")
"""Marks a command that takes the developer's settings, whatever the site uses."""
_SEQUELIZE_CLI = re.compile(r"(?:\S*/)?sequelize(?:-cli)? db:migrate")
_MIGRATES = re.compile(r"migrat|\.sync\(", re.IGNORECASE)
"""Code of a server that creates its tables itself."""
_JOURNAL = re.compile(r"migrat|SequelizeMeta|typeorm_metadata", re.IGNORECASE)
_SAVES = re.compile(r"(?i)\bINSERT\s+INTO\b")
_ONE_STEP = re.compile(r"\b(?:kysely|knex)\b[^&;|]* migrate[: ]up\b|[:-](?:status|redo|list)\b")
"""Commands that apply only one migration, or none."""
_NEEDS_DIRECTION = re.compile(
    r"(?:node-pg-migrate|db-migrate|dbmate)(?: +--?\S+(?: +(?!up\b)\S+)?)*"
)
"""Tools that are documented with a script to which ``up`` or ``down`` is appended."""
_CLIENT_USER = re.compile(
    r"\b(?:(?:psql|createdb)\b[^&;|]{0,200}? (?:-U *|--username[= ])"
    r"|(?:mysql|mariadb)\b[^&;|]{0,200}? (?:-u *|--user[= ])|sudo -u +)(\w{1,63})"
)
_FORWARD = re.compile(
    r"(?:(?:\w+=\S*|npx|env|cross-env|dotenv(?: -e \S+)?|--) +)*(?:\S*/)?"
    r"(?:node|tsx|ts-node\S*|vite-node|jiti|bun|babel-node|prisma|knex|drizzle-kit|sequelize(?:-cli)?"
    r"|typeorm\S*|mikro-orm|kysely|db-migrate|dbmate|postgrator|migrate|umzug|sqlite3|payload"
    r"|tsc|tsup|nest|mkdir|touch|echo|cd|true"
    r"|(?:rimraf|rm -rf?) (?:\./)?(?:dist|build)/? *\Z)(?!\S)"
)
"""Programs that a script for migrations may run; what they are given is examined elsewhere."""
_CLIENTS = {
    "postgres": "psql --no-psqlrc --quiet --single-transaction --set ON_ERROR_STOP=1 --file -",
    "mariadb": 'MYSQL_PWD="$OOD_DATABASE_PASSWORD" mariadb --no-defaults -h "$OOD_DATABASE_HOST" '
    '-P "$OOD_DATABASE_PORT" -u "$OOD_DATABASE_USER" "$OOD_DATABASE_DATABASE"',
}
SESSIONS = "session"
_OF_SESSIONS = re.compile(r"[sS]essions?")
"""The usual names in express-mysql-session, connect-session-knex and the like."""
_SESSIONS = """\
CREATE TABLE IF NOT EXISTS "{0}" (
    sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp(6) NOT NULL);
CREATE INDEX IF NOT EXISTS "IDX_{0}_expire" ON "{0}" (expire);
"""
"""The table that connect-pg-simple's documentation has developers create by hand."""
_SESSIONS_NAME = re.compile(r"""\btableName\s*:\s*["'`](\w{1,50})["'`]""")
_NAMESPACE = re.compile(
    r"""\b(?:schema|searchPath)\s*:\s*\[?(?:[\w.]+\s*(?:\|\||\?\?)\s*)?["'](\w{1,63})["']"""
)
_CREATES_NAMESPACE = re.compile(r"(?i)\bcreate\s*schema\b")
_FILLS_SQLITE = (
    "import sqlite3, sys; file, new = sqlite3.connect(sys.argv[1]), sqlite3.connect(':memory:')\n"
    "if not file.execute('SELECT 1 FROM sqlite_master').fetchall():\n"
    " new.executescript(sys.stdin.buffer.read().decode()); new.backup(file); print('filled')"
)
"""Applies all of its input or nothing, and only to a file without tables."""


class Effect(Enum):
    """What a step does to a database that has tables."""

    MIGRATES = auto()
    """It applies what its journal doesn't have yet."""
    ADAPTS = auto()
    """It makes the tables match a schema, but drops no data."""
    UNKNOWN = auto()
    """It may drop data."""


@dataclass(frozen=True)
class SchemaStep:
    """The way in which a project creates its tables.

    :ivar title: describes a command that is too long to show.
    :ivar files: those that the command loads without naming them.
    :ivar schema: the command's input.
    :ivar is_conventional: whether it is the documented way to deploy with its tool. Other steps are
        inferred, and the site may do without them.
    :ivar unseeded: the command without the seeds that it calls; empty if it calls none.
    """

    command: str
    effect: Effect = Effect.MIGRATES
    title: str = ""
    files: tuple[str, ...] = ()
    schema: Schema | None = None
    is_conventional: bool = False
    unseeded: str = ""

    @property
    def kind(self) -> str:
        """Identifies the step across releases, in which its command may change."""
        return self.effect.name.lower()

    def suits(self, tables: Mapping[str, int]) -> bool:
        """Whether it is safe to begin using the step on a database.

        :param tables: numbers of rows.
        """
        if self.effect is Effect.MIGRATES:
            return not tables or any(map(is_journal, tables))
        return not any(tables.values())


def is_journal(table: str) -> bool:
    """Whether a table is one in which a tool records the migrations that it has applied."""
    return _JOURNAL.search(table) is not None


def has_own_tables(tables: Iterable[str]) -> bool:
    """Whether a database has more than a tool's journal, and the table of a session store."""
    return any(not (is_journal(table) or _OF_SESSIONS.fullmatch(table)) for table in tables)


def release_commands(project: Project) -> tuple[str, ...]:
    """Return the project's own commands for each release, in Dokku's order."""
    commands = (appjson.before_release(project), processes(project).get(RELEASE, ""))
    return tuple(dict.fromkeys(filter(None, commands)))


def find_step(
    project: Project, base: str, engine: str, *, trusts_server: bool = True
) -> tuple[Project, SchemaStep | None]:
    """Return a site's step with the package that has it, which may be another of its workspace.

    A site in a subdirectory may have its SQL beside it.

    :param base: the directory of the workspace.
    """
    step = schema_step(project, engine, trusts_server=trusts_server)
    if step is None and base != project.directory:
        for directory in built_before(Project(project.files, base), project.directory):
            package = Project(project.files, directory)
            if shared := schema_step(package, engine):
                return package, replace(shared, is_conventional=False)
    if step is None and project.directory and lacks_schema(project):
        step = next(_plain_sql(Sources(Project(project.files), with_nested=False), engine), None)
    return project, step


def start_migrates(project: Project, interpreter: str, script: str) -> bool:
    """Whether the command that starts a site applies its migrations, so that it needs no step."""
    line = start_command(project, interpreter, script)
    step = schema_step(project) if line else None
    if step is not None and step.effect is Effect.MIGRATES:
        return "migrat" in line or expanded(project, step.command) in line
    return "migrat" in line


def schema_step(
    project: Project, engine: str = "", *, trusts_server: bool = True
) -> SchemaStep | None:
    """Return the project's migrations, or else its way to create tables from a schema.

    :param engine: that of its database, if ood provides it.
    :param trusts_server: False if a server that seemed to create its tables hasn't done so.
    :return: None if the server creates its tables itself, or has no known way to.
    """
    sources = Sources(project)
    tools = tools_of(sources)
    step = next(_migrations(project, tools), None) or next(_pushes(sources, tools, engine), None)
    if step and step.effect is Effect.MIGRATES:
        unseeded = without_seeds(project, step.command) if step.command.startswith("npm ") else ""
        is_once = erases(sources, step.command) or repeats_rows(sources, unseeded or step.command)
        step = replace(step, effect=Effect.UNKNOWN) if is_once else replace(step, unseeded=unseeded)
    is_needless = step and not step.is_conventional and any(tool.is_automatic for tool in tools)
    if step is None or (is_needless and trusts_server):
        return None
    if not step.title and any(is_for_development(project, tool.settings) for tool in tools):
        env = "env NODE_ENV=development "
        return replace(
            step, command=env + step.command, unseeded=step.unseeded and env + step.unseeded
        )
    return step


def lacks_schema(project: Project) -> bool:
    """Whether a site without a step needs tables, and its server has no sure way to create them."""
    sources = Sources(project)
    if not (tools_of(sources) or any(sources.containing(_SAVES)) or has_auth_tables(sources)):
        return False
    return not any(
        CREATES.search(unguarded(sources.code[path]))
        for path in sources.containing(CREATES)
        if not sources.is_by_hand(path)
    )


def has_auth_tables(sources: Sources) -> bool:
    """Whether Better Auth uses a database directly, so that no ORM of the site has its tables."""
    settings = sources.containing(r"\bbetterAuth\(", r"\bdatabase\s*[:,]")
    return any("Adapter(" not in sources.code[path] for path in settings)


def setup_for_file(project: Project) -> str:
    """Return the command that creates the tables of a SQLite file, if the server doesn't.

    It may drop them as well, so it can't be a part of each start.
    """
    step, sources = schema_step(project), Sources(project)
    if not lacks_schema(project) or (step and step.effect is not Effect.UNKNOWN):
        return ""
    if step is not None:
        return step.command
    commands = [running(project, path) for path in next(setup_scripts(sources), ())]
    return join(("sh", "-c", " && ".join(commands))) if commands[1:] else "".join(commands)


def step_for_file(project: Project, file: str) -> SchemaStep | None:
    """Return the step that applies a project's SQL to a new SQLite file; it prints if it does."""
    schema = sqlite_schema(Sources(project)) if lacks_schema(project) else None
    if schema is None:
        return None
    command = join(("python3", "-I", "-c", _FILLS_SQLITE, file))
    return SchemaStep(command, Effect.UNKNOWN, title=schema.title, schema=schema)


def sessions_step(project: Project) -> SchemaStep | None:
    """Return the step that creates the table of connect-pg-simple, if nothing else does."""
    sources = Sources(project)
    store = "\n".join(sources.code[path] for path in sources.containing("connect-pg-simple"))
    if not store or re.search(r"createTableIfMissing\s*:\s*true|schemaName", store):
        return None
    table = next(iter(_SESSIONS_NAME.findall(store)), SESSIONS)
    defined = re.compile(rf"""(?i)(?:table|model)\b[^;:\n]{{0,40}}\b{table}\b["'`]?\s*[({{,]""")
    others = map(project.text, sources.named(r"\.(?:sql|prisma)\Z"))
    if any(map(defined.search, (*sources.code.values(), *others))):
        return None
    schema = Schema("the table of connect-pg-simple", _SESSIONS.format(table), adds_accounts=False)
    return SchemaStep(_CLIENTS["postgres"], title=schema.title, schema=schema)


def namespace_step(project: Project) -> SchemaStep | None:
    """Return the step that creates the schemas in PostgreSQL which an ORM's settings expect."""
    if not project.uses("typeorm", "sequelize", "knex"):
        return None
    sources = Sources(project)
    names = {name for text in sources.code.values() for name in _NAMESPACE.findall(text)}
    texts = (*sources.code.values(), *map(project.text, sources.named(r"\.sql\Z")))
    if not (names := names - {"public"}) or any(map(_CREATES_NAMESPACE.search, texts)):
        return None
    script = "".join(f'CREATE SCHEMA IF NOT EXISTS "{name}";\n' for name in sorted(names))
    schema = Schema("the schema that its settings name", script, adds_accounts=False)
    return SchemaStep(_CLIENTS["postgres"], title=schema.title, schema=schema)


def _migrations(project: Project, tools: Sequence[Tool]) -> Iterator[SchemaStep]:
    """Yield the ways to apply migrations, the best first."""
    with_migrations = [tool for tool in tools if tool.has_migrations]
    for tool in (tool for tool in with_migrations if tool.name == "prisma"):
        yield _of_tool(tool, tool.migrate)
    has_command = any(tool.migrate for tool in with_migrations)
    for name in _usual_scripts(project):
        is_unfit = runs_seeds(project, _call(name)) or _ELSEWHERE.search(project.scripts[name])
        if not (has_command and is_unfit) and not _lacks_migrations(project, name, tools):
            files = tuple(file for tool in tools for file in tool.files)
            direction = " up" if _NEEDS_DIRECTION.fullmatch(project.scripts[name]) else ""
            command = _call(name) + direction
            if _lacks_sequelize_cli(project, name):
                command = f"{FETCHED_SEQUELIZE} db:migrate"
            yield SchemaStep(command, files=files, is_conventional=True)
    if project.uses("@adonisjs/lucid"):
        yield SchemaStep(f"{_ace(project)} migration:run --force", is_conventional=True)
    for tool in with_migrations:
        if tool.is_conventional:
            yield _of_tool(tool, tool.migrate)
        for name in _plain_scripts(project):
            seeds = bool(tool.migrate) and runs_seeds(project, _call(name))
            if "migrat" in name.lower() and _applies(project, name, tool) and not seeds:
                yield _of_tool(tool, _call(name))
        if tool.migrate:
            yield _of_tool(tool, tool.migrate)
    for name in filter(_OTHER_SCRIPTS.fullmatch, _plain_scripts(project)):
        if not _lacks_migrations(project, name, tools):
            yield SchemaStep(_call(name))


def _pushes(sources: Sources, tools: Sequence[Tool], engine: str) -> Iterator[SchemaStep]:
    """Yield the ways to create tables without migrations, the best first."""
    project = sources.project
    for tool in (tool for tool in tools if tool.push):
        is_own = tool.push.startswith("node -e")
        yield SchemaStep(
            tool.push,
            Effect.ADAPTS if tool.push_keeps_data else Effect.UNKNOWN,
            title=f"the models of {tool.name}" if is_own else "",
            files=tool.files,
            is_conventional=tool.is_conventional and not any(_usual_scripts(project)),
        )
    for name in filter(_SETUP_SCRIPTS.fullmatch, _plain_scripts(project)):
        if fixed_client_user(project, _call(name)):
            yield from _plain_sql(sources, engine)
        yield SchemaStep(_call(name), Effect.UNKNOWN)
    if not any(tool.has_migrations for tool in tools):
        yield from _plain_sql(sources, engine)
    for path in () if tools or not engine else _runners(sources):
        yield SchemaStep(running(project, path), Effect.UNKNOWN)


def _plain_sql(sources: Sources, engine: str) -> Iterator[SchemaStep]:
    if schema := sql_schema(sources, engine):
        yield SchemaStep(_CLIENTS[engine], Effect.UNKNOWN, title=schema.title, schema=schema)


def fixed_client_user(project: Project, command: str) -> str:
    """Return the user that a command names for a database's client, as on a developer's machine."""
    found = _CLIENT_USER.search(expanded(project, command))
    return found[1] if found else ""


def _runners(sources: Sources) -> Iterator[str]:
    """Yield the files that developers run by hand to create tables, without a script for it."""
    for path in sources.code:
        name = PurePosixPath(path).stem
        if (_RUNNER.fullmatch(name) or _SETUP_SCRIPTS.fullmatch(name)) and sources.is_script(path):
            texts = (module.text for module in loaded_files(sources.project, [path]))
            if any(CREATES_TABLE.search(text) or ".sql" in text for text in texts):
                yield path


def _ace(project: Project) -> str:
    """Return the command line tool of a built AdonisJS site; version 6 has added the extension."""
    return "node build/ace" if project.has("ace") else "node build/ace.js"


def _of_tool(tool: Tool, command: str) -> SchemaStep:
    title = f"the migrations of {tool.name}" if command.startswith("node -e") else ""
    return SchemaStep(command, title=title, files=tool.files, is_conventional=tool.is_conventional)


def _call(script: str) -> str:
    return f"npm run {quote(script)}"


def _usual_scripts(project: Project) -> Iterator[str]:
    for name in SCRIPTS:
        command = project.scripts.get(name, "")
        is_unsuitable = _FOR_DEVELOPERS.search(command) or _ONE_STEP.search(command)
        if command and not (is_unsuitable or forces_push(project, _call(name))):
            yield name


def _plain_scripts(project: Project) -> Iterator[str]:
    """Yield the scripts that neither seed nor drop, those for production first."""
    for name in sorted(
        project.scripts, key=lambda name: ("prod" not in name, "latest" not in name)
    ):
        text = f"{name} {expanded(project, _call(name))}".replace("create-tables", "")
        if not any(pattern.search(text) for pattern in (_UNSUITABLE, _FOR_DEVELOPERS, _ONE_STEP)):
            yield name


def _applies(project: Project, script: str, tool: Tool) -> bool:
    """Whether a script applies a tool's migrations."""
    command = expanded(project, _call(script))
    texts = (command, *map(project.text, own_files(project, command)))
    return any(re.search(tool.applies, text) for text in texts)


def _lacks_sequelize_cli(project: Project, script: str) -> bool:
    """Whether a script only runs that program, which its developer has installed globally."""
    is_plain = _SEQUELIZE_CLI.fullmatch(expanded(project, _call(script))) is not None
    return is_plain and project.uses("sequelize") and not project.uses("sequelize-cli")


def _lacks_migrations(project: Project, script: str, tools: Sequence[Tool]) -> bool:
    """Whether a script is left from a template, in a project that pushes its schema."""
    pushing = (tool for tool in tools if tool.push and not tool.has_migrations)
    return any(_applies(project, script, tool) for tool in pushing)


def seed_command(project: Project) -> str:
    """Return the command that fills a new database with example or initial data, if any."""
    if script := next(filter(_SEED_SCRIPTS.fullmatch, project.scripts), ""):
        return _call(script)
    if project.uses("@adonisjs/lucid") and project.has_directory("database/seeders"):
        return f"{_ace(project)} db:seed"
    settings = project.configuration("prisma.config")
    has_seed = "seed" in project.table("prisma") or re.search(r"\bseed\s*:", settings)
    return "npx prisma db seed" if has_seed else ""


def _is_repeatable(project: Project, step: SchemaStep) -> bool:
    """Whether a step may run at each start, when there is no copy of the data, and nobody looks."""
    command = step.unseeded or step.command
    if step.effect is Effect.UNKNOWN or erases(Sources(project), command):
        return False
    parts = (
        COMMAND.findall(expanded(project, step.command))
        if command.startswith(("npm ", "sh "))
        else ()
    )
    return all(_FORWARD.match(part) and ">" not in part for part in parts)


def migration_at_start(project: Project, interpreter: str, script: str) -> str:
    """Return the command for a file-based database that the server doesn't migrate.

    The file only exists in a running release.
    """
    step = schema_step(project)
    if step is not None and not _is_repeatable(project, step):
        tools = (
            tool for tool in tools_of(Sources(project)) if tool.has_migrations and tool.migrate
        )
        own = (_of_tool(tool, tool.migrate) for tool in tools)
        step = next((one for one in own if _is_repeatable(project, one)), None)
    if step is None:
        return ""
    line = start_command(project, interpreter, script)
    modules = loaded_files(project, own_files(project, line) if line else [script])
    # The tool's settings only say where the migrations are.
    texts = (line, *(module.text for module in modules if module.path not in step.files))
    if line and expanded(project, step.command) in line:
        return ""
    # Only the models' sync() is harmless if the server runs its own as well.
    if any(map(_MIGRATES.search, map(unguarded, texts) if step.title else texts)):
        return ""
    return step.unseeded or step.command


def needs_prisma_client(project: Project, builds: Iterable[str]) -> bool:
    """Whether the project uses a Prisma client that none of its own scripts generates.

    Prisma 7 no longer does so when it is installed, and older versions fail silently.
    """
    if not project.uses("prisma") or not project.uses("@prisma/client"):
        return False
    scripts = (project.scripts.get(name, "") for name in (*LIFECYCLE, "prebuild", *builds))
    has_schema = project.has_directory("prisma") or "prisma" in project.package
    return has_schema and not any("prisma generate" in one for one in scripts)
