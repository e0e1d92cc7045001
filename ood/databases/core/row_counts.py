"""Compares a database's tables and row counts before and after a load.

SQL that was cut off between two statements can't always be told from a whole dump. The user can.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

NAMES_SHOWN = 10
"""Number of tables to list; more would hide the result of the command."""

NOUNS = {"mongodb": ("collection", "document")}
"""An engine's terms for tables and rows."""

Counts = Mapping[str, int]


def describe_count_changes(engine: str, before: Counts | None, after: Counts) -> Iterator[str]:
    """Yield sentences that describe how a load has changed tables and row counts.

    :param before: row counts by table; None if the database couldn't be read.
    """
    earlier = "" if before is None else f"; before, it had {_total(engine, before)}"
    yield f"The database has {_total(engine, after)} now{earlier}."
    if before is None or engine == "redis":  # its dumps end with a checksum
        return
    gone = [table for table in before if table not in after]
    smaller = [
        f"{table} ({after[table]:,} instead of {rows:,})"
        for table, rows in before.items()
        if after.get(table, rows) < rows
    ]
    container, item = _nouns(engine)
    if gone:
        yield f"{container.title()}s that are gone: {_listed(gone)}."
    if smaller:
        yield f"{container.title()}s with fewer {item}s: {_listed(smaller)}."
    if (gone or smaller) and engine != "mongodb":  # its dumps have checksums, too
        yield (
            "If you didn't expect that, check the dump: ood can't always detect a truncated SQL "
            "file."
        )


def _total(engine: str, counts: Counts) -> str:
    total = sum(counts.values())
    if engine == "redis":
        return f"{_count(total, 'key')} without expiry"
    container, item = _nouns(engine)
    if not counts:
        return f"no {container}s"
    return f"{_count(len(counts), container)} with {_count(total, item)}"


def _nouns(engine: str) -> tuple[str, str]:
    return NOUNS.get(engine, ("table", "row"))


def _count(number: int, noun: str) -> str:
    return f"{number:,} {noun}{'s' * (number != 1)}"


def _listed(names: Sequence[str]) -> str:
    more = f", and {len(names) - NAMES_SHOWN} more" if len(names) > NAMES_SHOWN else ""
    return ", ".join(sorted(names)[:NAMES_SHOWN]) + more
