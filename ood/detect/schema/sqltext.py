"""Splits a developer's SQL into statements, and keeps those that suit any new database."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence

from ood.model.data.engines import MARIADB, POSTGRES

CREATES_TABLE = re.compile(r"\bCREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?[^\s(]+\s*\(", re.I)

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


def split_statements(text: str, engine: str) -> Iterator[str]:
    """Yield the statements of an SQL script without comments; a ``COPY`` includes its rows."""
    text, position, delimiter = text.removeprefix("\ufeff").replace("\r\n", "\n"), 0, ";"
    while position < len(text):
        pieces: list[str] = []
        special = re.compile(
            rf"(?P<skipped>{_SKIPPED[engine]})|{_QUOTED[engine]}"
            rf"|(?P<end>{re.escape(delimiter)}|\Z)|(?P<changes>(?i:\bDELIMITER)[ \t]+\S{{1,15}})",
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


def portable_statements(written: Sequence[str], engine: str, *, with_rows: bool) -> list[str]:
    """Return the statements that define tables or fill them, adapted to the app's database."""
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


def client_script(kept: Iterable[str], engine: str) -> str:
    """Join SQL statements into a script for the ``psql`` or ``mariadb`` client."""
    if engine == POSTGRES:
        return "".join(f"{each}\n" if each.endswith(END_OF_ROWS) else f"{each};\n" for each in kept)
    start = f"SET FOREIGN_KEY_CHECKS = 0;\nDELIMITER {END_IN_MARIADB}\n"
    return start + "".join(f"{statement}\n{END_IN_MARIADB}\n" for statement in kept)


def adds_accounts(kept: Sequence[str]) -> bool:
    """Whether SQL statements insert rows into a table that has a password column."""

    def tables(pattern: re.Pattern[str]) -> set[str]:
        found = (match[1] for match in map(pattern.match, kept) if match and match[1])
        return {name.rpartition(".")[2].strip('`"').lower() for name in found}

    return not tables(_HAS_ACCOUNTS).isdisjoint(tables(_FILLS))
