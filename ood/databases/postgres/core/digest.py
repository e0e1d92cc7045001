"""Condenses the output of pg_dump, so that two databases can be compared in little memory."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from hashlib import blake2b

from ood.databases.postgres.core.lexer import CopyData, Statement
from ood.databases.postgres.core.statements import StatementKind

LARGE_OBJECTS = "the large objects"
HASH_BYTES = 8
"""Enough against accidents; nobody gains by forging a match."""

_MOMENT = re.compile(rb"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(\.\d+)?[+-]\d\d(:\d\d)*")
_NAMED = re.compile(
    rb'(?:CREATE|ALTER) ((?:[A-Z]+ )+)((?:"[^"]*"|[^\s"(])+)(?:\s+ADD CONSTRAINT (\S+))?'
)
_COLUMN = re.compile(rb'(?:"[^"]*")+|[^\s,"]+')
_SEQUENCE = re.compile(rb"SELECT pg_catalog\.setval\('(.*)', (.*)\)", re.DOTALL)
_OPEN, _WRITE = b"SELECT pg_catalog.lo_open(", b"SELECT pg_catalog.lowrite("


def _hash(data: bytes) -> int:
    return int.from_bytes(blake2b(data, digest_size=HASH_BYTES).digest(), "big")


def digest_dump(
    items: Iterable[tuple[Statement, StatementKind] | CopyData], *, zoned: bool
) -> dict[str, str]:
    """Return a checksum for each object in a dump; the order of rows doesn't matter.

    For definitions, only the name is recorded, because PostgreSQL rephrases them.

    :param zoned: whether to include timestamps with a time zone. They match only between dumps that
        were made in the same zone.
    """
    sums: Counter[str] = Counter()
    table, partial, large_object = "", bytearray(), b""
    children: set[str] = set()
    columns: list[bytes] = []
    for item in items:
        if isinstance(item, CopyData):
            complete, newline, rest = item.data.rpartition(b"\n")
            if newline:
                rows = bytes(partial) + complete
                partial.clear()
                rows = rows if zoned else _MOMENT.sub(b"", rows)
                lines = rows.split(b"\n")
                if columns:
                    lines = [_by_name(columns, line) for line in lines]
                sums[table] += sum(map(_hash, lines))
            partial += rest
            continue
        statement, kind = item
        text = statement.text
        if kind is StatementKind.ROWS:
            relation, _, listed = text[5:].partition(b" (")
            table = f"the rows of {_readable(relation)}"
            is_child = f"the table {_readable(relation)}" in children
            columns = _COLUMN.findall(listed.rpartition(b")")[0]) if is_child else []
        elif text.startswith((_OPEN, _WRITE)):
            previous = large_object if text.startswith(_WRITE) else b""
            large_object = blake2b(previous + text).digest()
            sums[LARGE_OBJECTS] += _hash(large_object)
        elif sequence := _SEQUENCE.fullmatch(text):
            sums[f"the value of the sequence {_readable(sequence[1])}"] += _hash(sequence[2])
        elif name := _defined(statement, kind):
            sums[name] = 1
            if b"\nINHERITS (" in text:
                children.add(name)
    return {name: f"{total:x}" for name, total in sums.items()}


def _by_name(columns: Sequence[bytes], row: bytes) -> bytes:
    """Order the values of a table that inherits: a load puts its parent's columns first."""
    return b"\t".join(value for _, value in sorted(zip(columns, row.split(b"\t"), strict=False)))


def _defined(statement: Statement, kind: StatementKind) -> str:
    named = _NAMED.match(statement.text)
    if named is None:
        return ""
    if named[3]:
        return f"the constraint {_readable(named[3])} of {_readable(named[2])}"
    if kind is StatementKind.DEFINITION:
        what = named[1].replace(b"OR REPLACE ", b"").replace(b"UNLOGGED ", b"").lower()
        return f"the {_readable(what + named[2])}"
    return ""


def _readable(name: bytes) -> str:
    return name.decode("utf-8", "replace")


def differing_objects(dump: Mapping[str, str], database: Mapping[str, str]) -> list[str]:
    """Return the names of the objects whose checksums differ in a dump and a database."""
    return [name for name in {**dump, **database} if dump.get(name) != database.get(name)]
