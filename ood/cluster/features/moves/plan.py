"""Decides what a move has to transfer, from where an app's data is observed to be."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from shlex import quote

from ood.cluster.features.databases import SharedDatabase, is_on_loopback
from ood.errors import ConflictError, Fault, InvalidError, Remedy, UnavailableError
from ood.interfaces import IMembers
from ood.model.apps.types import PROXY
from ood.model.cluster.advice import gather_remedy, move_command
from ood.model.data.engines import TITLES
from ood.model.document import App
from ood.model.logins import STANDBY_INSTANCE, Login


def check_no_standby(name: str, logins: Iterable[Login]) -> None:
    if any((login.instance or "").startswith(STANDBY_INSTANCE) for login in logins):
        raise ConflictError(
            f"{name} has a standby, so it can't be moved",
            (
                Remedy("to run it on its standby", f"ood standby switch {quote(name)}"),
                Remedy("to move it elsewhere, first run", f"ood standby remove {quote(name)}"),
            ),
        )


def check_movable(name: str, app: App, databases: Iterable[SharedDatabase]) -> None:
    """Check that an app, with these databases on other machines, is of a kind that can move."""
    if app.type == PROXY:
        raise ConflictError(f"{name} only forwards requests, which it does on every server")
    for database in databases:
        login = database.login
        if login.external and is_on_loopback(login):
            raise ConflictError(
                f"ood doesn't manage the {TITLES.get(login.engine, login.engine)} database of "
                f"{name} on {database.machine}, so it can't move it",
                Remedy("to load it into one that ood manages, see", "ood help databases"),
            )


def check_destination(members: IMembers, destination: str) -> None:
    servers = sorted(name for name, machine in members.machines.items() if not machine.witness)
    if destination not in servers:
        is_witness = destination in members.machines
        problem = f"{destination} is {'a witness' if is_witness else 'not in this cluster'}"
        raise InvalidError([Fault("machine", problem, ", ".join(servers))])


def check_sources(members: IMembers, name: str, machines: Iterable[str]) -> None:
    """Check that the machines that run an app or have its databases can take part in a move."""
    for machine in machines:
        if machine not in members.answering:
            raise UnavailableError(
                f"{name} may have data on {machine}, which can't be reached",
                ("try again when it is back", Remedy("if it is gone, see", "ood help clusters")),
            )
        if members.machines[machine].version != members.machines[members.me].version:
            raise ConflictError(
                f"{machine} and {members.me} run different versions of ood",
                Remedy("upgrade them to the same version, then", move_command(name, members.me)),
            )


def choose_files(
    name: str, app: App, destination: str, written: Mapping[str, Sequence[str] | None]
) -> str:
    """Return the machine whose files have to move; empty if there is none.

    :param written: the app's data on each machine that runs it; None if unknown.
    :raises ConflictError: several machines have files, and a move can't merge them.
    """
    if app.release is not None and not app.is_program:
        return ""
    has_own_files = len(written) == 1 or app.release is None
    holders = sorted(machine for machine in written if has_own_files or written[machine] != [])
    if len(holders) > 1:
        kept = destination if destination in holders else holders[0]
        raise ConflictError(
            f"{name} has separate files on {', '.join(holders)}, which a move can't merge",
            gather_remedy(name, sorted(holders, key=lambda holder: holder != kept)),
        )
    return next((machine for machine in holders if machine != destination), "")
