"""Finds the SQL with which a project without an ORM defines its tables.

Developers apply it by hand, to a database and with a user of their own, so only the statements that
suit any new database are taken.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from graphlib import CycleError, TopologicalSorter

from ood.detect.databases.connections import MARIADB, POSTGRES
from ood.detect.orms.tools import Sources
from ood.detect.source.javascript import NESTING_MAX, Tokens, tokenize

CHARACTERS_MAX = 2_000_000
"""Amount of SQL to read, which takes a few tenths of a second; more is a dump with data."""
SCRIPT_CHARACTERS_MAX = 200_000
"""Amount of code to search for SQL, which takes about as long."""
SCRIPTS_MAX = 40
"""Files with SQL to consider; some projects have one for each table."""

README = "its README"
CREATES_TABLE = re.compile(r"\bCREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?[^\s(]+\s*\(", re.I)
_TABLE_NAME = re.compile(r"""\bcreate\s+table\s+[^(;]{0,200}?(\w+)["`\]]?\s*\(""")
_REFERENCED = re.compile(r"""\breferences\s+(?:\w+\.)?\\?["`\[]?(\w+)""")
_SCHEMA_FILE = re.compile(
    r"(?i)(?:^|/)(?:[\w-]*[_.-])?(?:schema|init|database|db|tables|setup|structure)\.sql\Z"
)
_OTHER_PURPOSE = re.compile(r"(?i)(?<![a-z])(?:drop|down|undo|revert|rollback|tests?)(?![a-z])")
_EXAMPLE_DATA = re.compile(r"(?i)seed|sample|dummy|mock|populate")
_UNDOING = re.compile(r"^--[ +]*(?:migrate[: ]|goose )?down(?: migration)? *\r?$", re.I | re.M)
_NUMBERED = re.compile(r"(?:^|/)[Vv]?(\d{1,20})[^/]*\Z")
_FENCED = re.compile(r"^[ \t]*```.*\n((?s:.*?))^[ \t]*```", re.M)
_ESCAPE = re.compile(r"\\(.)", re.S)

_COMMENT = r"--[^\n]*|/\*(?!!).*?(?:\*/|\Z)"
_SKIPPED = {
    POSTGRES: rf"{_COMMENT}|\\[^\n]*",  # also the commands of psql
    MARIADB: rf"{_COMMENT}|#[^\n]*|/\*!999999.*?(?:\*/|\Z)",
}
_QUOTED = {
    POSTGRES: r"\bE'(?:[^'\\]|\\.|'')*'?|'[^']*'?|\"[^\"]*\"?"
    r"|(?P<tag>\$(?:[A-Za-z_]\w*)?\$).*?(?:(?P=tag)|\Z)",
    MARIADB: r"'(?:[^'\\]|\\.)*'?|\"(?:[^\"\\]|\\.)*\"?|`[^`]*`?",
}
_COPIES = re.compile(r"COPY\b.*\bFROM\s+stdin\Z", re.I | re.S)
END_OF_ROWS = "\n\\."
END_IN_MARIADB = "$ood$"
"""Ends statements, because the body of a routine has semicolons."""

_VERSIONED = re.compile(r"/\*!\d*|\*/")
_DEFINER = re.compile(r"\bDEFINER\s*=\s*[^\s@]{1,100}@[^\s*]{1,100}", re.I)
_DEFINES = re.compile(
    r"(?:CREATE|DROP)\s+(?:(?:OR\s+REPLACE|UNIQUE|UNLOGGED|MATERIALIZED|FULLTEXT|ALGORITHM\s*=\s*\w+"
    r"|SQL\s+SECURITY\s+\w+)\s+)*"
    r"(?:TABLE|INDEX|TYPE|DOMAIN|SEQUENCE|VIEW|FUNCTION|PROCEDURE|TRIGGER|EXTENSION)\b"
    r"|ALTER\s+(?:TABLE|SEQUENCE|TYPE)\b(?!.*\bOWNER\s+TO\b)|DO\s*(?:[$']|LANGUAGE\b)"
    r"|SET\s+(?:@\w|NAMES\b|(?:FOREIGN_KEY_CHECKS|SQL_MODE|search_path|check_function_bodies)\b)",
    re.I | re.S,
)
_FILLS = re.compile(
    r"(?:INSERT\s+(?:IGNORE\s+)?INTO|COPY)\s+([^\s(]+)|SELECT\s+(?:pg_catalog\.)?setval\b", re.I
)
_DROPS = re.compile(r"\A(DROP\s+(?:TABLE|TYPE|SEQUENCE|VIEW|INDEX))\s+(?!\s|IF\b)", re.I)
_CREATES_SCHEMA = re.compile(r"(?i)CREATE\s+SCHEMA\s+(?:IF\s+NOT\s+EXISTS\s+)?(\S+)")
_DATABASE_NAME = re.compile(
    r"(?i)\b(TABLE|EXISTS|INSERT\s+INTO|REFERENCES|VIEW|(?<=INDEX )\S+\s+ON)\s+(?:`[^`]+`|\w+)\."
)
_MYSQL_COLLATION = re.compile(r"\butf8mb4_0900_\w+")
_MYSQL_INDEX = re.compile(r"(?<=\))\s+VISIBLE\b")
_HAS_ACCOUNTS = re.compile(r"(?i)CREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?([^\s(]+)(?s:.*)passw")


@dataclass(frozen=True)
class Schema:
    """:ivar title: names its files.
    :ivar script: for the engine's client.
    :ivar adds_accounts: whether it has rows for a table with passwords.
    """

    title: str
    script: str
    adds_accounts: bool


def sql_schema(sources: Sources, engine: str) -> Schema | None:
    """Return the SQL of a project's files, else of its set-up scripts, else of its README."""
    if engine not in _QUOTED:
        return None
    for paths, texts, with_rows in _candidates(sources):
        if sum(map(len, texts)) > CHARACTERS_MAX:
            continue
        written = [statement for text in texts for statement in statements(text, engine)]
        kept = _suitable(written, engine, with_rows=with_rows)
        if any(map(CREATES_TABLE.match, kept)):
            return Schema(_title(paths), _script(kept, engine), _adds_accounts(kept))
    return None


def sqlite_schema(sources: Sources) -> Schema | None:
    """Return the SQL of a project's files, else of its README, as it is written."""
    project, files = sources.project, sql_files(sources)
    texts = [_UNDOING.split(project.text(path))[0] for path in files]
    texts = texts or [*filter(CREATES_TABLE.search, _FENCED.findall(project.readme))]
    script = "\n;\n".join(text.removeprefix("\ufeff") for text in texts)
    if not script or len(script) > CHARACTERS_MAX or any(map(_EXAMPLE_DATA.search, files)):
        return None
    adds_accounts = _adds_accounts([*statements(script, POSTGRES)])
    return Schema(_title(files or [README]), script, adds_accounts)


def _title(paths: Sequence[str]) -> str:
    return f"{paths[0]} and {len(paths) - 1} more" if paths[1:] else paths[0]


def _candidates(sources: Sources) -> Iterator[tuple[Sequence[str], Sequence[str], bool]]:
    """Yield paths with their SQL, and whether the site needs its rows; the best first."""
    project = sources.project
    if files := sql_files(sources):
        texts = [_UNDOING.split(project.text(path))[0] for path in files]
        yield files, texts, not any(map(_EXAMPLE_DATA.search, files))
    if not all(map(sources.is_by_hand, sources.containing(CREATES_TABLE))):
        return  # the server creates them
    for paths in setup_scripts(sources, with_loaded=True):
        code = "\n".join(sources.code[path] for path in paths)
        strings = _strings(tokenize(code[:SCRIPT_CHARACTERS_MAX]))
        texts = [text for text in strings if "(" in text or text.startswith("CREATE EXTENSION")]
        if not any("${" in text and CREATES_TABLE.search(text) for text in texts):
            yield paths, texts, False
    yield [README], [*filter(CREATES_TABLE.search, _FENCED.findall(project.readme))], False


def setup_scripts(sources: Sources, *, with_loaded: bool = False) -> Iterator[list[str]]:
    """Yield the sets of files that developers may run by hand to create tables, the best first.

    :param with_loaded: whether to include those that such a file loads.
    """
    suits = sources.is_by_hand if with_loaded else sources.is_script
    scripts = filter(suits, sources.containing(CREATES_TABLE))
    paths = [path for path in scripts if not _OTHER_PURPOSE.search(path)][:SCRIPTS_MAX]
    paths.sort(key=lambda path: -len(CREATES_TABLE.findall(sources.code[path])))
    for path in paths:
        yield _in_order(sources, _with_siblings(sources, path, paths))


def _in_order(sources: Sources, paths: Sequence[str]) -> list[str]:
    """Put each file after those that create the tables to which it refers."""
    texts = {path: sources.project.text(path).lower() for path in paths}
    makers = {table: path for path in paths for table in _TABLE_NAME.findall(texts[path])}
    needed = {
        path: {makers.get(table, path) for table in _REFERENCED.findall(texts[path])} - {path}
        for path in paths
    }
    try:
        return [*TopologicalSorter(needed).static_order()]
    except CycleError:
        return [*paths]


def sql_files(sources: Sources) -> list[str]:
    """Return the file with the schema, or the numbered files that make it up."""
    usable = [path for path in sources.named(r"\.sql\Z") if not _has_other_purpose(sources, path)]
    creating = [path for path in usable if CREATES_TABLE.search(sources.project.text(path))]
    creating = [path for path in creating if not _EXAMPLE_DATA.search(path)] or creating
    single = [path for path in creating if not _NUMBERED.search(path)]
    if named := next(filter(_SCHEMA_FILE.search, single), ""):
        return _in_order(sources, _with_siblings(sources, named, single))
    first = next(filter(_NUMBERED.search, creating), "")
    if not first:
        return single if len(single) == 1 else []
    if any(not sources.is_script(path) for path in sources.containing(r"(?i)migrat|\.sql\b")):
        return []  # the server applies them, and keeps a journal
    numbers = {
        path: int(number[1])
        for path in usable
        if posixpath.dirname(path) == posixpath.dirname(first)
        if (number := _NUMBERED.search(path)) and (path == first or not _EXAMPLE_DATA.search(path))
    }
    return sorted(numbers, key=numbers.__getitem__)


def _with_siblings(sources: Sources, first: str, others: Sequence[str]) -> list[str]:
    """Add the files beside a schema that create only further tables, unlike another dialect's."""
    found: list[str] = []
    created: set[str] = set()
    for path in (first, *others):
        tables = {*_TABLE_NAME.findall(sources.project.text(path).lower())}
        is_beside = posixpath.dirname(path) == posixpath.dirname(first)
        if is_beside and path not in found and created.isdisjoint(tables):
            found.append(path)
            created |= tables
    return found


def _has_other_purpose(sources: Sources, path: str) -> bool:
    """A numbered file that drops a column is one of the steps forward."""
    is_step = _NUMBERED.search(path) and re.search(r"(?i)ALTER\s+TABLE", sources.project.text(path))
    return _OTHER_PURPOSE.search(re.sub("(?i)drop", "", path) if is_step else path) is not None


def _strings(tokens: Tokens, depth: int = NESTING_MAX) -> Iterator[str]:
    for token in tokens:
        if token.is_string:
            yield _ESCAPE.sub(lambda escape: " " if escape[1] in "nrt" else escape[1], token.word)
        elif depth:
            yield from _strings(token.inner, depth - 1)


def statements(text: str, engine: str) -> Iterator[str]:
    """Yield the statements of a script without comments; a ``COPY`` includes its rows."""
    text, position, delimiter = text.removeprefix("\ufeff").replace("\r\n", "\n"), 0, ";"
    while position < len(text):
        pieces: list[str] = []
        special = re.compile(
            rf"(?P<skipped>{_SKIPPED[engine]})|{_QUOTED[engine]}"
            rf"|(?P<end>{re.escape(delimiter)}|\Z)|(?P<changes>(?i:\bDELIMITER)[ \t]+\S{{1,4}})",
            re.S,
        )
        for match in special.finditer(text, position):
            pieces.append(text[position : match.start()])
            position = match.end()
            if match["end"] is not None:
                break
            if match["changes"] and engine == MARIADB and not "".join(pieces).strip():
                delimiter = match["changes"].split()[1]
                break
            pieces.append(" " if match["skipped"] else match[0])
        statement = "".join(pieces).strip()
        if _COPIES.match(statement):
            end = text.find(END_OF_ROWS, position)
            rows = text[position : end if end >= 0 else None]
            position += len(rows) + len(END_OF_ROWS)
            statement = f"{statement};{rows}{END_OF_ROWS}"
        if statement:
            yield statement


def _suitable(written: Sequence[str], engine: str, *, with_rows: bool) -> list[str]:
    """Return the statements that define tables or fill them, adapted to the site's database."""
    kept: list[str] = []
    for statement in written:
        if _FILLS.match(statement):
            kept += [statement] if with_rows else []
        elif _DEFINES.match(_VERSIONED.sub("", _DEFINER.sub("", statement)).lstrip()):
            kept.append(_DROPS.sub(r"\1 IF EXISTS ", _DEFINER.sub("", statement)))
        elif engine == POSTGRES and (schema := _CREATES_SCHEMA.match(statement)):
            kept.append(f"CREATE SCHEMA IF NOT EXISTS {schema[1]}")
    while kept and kept[-1].upper().startswith("DROP"):  # a developer's notes
        kept.pop()
    return [*map(_for_mariadb, kept)] if engine == MARIADB else kept


def _for_mariadb(statement: str) -> str:
    """Remove the name of the developer's database, and what only MySQL has."""
    if _FILLS.match(statement):
        head, parenthesis, rows = statement.partition("(")
        return _DATABASE_NAME.sub(r"\1 ", head) + parenthesis + rows
    statement = _DATABASE_NAME.sub(r"\1 ", statement)
    return _MYSQL_INDEX.sub("", _MYSQL_COLLATION.sub("utf8mb4_unicode_ci", statement))


def _script(kept: Iterable[str], engine: str) -> str:
    if engine == POSTGRES:
        return "".join(f"{each}\n" if each.endswith(END_OF_ROWS) else f"{each};\n" for each in kept)
    start = f"SET FOREIGN_KEY_CHECKS = 0;\nDELIMITER {END_IN_MARIADB}\n"
    return start + "".join(f"{statement}\n{END_IN_MARIADB}\n" for statement in kept)


def _adds_accounts(kept: Sequence[str]) -> bool:
    def tables(pattern: re.Pattern[str]) -> set[str]:
        found = (match[1] for match in map(pattern.match, kept) if match and match[1])
        return {name.rpartition(".")[2].strip('`"').lower() for name in found}

    return not tables(_HAS_ACCOUNTS).isdisjoint(tables(_FILLS))
