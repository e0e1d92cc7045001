"""Commands to suggest when an app's data is on the wrong members of a cluster."""

from __future__ import annotations

from collections.abc import Sequence
from shlex import quote

from ood.errors import Remedy


def move_command(app: str, machine: str) -> str:
    """Return the command that brings an app and all its data to one member."""
    return f"ood move {quote(app)} {quote(machine)}"


def gather_remedy(app: str, holders: Sequence[str]) -> Remedy:
    """Return the way to run an app on the first of the members that have its files."""
    home, *others = holders
    if not others:
        return Remedy("to run it on one server", move_command(app, home))
    return Remedy(
        f"stop the app, copy its files from {', '.join(others)} to {home}, and only then run",
        f"ood config -a {quote(app)} -s machines {quote(home)} --overwrite "
        f"&& ood start {quote(app)}",
    )


def restore_databases_command(app: str, machine: str) -> str:
    """Return the command that restores a lost member's databases, and leaves all files alone."""
    return f"ood restore {quote(app)} --machine {quote(machine)} --only database"
