"""Lists earlier backups under their apps' present names, without rewriting the repository.

Each snapshot has a tag with all renames on its machine so far. The ones that it lacks came later,
which needs no clock, and holds on a new machine too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import reduce

from ood.backups.core.restic_snapshots import (
    BackupOrigin,
    BackupPiece,
    RepositoryContents,
    ResticSnapshot,
)
from ood.model.apps.former_names import Rename


def present_name(name: str, renames: Sequence[Rename]) -> str:
    """Return the current name of a backed-up app, after the given renames."""
    return reduce(lambda name, rename: rename.apply_to_backup(name), renames, name)


def with_present_names(
    contents: RepositoryContents, here: BackupOrigin, own: Sequence[Rename]
) -> RepositoryContents:
    """Return a backup repository's contents with renamed apps under their current names.

    :param here: this machine.
    :param own: all renames of apps on this machine, including those since its last backup.
    """
    known = [(found.origin, found.renames) for found in contents.snapshots]
    latest: Mapping[str, Sequence[Rename]] = {
        machine: renames
        for origin, renames in sorted([*known, (here, own)], key=lambda pair: len(pair[1]))
        for machine in (origin.id, origin.name)
    }

    def piece(found: BackupPiece) -> BackupPiece:
        since = latest.get(found.machine, ())[len(found.renames) :]
        return found._replace(app=present_name(found.app, since))

    def snapshot(found: ResticSnapshot) -> ResticSnapshot:
        since = tuple(latest[found.origin.id or found.origin.name][len(found.renames) :])
        return found._replace(
            app=present_name(found.app, since),
            apps=tuple(present_name(app, since) for app in found.apps),
            part_of=present_name(found.part_of, since),
            later_renames=since,
        )

    return contents._replace(
        snapshots=[*map(snapshot, contents.snapshots)], pieces=[*map(piece, contents.pieces)]
    )
