"""Compares the table or column that a logged error names with those of a database."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence

from ood.procmon.core.causes import LINE_LENGTH_MAX, CrashCause
from ood.procmon.core.nodeerrors import NO_TABLE

_TABLE = re.compile(
    r"""(?i)\b(?:from|into|update|join|relation) +(?:\S{1,70}\.)?[\\"`]{0,2}(\w+)"""
)


def schema_still_lacks(
    columns: Collection[tuple[str, str]], cause: CrashCause, log: Sequence[str]
) -> bool | None:
    """Whether the database still lacks the table or column that a logged error names.

    Return None if some table has such a column, and the log doesn't show which one was meant.

    :param columns: the database's ``(table, column)`` pairs.
    """
    *outer, missing = cause.text.rpartition(": ")[2].split(".")
    pairs = {(table.rpartition(".")[2], column) for table, column in columns}
    tables = {table for table, _ in pairs}
    if cause.kind == NO_TABLE:
        return missing not in tables
    having = {table for table, column in pairs if column == missing}
    if not having:
        return True
    if outer and outer[-1] in tables:
        return outer[-1] not in having
    word = re.compile(rf"(?i)(?<!AS )(?<!AS .)\b{re.escape(missing)}\b")
    lines = (line[:LINE_LENGTH_MAX] for line in log)
    queried = [tables & {*_TABLE.findall(line)} for line in lines if word.search(line)]
    verdicts = [having.isdisjoint(named) for named in queried if named]
    return any(verdicts) if verdicts else None
