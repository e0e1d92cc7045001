"""Dumps a database again if a table was altered meanwhile."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TypeVar

from ood.model.data.altered_tables import ATTEMPTS, altered_table_warnings, altered_tables

T = TypeVar("T")


async def dump_until_schema_stable(
    dump: Callable[[], Awaitable[T]], file: Path, layout: Callable[[], Awaitable[Sequence[str]]]
) -> tuple[T, list[str]]:
    """Run a dump, and retry it a few times if tables were altered meanwhile.

    Return the last attempt's result, and warnings about tables that it may lack rows of.

    :param file: the output of ``dump``, which is deleted before each retry.
    :param layout: returns a fingerprint of each table's schema, one on each line.
    """
    after, attempts = await layout(), 0
    while True:
        result = await dump()
        before, after, attempts = after, await layout(), attempts + 1
        altered = altered_tables(before, after)
        if not altered or attempts == ATTEMPTS:
            return result, altered_table_warnings(altered)
        file.unlink(missing_ok=True)
