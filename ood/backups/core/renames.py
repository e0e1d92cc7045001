"""Lists earlier backups under their apps' present names, without rewriting the repository.

Each snapshot has a tag with all renames on its machine so far. The ones that it lacks came later,
which needs no clock, and holds on a new machine too.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import reduce

from ood.backups.core.snapshots import Contents, Origin, Piece, Snapshot
from ood.model.apps.former_names import Rename


def present_name(name: str, renames: Sequence[Rename]) -> str:
    return reduce(lambda name, rename: rename.of_saved(name), renames, name)


def with_present_names(contents: Contents, here: Origin, own: Sequence[Rename]) -> Contents:
    """:param own: this machine's renames, which include those since its last backup."""
    known = [(found.origin, found.renames) for found in contents.snapshots]
    latest: Mapping[str, Sequence[Rename]] = {
        machine: renames
        for origin, renames in sorted([*known, (here, own)], key=lambda pair: len(pair[1]))
        for machine in (origin.id, origin.name)
    }

    def piece(found: Piece) -> Piece:
        since = latest.get(found.machine, ())[len(found.renames) :]
        return found._replace(site=present_name(found.site, since))

    def snapshot(found: Snapshot) -> Snapshot:
        since = tuple(latest[found.origin.id or found.origin.name][len(found.renames) :])
        return found._replace(
            site=present_name(found.site, since),
            sites=tuple(present_name(site, since) for site in found.sites),
            part_of=present_name(found.part_of, since),
            later_renames=since,
        )

    return contents._replace(
        snapshots=[*map(snapshot, contents.snapshots)], pieces=[*map(piece, contents.pieces)]
    )
