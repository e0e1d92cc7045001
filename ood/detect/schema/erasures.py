"""Finds code that drops or empties tables.

Such code causes snapshots and warnings, and keeps ood from repeating a script that it has only
guessed.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from itertools import chain

from ood.detect.schema.program import SQL_FILE, CommandSources, sql_files_named_in
from ood.detect.schema.server import is_conditional
from ood.detect.source.file import SourceFile
from ood.detect.source.index import SourceIndex
from ood.detect.source.roles import FileRole
from ood.detect.source.scopes import definition_of
from ood.detect.source.syntax import MEMBERS, Node

_DATABASE_FILE = r"\.(?:db3?|sqlite3?)\b|(?i:\b(?:db|database|sqlite)_?(?:path|file|url))"
_WIPING_COMMAND = re.compile(
    r"\b(?:(?:schema|db):drop|dropdb|db:wipe|:(?:fresh|refresh)|push\b[^&;]*--force-reset"
    r"|migrat\w+[: ](?:rollback|reset|undo|revert|down))\b"
    rf"|\b(?:rm|rimraf|del(?:-cli)?|unlink) [^&;|\n]*(?:{_DATABASE_FILE}|\b(?:data|db|database)\b)"
)
_RUNS_SEEDS = re.compile(r"\bseed:run\b|\bdb[: ]seed\b")

_STATEMENT = re.compile(r"(?i)\b(?:DROP\s+(?:TABLE|SCHEMA|DATABASE)|DELETE\s+FROM|TRUNCATE\s)")
_TABLE = r"[\w.\"`${}]{1,200}"
_EMPTIES = re.compile(
    rf"(?i)\bDROP\s+(?:SCHEMA|DATABASE)\b|\bDELETE\s+FROM\s+{_TABLE}\s*(?:[;']|\Z)"
    rf"|\bTRUNCATE\s+(?:TABLE\b|ONLY\b|{_TABLE}\s*(?:[;,']|CASCADE|RESTART|\Z))"
)
_DROPPED = re.compile(r"(?i)\bDROP\s+TABLE\s+(?:IF\s+EXISTS\s+)?([^;]{1,500})")
_CREATED = re.compile(
    r"(?i)\bCREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?(?:\W?\w+\W?\.)?\W{0,2}(\w+)"
)
_COMMENT = re.compile(r"--.*")

_WIPES = ("dropDatabase", "dropAllTables", "refreshDatabase", "clearDatabase", "dropCollection")
_DROPS = ("dropTable", "dropTableIfExists")
_CREATES = ("createTable", "createTableIfNotExists")
_UNDOES = ("migrate.rollback", "migrate.down", "migrateDown", "undoLastMigration", "umzug.down")
_DELETES = ("deleteMany", "truncate", "drop", "del", "delete", "deleteFrom", "remove", "destroy")
_REMOVES = ("unlink", "unlinkSync", "rm", "rmSync", "rimraf", "removeSync")


def find_erasures(index: SourceIndex, file: SourceFile) -> Iterator[tuple[Node, bool]]:
    """Yield the code that may drop or empty a table, and whether it does whenever it runs."""
    yield from ((call, True) for call in _wiping_calls(file))
    yield from ((call, False) for call in file.calls(*_DROPS, *_UNDOES))
    yield from ((value, _is_on(value)) for value in _switches(file) if value.type != "false")
    yield from ((call, _has_emptying_seeds(index)) for call in file.calls("seed.run"))
    for node, sql in _sql_in(index, file):
        if _EMPTIES.search(sql) or _DROPPED.search(sql):
            is_run = node.passed_to is not None or _recreates(sql)
            yield node, is_run and bool(_EMPTIES.search(sql) or _recreates(_script(index, file)))


def erases_tables(program: CommandSources) -> bool:
    """Whether a command seems to drop or empty tables each time that it runs."""
    index, line = program.index, program.line
    if _WIPING_COMMAND.search(line) or (_RUNS_SEEDS.search(line) and _has_emptying_seeds(index)):
        return True
    if any(_starts_over(index.file(path)) for path in program.entries):
        return True
    paths = [*(file.path for file in program.code), *program.applied]
    if program.keeps_journal:  # which records migrations, but not seeds
        paths = [path for path in paths if "seed" in path.lower()]
    files = [index.file(path) for path in paths if not path.endswith(".sql")]
    texts = (_sql_file(index, path) for path in paths if path.endswith(".sql"))
    sql = ";".join((line, *(_script(index, file) for file in files), *texts))
    return bool(_EMPTIES.search(sql)) or _recreates(sql) or any(map(_wipes, files))


def _wipes(file: SourceFile) -> bool:
    return any(_wiping_calls(file)) or any(map(_is_on, _switches(file)))


def _starts_over(file: SourceFile) -> bool:
    """Whether a script removes its database or undoes its migrations, without being asked."""
    arguments = (use.parent for use in file.references("argv"))
    positions = (use and use.field("index") for use in arguments)
    if any(position is None or position.text not in {"0", "1"} for position in positions):
        return False
    if any(file.calls(*_REMOVES)):
        names = file.root.find("identifier", "property_identifier", "string_fragment")
        if any(re.search(_DATABASE_FILE, name.text) for name in names):
            return True
    undoing = chain(file.calls(*_WIPES, *_UNDOES), file.words("NO_MIGRATIONS"))
    return not all(map(is_conditional, undoing)) or any(map(_is_on, _switches(file)))


def _has_emptying_seeds(index: SourceIndex) -> bool:
    seeds = (file for file in index.files(roles=FileRole.OWN) if "seed" in file.path.lower())
    return any(_wipes(file) or _EMPTIES.search(_script(index, file)) for file in seeds)


def _wiping_calls(file: SourceFile) -> Iterator[Node]:
    yield from file.calls(*_WIPES)
    names = [name for name in (*_DELETES, "clear") if file.mentions(f".{name}(")]
    yield from filter(_deletes_all, file.calls(*names))


def _deletes_all(call: Node) -> bool:
    """Whether a call of an ORM or query builder has no filter."""
    receiver, first, name = call.receiver, call.argument(0), call.name
    following = call.parent.name if call.parent and call.parent.type in MEMBERS else ""
    if receiver is None or "where" in f"{call.dotted}.{following}":
        return False
    if first is None:
        if name in {"del", "delete"}:  # knex(table).del()
            return receiver.callee is not None and receiver.receiver is None
        is_repository = name == "clear" and "repo" in receiver.name.lower()
        return is_repository or name in {"deleteMany", "truncate", "drop"}
    if first.type == "object":
        selection = first.get("where") or first
        return "truncate" in first.entries or (
            selection.type == "object" and not selection.children
        )
    return name == "deleteFrom" or (name == "delete" and receiver.name in {"db", "tx"})


def _switches(file: SourceFile) -> Iterator[Node]:
    """Yield the values that make an ORM drop all tables if they are true."""
    yield from file.properties("dropSchema")
    for call in file.calls("sync", "synchronize"):
        if len(call.arguments) == 1 and (options := call.arguments[0]).string is None:
            yield from filter(None, [options.get("force") if options.type == "object" else options])


def _is_on(value: Node) -> bool:
    return definition_of(value).type == "true"


def _sql_file(index: SourceIndex, path: str) -> str:
    return _COMMENT.sub("", index.project.text(path)) if index.reads_code else ""


def _sql_in(index: SourceIndex, file: SourceFile) -> Iterator[tuple[Node, str]]:
    for node in file.strings(_STATEMENT):
        while node.parent and node.parent.operator == "+":
            node = node.parent  # noqa: PLW2901 - the whole concatenation
        if not (node.parent and node.parent.type == "jsx_attribute"):
            yield node, _COMMENT.sub("", node.template())
    for node in file.strings(SQL_FILE):
        yield from (
            (node, _sql_file(index, path)) for path in sql_files_named_in(index, node.template())
        )


def _script(index: SourceIndex, file: SourceFile) -> str:
    """Return the statements of a file that create, drop or empty tables, in their order."""
    found = [*_sql_in(index, file)]
    known = {node for node, _ in found}
    found += [(node, node.template()) for node in file.strings(_CREATED) if node not in known]
    for call in file.calls(*_DROPS, *_CREATES):
        if table := call.argument(0):
            verb = "DROP" if call.name in _DROPS else "CREATE"
            found.append((table, f"{verb} TABLE {table.template()}"))
    return ";".join(sql for _, sql in sorted(found, key=lambda one: one[0].raw.start_byte))


def _recreates(sql: str) -> bool:
    """Whether SQL drops a table, and then creates it."""
    last_created = {match[1].lower(): match.start() for match in _CREATED.finditer(sql)}
    before, *created = re.split(r"(?i)\bCREATE\s+TABLE\b", sql, maxsplit=1)
    if created and any("${" in tables for tables in _DROPPED.findall(before)):  # as in a loop
        return True
    return any(
        last_created.get(name.lower(), 0) > match.start()
        for match in _DROPPED.finditer(sql)
        for name in re.findall(r"\w+", match[1])
    )
