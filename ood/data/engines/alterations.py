"""Dumps a database again if a table was altered meanwhile, as by a migration.

A dump reads the rows as of one moment, but finds each table as it is later on. PostgreSQL then
shows a rewritten table as empty, and MariaDB a new column without its values. Neither fails.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

ATTEMPTS = 3
"""Dumps to try: a migration ends, but a site may empty or replace a table all the time."""


async def undisturbed(
    dump: Callable[[], Awaitable[T]], file: Path, layout: Callable[[], Awaitable[Sequence[str]]]
) -> tuple[T, list[str]]:
    """Return the result of the last dump, and what that may lack.

    :param file: the file that ``dump`` creates.
    :param layout: returns lines with a table's name in hex, a space, and its state.
    """
    after, attempts = {*await layout()}, 0
    while True:
        result = await dump()
        before, after, attempts = after, {*await layout()}, attempts + 1
        if before <= after or attempts == ATTEMPTS:
            break
        file.unlink()
    names = sorted({bytes.fromhex(line.partition(" ")[0]) for line in before - after})
    return result, [
        f"the table {name.decode(errors='replace')} was altered or emptied during each of "
        f"{ATTEMPTS} dumps, so its rows may be incomplete"
        for name in names
    ]
