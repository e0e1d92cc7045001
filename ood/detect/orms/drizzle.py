"""Drizzle ORM and drizzle-kit."""

from __future__ import annotations

import json
import posixpath
import re
from collections.abc import Iterator
from hashlib import sha256
from shlex import join, quote

from msgspec.structs import replace

from ood.detect.orms.columns import unmigrated_columns
from ood.detect.orms.commands import command_for_file
from ood.detect.orms.facts import Orm, OrmCommand, PushConfiguration, TextEdit
from ood.detect.orms.provider import OrmProvider, PackageIndex, engine_of, url_variables
from ood.detect.orms.sessions import DEFAULT_TABLES, session_table
from ood.detect.orms.versions import version_of
from ood.detect.source.file import SourceFile
from ood.detect.source.scopes import definition_of
from ood.detect.source.syntax import Node
from ood.model.plan import DECLARED, INFERRED

_JOURNAL = "meta/_journal.json"
_DEFAULTS = ("drizzle.config.ts", "drizzle.config.js", "drizzle.config.json")
_MIGRATES_SINCE = (0, 21)
"""Before this version, drizzle-kit has no ``migrate``, and one ``push`` for each dialect."""
_MIGRATOR_MODULE = re.compile(r"drizzle-orm/([\w-]+)/migrator")
_SCHEMA_MODULE = re.compile(r"drizzle-orm/\w+-core")
_COLUMN_NAME = re.compile(r"""[\w.]+\(\s*(?:["'](\w+)["']|[){])""")
_CLIENTS = {
    "postgres-js": "require('postgres')(url, { max: 1 })",
    "node-postgres": "new (require('pg').Pool)({ connectionString: url })",
    "mysql2": "require('mysql2/promise').createPool(url)",
}
_MIGRATOR = (
    "const url = process.env.OOD_DATABASE_URL,"
    " db = require('drizzle-orm/{driver}').drizzle({client});"
    "require('drizzle-orm/{driver}/migrator').migrate(db, {{ migrationsFolder: process.argv[1] }})"
    ".then(() => process.exit())"
)


def _detect(package: PackageIndex) -> Orm:
    project = package.project
    file = package.configuration(r"drizzle\.config\.(?:[cm]?[jt]s|json)")
    out = next((node.string for node in file.properties("out")), None) if file else None
    configured = [*project.matching(posixpath.normpath(f"{out}/{_JOURNAL}"))] if out else []
    journals = configured or [*package.named(rf"/{_JOURNAL}\Z")]
    folder = journals[0].removesuffix(f"/{_JOURNAL}") if journals else ""
    schema_files = package.named(r"/snapshot\.json\Z")  # version 1 has these in place of a journal
    orm = Orm(
        name="drizzle",
        migrations=tuple(project.matching(f"{folder}/*.sql") if folder else schema_files),
        has_migrations=bool(folder),
        schema_digest=_schema_digest(package),
    )
    is_old = (0, 0) < (version_of(project, "drizzle-kit") or _MIGRATES_SINCE) < _MIGRATES_SINCE
    if file is not None:
        orm = replace(
            orm,
            engine=engine_of(file.properties("dialect", "driver")),
            url_variables=url_variables(*file.properties("url", "connectionString", "uri")),
            push_configuration=_push_configuration(package, file),
        )
    if file is not None and project.uses("drizzle-kit"):
        is_misplaced = bool(out and folder and not configured and "/" not in file.path)
        orm = _with_kit(orm, file, is_old=is_old, can_migrate=not (is_old or is_misplaced))
    if folder:
        unmigrated = unmigrated_columns(package, _columns(package), orm.migrations)
        pushes = any("drizzle-kit push" in line for line in project.scripts.values())
        orm = replace(orm, unmigrated=unmigrated, pushes_unmigrated=pushes and bool(unmigrated))
    return _with_own_migrator(orm, package, folder) if is_old else orm


