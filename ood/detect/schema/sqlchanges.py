"""Tells SQL that only adds to a database from SQL that changes what it has."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from itertools import pairwise

from ood.detect.schema.sqltext import split_statements

BY_HAND = "-- change by hand: "
"""Begins a change for which ood can't write a statement."""

_NAME = r"""(?:"[^"]+"|`[^`]+`|[\w.])+"""
_CHANGE = re.compile(r"(?im)^(?:CREATE|ALTER|DROP|RENAME|COMMENT ON|DO) ")
_ALTER = re.compile(rf"(?is)(ALTER\s+TABLE\s+(?:IF\s+EXISTS\s+)?(?:ONLY\s+)?({_NAME}))\s+(.*)")
_CREATE = re.compile(rf"(?is)CREATE\s+TABLE\s+(?:IF\s+NOT\s+EXISTS\s+)?({_NAME})\s*\((.*)")
_DROP = re.compile(rf"(?i)DROP\s+TABLE\s+IF\s+EXISTS\s+({_NAME})(?:\s+CASCADE)?")
_ADDS = re.compile(
    rf"(?i)CREATE\s+(?!\s|OR\b)|COMMENT\s+ON\b|ALTER\s+TYPE\s+{_NAME}\s+ADD\b"
    r"|DO 'BEGIN CREATE TYPE [^;]*; EXCEPTION WHEN duplicate_object THEN null; END'\Z"
)
_NO_COLUMN = r"(?:CONSTRAINT|PRIMARY|FOREIGN|UNIQUE|CHECK|INDEX|KEY|FULLTEXT|SPATIAL|EXCLUDE)\b"
_ADDS_COLUMN = re.compile(
    rf"(?i)\AADD\s+(?:COLUMN\s+|(?!\s|\(|{_NO_COLUMN}))(?:IF\s+NOT\s+EXISTS\s+)?"
)
_CREATES_NAMED = re.compile(r"(?i)\ACREATE\s+(?:TABLE|(?:UNIQUE\s+)?INDEX)\s+(?!\s|IF\b|ON\b)")
_OBJECT = re.compile(rf"(?i)\b(?:CONSTRAINT|TYPE|VIEW|TRIGGER|INDEX|UNIQUE|KEY)\s+({_NAME})")
_TOKEN = re.compile(r"""'[^']*'|"[^"]*"|`[^`]*`|[()\[\],]""")


def _items(text: str) -> Iterator[str]:
    """Yield the items of a comma-separated list, which an unmatched parenthesis may end."""
    depth, start, end = 0, 0, len(text)
    for token in _TOKEN.finditer(text):
        depth += (token[0] in {"(", "["}) - (token[0] in {")", "]"})
        if depth < 0:
            end = token.start()
            break
        if token[0] == "," and not depth:
            yield text[start : token.start()].strip()
            start = token.end()
    yield text[start:end].strip()


def _bare(name: str) -> str:
    return name.rpartition(".")[2].strip('"`').lower()


def _normal(sql: str) -> str:
    return "".join(sql.split()).lower()


def single_changes(statement: str) -> list[str]:
    """Split a statement into one for each change. New tables and columns may exist already."""
    if alter := _ALTER.match(statement):
        clauses = (_ADDS_COLUMN.sub("ADD COLUMN IF NOT EXISTS ", each) for each in _items(alter[3]))
        return [f"{alter[1]} {clause}" for clause in clauses]
    return [_CREATES_NAMED.sub(r"\g<0>IF NOT EXISTS ", statement)]


def is_addition(change: str) -> bool:
    """Whether a single change leaves all existing tables, columns and rows as they are."""
    alter = _ALTER.match(change)
    return bool(re.match(r"(?i)ADD\b", alter[3]) if alter else _ADDS.match(change))


def independent_additions(changes: Sequence[str]) -> list[str]:
    """Return the additions, except those that replace something which another change removes."""
    others = (change for change in changes if not is_addition(change))
    removed = {_bare(name) for change in others for name in _OBJECT.findall(change)}
    return [
        change
        for change in filter(is_addition, changes)
        if removed.isdisjoint(map(_bare, _OBJECT.findall(change.partition("(")[0])))
    ]


