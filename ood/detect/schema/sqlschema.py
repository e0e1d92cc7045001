"""Finds the SQL that a project's developers apply by hand."""

from __future__ import annotations

import posixpath
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from graphlib import CycleError, TopologicalSorter

from ood.detect.orms.sessions import session_table
from ood.detect.schema import sqltext
from ood.detect.schema.facts import SchemaStep, SqlFile
from ood.detect.schema.program import SQL_FILE, checksum
from ood.detect.schema.server import find_migration_calls, is_server_code
from ood.detect.schema.sqlchanges import extends, missing_columns, single_changes
from ood.detect.schema.sqltext import CREATES_TABLE
from ood.detect.source.index import SourceIndex
from ood.detect.source.roles import FileRole
from ood.detect.source.syntax import STRINGS
from ood.model.data.engines import POSTGRES, SQLITE

CHARACTERS_MAX = 2_000_000
"""Amount of SQL to report; more is a dump with data."""
SCRIPTS_MAX = 40
"""Files with SQL to consider; some projects have one for each table."""

README = "its README"
_TABLE_NAME = re.compile(r"""\bcreate\s+table\s+[^(;]{0,200}?(\w+)["`\]]?\s*\(""")
_REFERENCED = re.compile(r"""\breferences\s+(?:\w+\.)?\\?["`\[]?(\w+)""")
_SCHEMA_FILE = re.compile(
    r"(?i)(?:^|/)(?:[\w-]*[_.-])?(?:schema|init|database|db|tables|setup|structure)\.sql\Z"
)
_OTHER_PURPOSE = re.compile(r"(?i)(?<![a-z])(?:drop|down|undo|revert|rollback|tests?)(?![a-z])")
_EXAMPLE_DATA = re.compile(r"(?i)seed|sample|dummy|mock|populate")
_UNDOING = re.compile(r"^--[ +]*(?:migrate[: ]|goose )?down(?: migration)? *\r?$", re.I | re.M)
_ALTERS = re.compile(r"(?i)ALTER\s+TABLE")
_NUMBERED = re.compile(r"(?:^|/)[Vv]?(\d{1,20})[^/]*\Z")
_FENCED = re.compile(r"^[ \t]*```.*\n((?s:.*?))^[ \t]*```", re.M)
_SESSIONS = """\
CREATE TABLE IF NOT EXISTS "{0}" (
    sid varchar PRIMARY KEY, sess json NOT NULL, expire timestamp(6) NOT NULL);
CREATE INDEX IF NOT EXISTS "IDX_{0}_expire" ON "{0}" (expire);
"""
"""The table that connect-pg-simple's documentation has developers create by hand."""
_IDENTIFIER = re.compile(r"\w{1,50}")
_CREATES_NAMESPACE = re.compile(r"(?i)\bCREATE\s+SCHEMA\b")


def sql_step(index: SourceIndex, engine: str, app: SourceIndex) -> SchemaStep | None:
    """Return a step that creates a project's tables from its own SQL; None if it has none.

    The SQL comes from its ``.sql`` files, else its setup scripts, else its README.

    :param app: the code that would use the tables.
    """
    for paths, texts, with_rows in _candidates(index, app) if index.reads_code else ():
        if sum(map(len, texts)) > CHARACTERS_MAX:
            continue
        dialect = POSTGRES if engine == SQLITE else engine
        written = [
            statement for text in texts for statement in sqltext.split_statements(text, dialect)
        ]
        kept = sqltext.portable_statements(written, dialect, with_rows=with_rows)
        if any(map(CREATES_TABLE.match, kept)):
            others = dict(_alterations(index, paths, dialect))
            added = [
                path
                for path, changes in others.items()
                if engine != SQLITE and posixpath.dirname(path) == posixpath.dirname(paths[0])
                if extends(changes, kept)
            ]
            kept += (change for path in added for change in others[path])
            sql = sqltext.client_script(kept, dialect)
            if engine == SQLITE and with_rows:  # it has no users or databases to leave out
                sql = "\n;\n".join(text.removeprefix("\ufeff") for text in texts)
            more = len(paths) + len(added) - 1
            title = f"{paths[0]} and {more} more" if more else paths[0]
            return SchemaStep(
                sql=sql,
                engine=engine,
                title=title,
                evidence=index.project.path("README" if title == README else paths[0]),
                inputs={title: checksum(sql)},
                adds_accounts=sqltext.adds_accounts(kept),
                left_out=tuple(
                    _left_out(index, path, missing_columns(changes, kept), app)
                    for path, changes in others.items()
                    if path not in added
                ),
            )
    return None