def _with_kit(orm: Orm, file: SourceFile, *, is_old: bool, can_migrate: bool) -> Orm:
    option = "" if file.path in _DEFAULTS else f" --config {quote(file.path)}"
    basis = DECLARED if can_migrate and not option else INFERRED
    driver = next((node.name for node in file.properties("driver")), "")
    dialect = {"pg": ":pg", "mysql2": ":mysql"}.get(driver, ":sqlite") if is_old else ""
    return replace(
        orm,
        migrate=OrmCommand(f"drizzle-kit migrate{option}", file.place, basis)
        if can_migrate
        else None,
        push=OrmCommand(f"drizzle-kit push{dialect}{option}", file.place, basis),
    )


def _with_own_migrator(orm: Orm, package: PackageIndex, folder: str) -> Orm:
    migrators = [file for file in package.files("/migrator") if _migrator_driver(file)]
    if not migrators:  # nothing applies them, but they lead to the schema that is pushed
        return replace(orm, migrations=(), has_migrations=False)
    if script := next((file for file in migrators if package.is_standalone(file.path)), None):
        return replace(orm, migrate=command_for_file(package.project, script.path))
    driver, place = _migrator_driver(migrators[0]), migrators[0].place
    if folder and driver in _CLIENTS:
        code = _MIGRATOR.format(driver=driver, client=_CLIENTS[driver])
        line = join(("node", "-e", code, f"./{folder}"))
        orm = replace(orm, migrate=OrmCommand(line, place, title="the migrations of drizzle"))
    return replace(orm, syncs_at=place)


def _migrator_driver(file: SourceFile) -> str:
    modules = (_MIGRATOR_MODULE.match(found.specifier) for found in file.imports)
    return next((module[1] for module in modules if module), "")


def _schema_files(package: PackageIndex) -> list[SourceFile]:
    return [
        file
        for file in package.files("drizzle-orm/")
        if any(_SCHEMA_MODULE.match(found.specifier) for found in file.imports)
    ]


def _table_calls(files: list[SourceFile]) -> Iterator[Node]:
    calls = (call for file in files for call in file.root.find("call_expression"))
    return (call for call in calls if "table" in call.name.lower())


def _columns(package: PackageIndex) -> Iterator[tuple[str, str]]:
    for call in _table_calls(_schema_files(package)):
        name, columns = call.argument(0), call.argument(1)
        if name and columns and (table := name.string):
            for key, value in next(iter(columns.results), columns).entries.items():
                if written := _COLUMN_NAME.match(value.text):
                    yield table, written[1] or key


def _schema_digest(package: PackageIndex) -> str:
    text = "".join(file.text for file in _schema_files(package))
    return sha256(text.encode(errors="replace")).hexdigest() if text else ""


def _push_configuration(package: PackageIndex, file: SourceFile) -> PushConfiguration | None:
    """Return the edits that a push needs; no command-line option can override a configuration."""
    prefix = file.root.raw.end_byte - len(file.text.encode(errors="replace"))  # JSON gets one
    edits = []
    if strict := next((node for node in file.properties("strict") if node.type == "true"), None):
        start, end = strict.raw.start_byte - prefix, strict.raw.end_byte - prefix
        edits.append(TextEdit("push-prompt", "turns off strict", strict.place, start, end, "false"))
    option = next(iter(file.properties("dialect", "driver", "schema")), None)
    if option and not file.mentions("tablesFilter") and (tables := _session_tables(package)):
        end, summary = option.raw.end_byte - prefix, f"excludes the table {', '.join(tables)}"
        text = f', "tablesFilter": {json.dumps([f"!{table}" for table in tables])}'
        edits.append(TextEdit("push-sessions", summary, file.place, end, end, text))
    return PushConfiguration(file.place, file.text, tuple(edits)) if edits else None


def _session_tables(package: PackageIndex) -> list[str]:
    """Return the tables of session stores that a push would drop, because the schema lacks them."""
    stores = filter(package.project.uses, DEFAULT_TABLES)
    tables = {session_table(package.index, store) for store in stores}
    if not (tables and (files := _schema_files(package))):
        return []
    names = (call.argument(0) for call in _table_calls(files))
    return sorted(tables - {definition_of(name).string or "" for name in names if name})


PROVIDER = OrmProvider(
    name="drizzle",
    packages={"drizzle-kit": 1, "drizzle-orm": 1},
    detect=_detect,
    migrate_command=r"drizzle-kit migrate",
    is_migrator=lambda file: bool(_migrator_driver(file)),
)
