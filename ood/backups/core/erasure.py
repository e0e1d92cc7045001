"""Finds the restic snapshots that hold a deleted app's data."""

from __future__ import annotations

from collections.abc import Callable, Collection, Container, Iterable, Sequence
from typing import NamedTuple

from ood.backups.core.restic_snapshots import (
    BackupOrigin,
    RepositoryContents,
    ResticSnapshot,
    group_by_machine,
)
from ood.model.apps.former_names import Rename


class AppTraces(NamedTuple):
    """The restic snapshots of some apps in one repository.

    :ivar apps: the apps, with the components that their backups name.
    :ivar backups: the IDs of the main snapshots that this server or its cluster has made.
    :ivar pieces: likewise, of the auxiliary ones.
    :ivar listings: the backups of the settings that list one of the apps.
    :ivar foreign: by server, the IDs under these names that may be another app's.
    """

    apps: frozenset[str]
    backups: list[str]
    pieces: list[str]
    listings: list[ResticSnapshot]
    foreign: dict[str, list[str]]

    @property
    def own(self) -> list[str]:
        """Pieces come first: after an interruption, the backups still name the components."""
        return [*self.pieces, *self.backups]


def find_traces(
    contents: RepositoryContents,
    names: Iterable[str],
    *,
    here: BackupOrigin,
    present: Container[str],
    renames: Sequence[Rename],
    is_of_cluster: Callable[[ResticSnapshot], bool],
) -> AppTraces:
    """Return what a repository has of the deleted apps ``names``.

    :param contents: under the apps' present names.
    :param present: the apps that exist, whose backups are never included.
    """
    machines = group_by_machine(contents.snapshots)
    ours = [
        machine
        for machine in machines
        if machine.origin.id == here.id or any(map(is_of_cluster, machine.snapshots))
    ]
    own = {found.id: found for machine in ours for found in machine.snapshots}
    ids = {here.id, *(machine.origin.id for machine in ours)}
    apps = _with_components({name for name in names if name not in present}, own.values(), present)
    suspected = apps | {name for name in _former_names(apps, renames) if name not in present}
    labels = {machine.origin.id: machine.label for machine in machines}
    foreign: dict[str, list[str]] = {}
    for piece in contents.pieces:
        if piece.machine not in ids and piece.app in suspected:
            foreign.setdefault(labels.get(piece.machine, piece.machine), []).append(piece.id)
    for found in contents.snapshots:
        if found.id not in own and found.app in suspected:
            label = labels[found.origin.id] if found.origin.id else found.origin.name
            foreign.setdefault(label, []).append(found.id)
    return AppTraces(
        apps=apps,
        backups=[found.id for found in own.values() if found.app in apps],
        pieces=[one.id for one in contents.pieces if one.machine in ids and one.app in apps],
        listings=[found for found in own.values() if not apps.isdisjoint(found.apps)],
        foreign=foreign,
    )


def _with_components(
    names: Collection[str], own: Iterable[ResticSnapshot], present: Container[str]
) -> frozenset[str]:
    """Add the deleted apps that were components of these at their last backup."""
    parents = {found.app: found.part_of for found in sorted(own, key=lambda found: found.time)}
    components = (app for app, parent in parents.items() if parent in names and app not in present)
    return frozenset((*names, *components))


def _former_names(apps: Collection[str], renames: Sequence[Rename]) -> set[str]:
    current, former = {*apps}, set()
    for rename in reversed(renames):
        if rename.new in current:
            current = current - {rename.new} | {rename.old}
            former.add(rename.old)
    return former