def _left_out(index: SourceIndex, path: str, columns: set[str], app: SourceIndex) -> SqlFile:
    forward, *undoing = _UNDOING.split(index.project.text(path))
    named = re.compile(rf"(?i)\b(?:{'|'.join(map(re.escape, columns))})\b")
    return SqlFile(
        path=index.project.path(path),
        lines=forward.count("\n") if undoing else 0,
        is_needed=bool(columns) and any(named.search(file.text) for file in app.files()),
    )


def _alterations(
    index: SourceIndex, used: Sequence[str], dialect: str
) -> Iterator[tuple[str, list[str]]]:
    """Yield the further SQL files that alter tables, each with its changes."""
    paths = (path for path in sorted(index.named(r"\.sql\Z")) if path not in used)
    for path in [path for path in paths if not _has_other_purpose(index, path)][-SCRIPTS_MAX:]:
        text = _UNDOING.split(index.project.text(path))[0]
        if _ALTERS.search(text) and len(text) <= CHARACTERS_MAX and not _EXAMPLE_DATA.search(path):
            written = [*sqltext.split_statements(text, dialect)]
            kept = sqltext.portable_statements(written, dialect, with_rows=True)
            yield path, [change for statement in kept for change in single_changes(statement)]


def _candidates(
    index: SourceIndex, app: SourceIndex
) -> Iterator[tuple[Sequence[str], Sequence[str], bool]]:
    """Yield paths with their SQL, and whether the app needs its rows; the best first."""
    project = index.project
    if files := _sql_files(index):
        texts = [_UNDOING.split(project.text(path))[0] for path in files]
        yield files, texts, not any(map(_EXAMPLE_DATA.search, files))
    if any(is_server_code(index, text.path) for text in index.strings(CREATES_TABLE, FileRole.OWN)):
        return
    for paths in setup_scripts(index):
        found = (node.template() for path in paths for node in index.file(path).root.find(*STRINGS))
        texts = [text for text in found if "(" in text or text.startswith("CREATE EXTENSION")]
        if not any("${" in text and CREATES_TABLE.search(text) for text in texts):
            yield paths, texts, False
    texts = [*filter(CREATES_TABLE.search, _FENCED.findall(project.readme))]
    tables = _TABLE_NAME.findall("\n".join(texts).lower())[:SCRIPTS_MAX]
    # Tables that the code never names are examples. A model has the singular of its table's name.
    names = "|".join(table.removesuffix("s") for table in tables)
    if tables and any(app.strings(rf"(?i)\b(?:{names})s?\b")):
        yield [README], texts, False


def setup_scripts(index: SourceIndex) -> Iterator[list[str]]:
    """Yield the sets of files that developers may run by hand to create tables, the best first."""
    tables = Counter[str]()
    for text in index.strings(CREATES_TABLE, FileRole.OWN):
        tables[text.path] += len(CREATES_TABLE.findall(text.template()))
    paths = [path for path, _ in tables.most_common(SCRIPTS_MAX) if not is_server_code(index, path)]
    paths = [path for path in paths if not _OTHER_PURPOSE.search(path)]
    for path in paths:
        yield _in_order(index, _with_siblings(index, path, paths))


def _in_order(index: SourceIndex, paths: Sequence[str]) -> list[str]:
    """Put each file after those that create the tables to which it refers."""
    texts = {path: index.project.text(path).lower() for path in paths}
    makers = {table: path for path in paths for table in _TABLE_NAME.findall(texts[path])}
    needed = {
        path: {makers.get(table, path) for table in _REFERENCED.findall(texts[path])} - {path}
        for path in paths
    }
    try:
        return [*TopologicalSorter(needed).static_order()]
    except CycleError:
        return [*paths]