def extends(changes: Sequence[str], schema: Sequence[str]) -> bool:
    """Whether changes add columns to the tables of a schema, and can be repeated without harm."""
    tables = {_bare(found[1]) for found in map(_CREATE.match, schema) if found}
    altered = {_bare(found[2]) for found in map(_ALTER.match, changes) if found}
    # If the schema has all of the columns, its constraints may be the newer ones.
    renewed = {*_renewed_constraints(changes)} if missing_columns(changes, schema) else set()
    rest = (change for change in changes if change not in renewed)
    is_safe = all(is_addition(change) and "IF NOT EXISTS" in change.upper() for change in rest)
    return is_safe and bool(altered) and altered <= tables


def _renewed_constraints(changes: Sequence[str]) -> Iterator[str]:
    """Yield the pairs of changes that drop a constraint, if it exists, only to add it again."""
    for drop, add in pairwise(changes):
        table, _, name = " ".join(drop.upper().split()).partition(" DROP CONSTRAINT IF EXISTS ")
        if name and " ".join(add.upper().split()).startswith(f"{table} ADD CONSTRAINT {name} "):
            yield from (drop, add)


def missing_columns(changes: Sequence[str], schema: Sequence[str]) -> set[str]:
    """Return the columns that changes add to a schema's tables, and that it doesn't mention."""
    words: dict[str, set[str]] = {}
    for found in filter(None, (_CREATE.match(each) or _ALTER.match(each) for each in schema)):
        table, body = found.groups()[-2:]
        words.setdefault(_bare(table), set()).update(re.findall(r"\w+", body.lower()))
    added = (
        (_bare(alter[2]), _bare(_first_name(_ADDS_COLUMN.sub("", alter[3]))))
        for alter in map(_ALTER.match, changes)
        if alter and _ADDS_COLUMN.match(alter[3])
    )
    return {column for table, column in added if table in words and column not in words[table]}


def printed_changes(output: str, engine: str) -> list[str]:
    """Return the changes that an ORM has printed, after whatever the app's modules have logged."""
    first = _CHANGE.search(output)
    statements = split_statements(output[first.start() :], engine) if first else ()
    return [change for each in filter(_CHANGE.match, statements) for change in single_changes(each)]


def changes_between(old: str, new: str, engine: str, tables: Collection[str]) -> list[str]:
    """Return the changes that a database made by one SQL script needs to match another.

    :param tables: those that the database has.
    """
    before, after = ([*split_statements(text, engine)] for text in (old, new))
    known = {*map(_normal, before)}
    # A script drops the tables that it creates only so that it can be repeated.
    unwanted = {*map(_bare, tables)} - {
        _bare(each[1]) for each in map(_CREATE.match, after) if each
    }
    bodies = {_bare(found[1]): found[2] for found in map(_CREATE.match, before) if found}
    changes: list[str] = []
    for statement in (each for each in after if _normal(each) not in known):
        created, dropped = _CREATE.match(statement), _DROP.fullmatch(statement)
        if created and (body := bodies.get(_bare(created[1]))):
            changes += _table_changes(created[1], body, created[2])
        elif not dropped or _bare(dropped[1]) in unwanted:
            changes += single_changes(statement)
    return changes


def _table_changes(table: str, old: str, new: str) -> Iterator[str]:
    before, after = _definitions(old), _definitions(new)
    for key, text in before.items():
        if key not in after and not re.match(_NO_COLUMN, text, re.I):
            yield f"ALTER TABLE {table} DROP COLUMN IF EXISTS {_first_name(text)}"
        elif _normal(wanted := after.get(key, "nothing")) != _normal(text):
            yield " ".join(f"{BY_HAND}in {table}, {text} becomes {wanted}".split())
    for text in (text for key, text in after.items() if key not in before):
        yield from single_changes(f"ALTER TABLE {table} ADD {text}")


def _definitions(body: str) -> dict[str, str]:
    """Return a table's columns by name, and its constraints by their text."""
    return {
        _normal(text) if re.match(_NO_COLUMN, text, re.I) else _bare(_first_name(text)): text
        for text in filter(None, _items(body))
    }


def _first_name(text: str) -> str:
    return found[0] if (found := re.match(_NAME, text)) else text
