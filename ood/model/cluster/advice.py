"""Commands to suggest when an app's data is on the wrong members of a cluster."""

from __future__ import annotations

from shlex import quote


def move_command(app: str, machine: str) -> str:
    """Return the command that brings an app and all its data to one member."""
    return f"ood move {quote(app)} {quote(machine)}"


def merge_advice(app: str, machine: str) -> str:
    """Explain how to bring an app with files on several members to one of them."""
    return (
        f"stop the app, copy the other servers' files to {machine} yourself, and only then run: "
        f"ood config -a {quote(app)} -s machines {quote(machine)} --overwrite"
    )


def restore_databases_command(app: str, machine: str) -> str:
    """Return the command that restores a lost member's databases, and leaves all files alone."""
    return f"ood restore {quote(app)} --machine {quote(machine)} --only database"