def _sql_files(index: SourceIndex) -> list[str]:
    """Return the file with the schema, or the numbered files that make it up."""
    usable = [path for path in index.named(r"\.sql\Z") if not _has_other_purpose(index, path)]
    creating = [path for path in usable if CREATES_TABLE.search(index.project.text(path))]
    creating = [path for path in creating if not _EXAMPLE_DATA.search(path)] or creating
    single = [path for path in creating if not _NUMBERED.search(path)]
    if named := next(filter(_SCHEMA_FILE.search, single), ""):
        return _in_order(index, _with_siblings(index, named, single))
    first = next(filter(_NUMBERED.search, creating), "")
    if not first:
        return single if len(single) == 1 else []
    if any(find_migration_calls(index)) or any(
        is_server_code(index, one.path) for one in index.strings(SQL_FILE)
    ):
        return []  # the server applies them, and keeps a migrations table
    numbers = {
        path: int(number[1])
        for path in usable
        if posixpath.dirname(path) == posixpath.dirname(first)
        if (number := _NUMBERED.search(path)) and (path == first or not _EXAMPLE_DATA.search(path))
    }
    return sorted(numbers, key=numbers.__getitem__)


def _with_siblings(index: SourceIndex, first: str, others: Sequence[str]) -> list[str]:
    """Add the files beside a schema that create only further tables, unlike another dialect's."""
    found: list[str] = []
    created: set[str] = set()
    for path in (first, *others):
        tables = {*_TABLE_NAME.findall(index.project.text(path).lower())}
        is_beside = posixpath.dirname(path) == posixpath.dirname(first)
        if is_beside and path not in found and created.isdisjoint(tables):
            found.append(path)
            created |= tables
    return found


def _has_other_purpose(index: SourceIndex, path: str) -> bool:
    """Whether an SQL file's name shows that it is for tests or for undoing changes.

    A numbered file that drops a column is one of the steps forward.
    """
    is_step = _NUMBERED.search(path) and _ALTERS.search(index.project.text(path))
    return _OTHER_PURPOSE.search(re.sub("(?i)drop", "", path) if is_step else path) is not None


def sessions_step(index: SourceIndex) -> SchemaStep | None:
    """Return the step that creates the table of connect-pg-simple, if nothing else does."""
    store = next(index.imports("connect-pg-simple"), None)
    if store is None:
        return None
    file = index.file(store.node.path)
    creates = any(value.type == "true" for value in file.properties("createTableIfMissing"))
    table = session_table(index, "connect-pg-simple")
    defined = re.compile(rf"""(?i)(?:table|model)\b[^;:\n]{{0,40}}\b{table}\b["'`]?\s*[({{,]""")
    built = index.calls("createTable", "pgTable", roles=FileRole.OWN)
    if creates or any(file.properties("schemaName")) or _has_sql(index, defined):
        return None
    if any(argument.string == table for call in built for argument in call.arguments):
        return None
    sql, title = _SESSIONS.format(table), "the table of connect-pg-simple"
    return SchemaStep(sql=sql, engine=POSTGRES, title=title, evidence=store.node.place)


def namespaces_step(index: SourceIndex) -> SchemaStep | None:
    """Return the step that creates the schemas in PostgreSQL which an ORM's options expect."""
    if not (index.reads_code and index.project.uses("typeorm", "sequelize", "knex")):
        return None
    places = {}
    for value in index.properties("schema", "searchPath", roles=FileRole.OWN):
        first = value.children[0] if value.type == "array" and value.children else value
        name = (first.field("right") or first).string or ""
        if _IDENTIFIER.fullmatch(name) and name != "public":
            places[name] = value.place
    creating = index.calls("createSchema", roles=FileRole.OWN)
    if not places or any(creating) or _has_sql(index, _CREATES_NAMESPACE):
        return None
    sql = "".join(f'CREATE SCHEMA IF NOT EXISTS "{name}";\n' for name in sorted(places))
    title = "the schema that its settings name"
    return SchemaStep(sql=sql, engine=POSTGRES, title=title, evidence=min(places.values()))


def _has_sql(index: SourceIndex, pattern: re.Pattern[str]) -> bool:
    texts = map(index.project.text, index.named(r"\.(?:sql|prisma)\Z"))
    return any(map(pattern.search, texts)) or any(index.strings(pattern, FileRole.OWN))
