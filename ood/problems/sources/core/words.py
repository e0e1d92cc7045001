"""Names in the causes of problems."""

from __future__ import annotations

from collections.abc import Sequence

NAMES_MAX = 5
"""Names to list in a sentence; the problem itself has all of its apps."""


def join_names(names: Sequence[str]) -> str:
    """Return names as in "shop, blog and wiki"."""
    if len(names) > NAMES_MAX:
        names = (*names[: NAMES_MAX - 1], f"{len(names) - NAMES_MAX + 1} more")
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:])))


def needed_by_clause(apps: Sequence[str]) -> str:
    """Return the end of a sentence about something that ``apps`` depend on."""
    return f"; {join_names(apps)} {'needs' if len(apps) == 1 else 'need'} it." if apps else "."
