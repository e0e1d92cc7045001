"""Describes restic's snapshots, and assigns them to the machines that share a repository."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta, timezone
from typing import Any, NamedTuple

from ood.backups.core.periods import EARLIEST, backup_name
from ood.model.apps.former_names import Rename
from ood.model.data.backups import BackedUpApp, BackupSet

TAG = "ood"
"""Tag of ood's snapshots of apps and settings."""
EXTRA_TAG = "ood-extra"
"""Replaces :data:`TAG` in an extra backup, which an earlier ood would take for a full one."""
SUCCESSOR_TAG = "successor"
"""Tag of an extra backup of an app whose namesake was deleted since the last full backup."""
PIECE_TAG = "ood-piece"
"""Tag of a piece. It lacks :data:`TAG`, so retention rules don't apply to it."""
LAST_TAG = "last"
"""Tag of a snapshot that later ones don't displace: a deleted app's last, or a last whole one."""
PARTIAL_TAG = "partial"
"""Tag of a snapshot that lacks its app's own directory."""
DELETED_AFTER = timedelta(days=366)
"""Time for which the backups of a deleted app are kept."""


class BackupOrigin(NamedTuple):
    """The machine that has made a backup.

    :ivar name: the host name, which may change and needn't be unique.
    :ivar id: a unique, stable ID; empty in backups made by earlier versions of ood.
    """

    name: str
    id: str = ""

    @property
    def host(self) -> str:
        """The host that restic records.

        It isn't the host name alone, by which an earlier ood on a namesake would prune.
        """
        return f"{self.name}/{self.id}" if self.id else self.name

    @property
    def tag(self) -> str:
        return f"machine={self.id}"


class BackupPiece(NamedTuple):
    """An auxiliary restic snapshot that holds an app's files or one database dump.

    The files were read in place, and the dump was streamed, so neither is in the app's main
    snapshot.

    A piece only counts once a snapshot of the app refers to it, and is removed when none does any
    more.

    :ivar name: the name by which snapshots refer to it; unlike the ID, it survives ``restic copy``.
    :ivar machine: the ID of the machine that has made it.
    :ivar path: where a dump belongs in the saved app; empty for files.
    :ivar bytes: its size, if that was known beforehand.
    :ivar id: restic's snapshot ID; empty until the piece is read back from the repository.
    :ivar renames: all renames of apps on that machine before the backup.
    """

    name: str
    time: datetime
    machine: str
    app: str
    path: str
    bytes: int
    id: str = ""
    renames: tuple[Rename, ...] = ()


class ResticSnapshot(NamedTuple):
    """A restic snapshot with the backup of one app, or of ood's settings.

    :ivar app: name of the app; empty for the settings.
    :ivar apps: in a snapshot of the settings, the names of all apps.
    :ivar part_of: the parent app, if this app is a component.
    :ivar is_last: whether retention rules must keep the snapshot, because the app was later deleted
        or lost its directory.
    :ivar is_partial: whether the snapshot lacks the app's own directory.
    :ivar is_extra: whether it is from an extra backup, which has only what was due and changed.
    :ivar is_successor: see :data:`SUCCESSOR_TAG`.
    :ivar member: the machine's name in its cluster, not always its host name; else empty.
    :ivar needs: the names of the auxiliary snapshots that hold the app's files and dumps.
    :ivar pieces: the auxiliary snapshots in ``needs`` that the repository still has.
    :ivar digest: a fingerprint of the files in ``pieces``, for reusing them; may be empty.
    :ivar renames: the renames of apps on the machine before this backup.
    :ivar later_renames: the renames since then, already applied to the names above.
    :ivar generation: how many apps of this name the machine had deleted before.
    """

    id: str
    time: datetime
    origin: BackupOrigin
    app: str = ""
    bytes: int = 0
    apps: tuple[str, ...] = ()
    part_of: str = ""
    is_last: bool = False
    is_partial: bool = False
    member: str = ""
    needs: tuple[str, ...] = ()
    pieces: tuple[BackupPiece, ...] = ()
    digest: str = ""
    renames: tuple[Rename, ...] = ()
    later_renames: tuple[Rename, ...] = ()
    is_extra: bool = False
    is_successor: bool = False
    generation: int = 0

    @property
    def has_all_pieces(self) -> bool:
        return len(self.pieces) == len(self.needs)

    @property
    def files(self) -> BackupPiece | None:
        """The piece with the files that were read in place."""
        return next((piece for piece in self.pieces if not piece.path), None)

    @property
    def copied_bytes(self) -> int:
        """The backup's size without the files that were read in place."""
        return self.bytes - (self.files.bytes if self.files else 0)


class RepositoryContents(NamedTuple):
    """All of ood's restic snapshots in a backup repository.

    :ivar snapshots: the main snapshots, of apps and of the settings.
    :ivar pieces: the auxiliary snapshots with apps' files and database dumps.
    :ivar is_complete: False if restic couldn't read a snapshot; no piece is then safe to remove.
    """

    snapshots: list[ResticSnapshot]
    pieces: list[BackupPiece]
    is_complete: bool = True

    def of(self, machine: str) -> RepositoryContents:
        return RepositoryContents(
            [snapshot for snapshot in self.snapshots if snapshot.origin.id == machine],
            [piece for piece in self.pieces if piece.machine == machine],
            self.is_complete,
        )

    def newest_files(self, app: str) -> BackupPiece | None:
        found = (piece for piece in self.pieces if piece.app == app and not piece.path)
        return max(found, key=lambda piece: piece.time, default=None)

    def unused_pieces(self, unfinished: Iterable[str]) -> list[str]:
        """Return the IDs of the pieces to remove.

        :param unfinished: apps whose next backup can build on the files that a failed one has sent.
        """
        needed = {name for snapshot in self.snapshots for name in snapshot.needs}
        needed |= {piece.name for piece in map(self.newest_files, unfinished) if piece}
        return [piece.id for piece in self.pieces if self.is_complete and piece.name not in needed]


def piece_tags(piece: BackupPiece) -> tuple[str, ...]:
    """Return the restic tags that describe an auxiliary snapshot of files or a dump."""
    path = [f"path={piece.path}"] if piece.path else []
    return PIECE_TAG, f"piece={piece.name}", f"of={piece.app}", f"bytes={piece.bytes}", *path


def reference_tags(pieces: Sequence[BackupPiece], digest: str) -> tuple[str, ...]:
    """Return the restic tags that link an app's snapshot to its auxiliary snapshots.

    :param digest: a fingerprint of the app's files, by which a later backup can reuse them.
    """
    values = {"needs": "/".join(piece.name for piece in pieces), "digest": digest}
    return tuple(f"{key}={value}" for key, value in values.items() if value)


def app_tags(app: str, size: int, part_of: str | None) -> tuple[str, ...]:
    """Return the restic tags that record an app's name, size and parent app."""
    return f"site={app}", f"bytes={size}", *([f"partOf={part_of}"] if part_of else [])


def generation_tags(deletions: int) -> tuple[str, ...]:
    """Return the restic tag that tells an app from its deleted namesakes, if it has any."""
    return (f"generation={deletions}",) if deletions else ()


def member_tags(member: str) -> tuple[str, ...]:
    """Return the restic tag with this machine's name in its cluster, if it has one."""
    return (f"member={member}",) if member else ()


def rename_tags(renames: Sequence[Rename]) -> tuple[str, ...]:
    """Return the restic tag that lists all app renames so far, if there are any."""
    text = "/".join(f"{rename.old}:{rename.new}" for rename in renames)
    return (f"renames={text}",) if text else ()


def settings_tags(apps: Iterable[str]) -> tuple[str, ...]:
    """Return the restic tags for the backup of ood's settings, which list all apps."""
    return (f"sites={'/'.join(apps)}",)


def parse_contents(listed: Sequence[Mapping[str, Any]]) -> RepositoryContents:
    """Parse restic's list of snapshots, and skip those that aren't ood's."""
    pieces = list(filter(None, map(_parse_piece, listed)))
    by_name = {piece.name: piece for piece in pieces}
    snapshots = [
        found._replace(pieces=tuple(by_name[name] for name in found.needs if name in by_name))
        for found in filter(None, map(parse_restic_snapshot, listed))
    ]
    return RepositoryContents(snapshots, pieces)


def _tags(plain: Mapping[str, Any]) -> tuple[Sequence[str], dict[str, str]]:
    tags: Sequence[str] = plain.get("tags") or ()
    return tags, dict(tag.split("=", 1) for tag in tags if "=" in tag)


def _time(plain: Mapping[str, Any]) -> datetime:
    return datetime.fromisoformat(plain["time"][:19]).replace(tzinfo=timezone.utc)


def _number(named: Mapping[str, str], key: str) -> int:
    try:
        return int(named.get(key, 0))
    except ValueError:  # a forged snapshot must not make the others unreadable
        return 0


def _renames(named: Mapping[str, str]) -> tuple[Rename, ...]:
    pairs = (pair.partition(":") for pair in named.get("renames", "").split("/"))
    return tuple(Rename(old, new) for old, _, new in pairs if old and new)


def _parse_piece(plain: Mapping[str, Any]) -> BackupPiece | None:
    tags, named = _tags(plain)
    if PIECE_TAG not in tags or "piece" not in named:
        return None
    machine, app, path = (named.get(key, "") for key in ("machine", "of", "path"))
    size = _number(named, "bytes")
    return BackupPiece(
        named["piece"], _time(plain), machine, app, path, size, plain["id"], _renames(named)
    )


def parse_restic_snapshot(plain: Mapping[str, Any]) -> ResticSnapshot | None:
    """Parse an entry of ``restic snapshots --json``; None unless it is an app or the settings."""
    tags, named = _tags(plain)
    if {TAG, EXTRA_TAG}.isdisjoint(tags) or not named.keys() & {"site", "sites"}:
        return None
    return ResticSnapshot(
        id=plain["id"],
        time=_time(plain),
        origin=BackupOrigin(plain.get("hostname", "").partition("/")[0], named.get("machine", "")),
        app=named.get("site", ""),
        bytes=_number(named, "bytes"),
        generation=_number(named, "generation"),
        apps=tuple(filter(None, named.get("sites", "").split("/"))),
        part_of=named.get("partOf", ""),
        is_last=LAST_TAG in tags,
        is_partial=PARTIAL_TAG in tags,
        is_extra=EXTRA_TAG in tags,
        is_successor=SUCCESSOR_TAG in tags,
        member=named.get("member", ""),
        needs=tuple(filter(None, named.get("needs", "").split("/"))),
        digest=named.get("digest", ""),
        renames=_renames(named),
    )


@dataclass(frozen=True)
class MachineBackups:
    """The restic snapshots that one machine has made in a backup repository.

    :ivar origin: the machine, with its latest host name.
    :ivar label: the name shown to users: the host name, plus the ID if the name is ambiguous.
    :ivar snapshots: newest first.
    """

    origin: BackupOrigin
    label: str
    snapshots: tuple[ResticSnapshot, ...]

    @property
    def has_apps(self) -> bool:
        return any(snapshot.app for snapshot in self.snapshots)

    def as_of(self, time: datetime) -> list[ResticSnapshot]:
        """Return the last full backup up to ``time``, and the extra ones since; newest first."""
        earlier = [found for found in self.snapshots if found.time <= time]
        full = next((found.time for found in earlier if not found.is_extra), EARLIEST)
        return [found for found in earlier if found.time >= full]


def group_by_machine(snapshots: Iterable[ResticSnapshot]) -> list[MachineBackups]:
    """Group snapshots by machine, the most recently active first.

    Older snapshots without a machine ID also count for each later machine with their host name.
    """
    groups: dict[BackupOrigin, list[ResticSnapshot]] = {}
    for snapshot in sorted(snapshots, key=lambda snapshot: snapshot.time, reverse=True):
        origin = snapshot.origin
        groups.setdefault(BackupOrigin("", origin.id) if origin.id else origin, []).append(snapshot)
    continued: set[BackupOrigin] = set()
    for key, own in groups.items():
        if key.id and any(snapshot.app for snapshot in own):
            first = own[-1]
            earlier = groups.get(BackupOrigin(first.origin.name), [])
            own.extend(snapshot for snapshot in earlier if snapshot.time < first.time)
            if earlier and earlier[0].time < first.time:
                continued.add(earlier[0].origin)
    found = {own[0].origin: own for key, own in groups.items() if key not in continued}
    namesakes = Counter(origin.name for origin in found)
    return [
        MachineBackups(
            origin, origin.host if namesakes[origin.name] > 1 else origin.name, tuple(own)
        )
        for origin, own in found.items()
    ]


def group_into_backups(snapshots: Sequence[ResticSnapshot]) -> list[BackupSet]:
    """Group restic snapshots by time and machine into the backups that users see, newest first."""
    labels = {machine.origin.id: machine.label for machine in group_by_machine(snapshots)}
    found: dict[tuple[datetime, str], list[BackedUpApp]] = {}
    for snapshot in snapshots:
        origin = snapshot.origin
        label = labels[origin.id] if origin.id else origin.name
        apps = found.setdefault((snapshot.time, label), [])
        if snapshot.app:
            apps.append(BackedUpApp(name=snapshot.app, bytes=snapshot.bytes))
    return [
        BackupSet(
            name=backup_name(time),
            time=time.strftime("%Y-%m-%dT%H:%M:%SZ"),
            machine=machine,
            sites=tuple(sorted(apps, key=lambda app: app.name)),
        )
        for (time, machine), apps in sorted(found.items(), reverse=True)
    ]


def newest_of_deleted_apps(own: Sequence[ResticSnapshot], deleted: Container[str]) -> list[str]:
    """Return the ID of the newest restic snapshot of each of the ``deleted`` apps.

    :param own: this machine's snapshots.
    """
    oldest_first = sorted(
        (found for found in own if not found.is_successor), key=lambda found: found.time
    )
    return list({found.app: found.id for found in oldest_first if found.app in deleted}.values())


def newest_complete_backup(snapshots: Iterable[ResticSnapshot], app: str) -> ResticSnapshot | None:
    """Return an app's newest restic snapshot that doesn't lack the app's directory, or None."""
    whole = (found for found in snapshots if found.app == app and not found.is_partial)
    return max(whole, key=lambda found: found.time, default=None)


def irreplaceable_backups(
    own: Sequence[ResticSnapshot], apps: Container[str]
) -> list[ResticSnapshot]:
    """Return the last complete backup of each app whose newest one lacks the app's directory.

    :param own: this machine's restic snapshots.
    :param apps: the apps that still exist; others are ignored.
    """
    newest = {found.app: found for found in sorted(own, key=lambda found: found.time)}
    lacking = (app for app, found in newest.items() if found.is_partial and app in apps)
    return [whole for app in lacking if (whole := newest_complete_backup(own, app))]


def expired_backups(
    own: Sequence[ResticSnapshot], apps: Container[str], now: datetime
) -> list[str]:
    """Return the IDs of year-old snapshots to remove, which the retention rules would keep.

    These belong to deleted apps, or were tagged as an app's last and are no longer needed.

    :param own: this machine's restic snapshots.
    :param apps: the apps that still exist.
    """
    recent = {snapshot.app for snapshot in own if now - snapshot.time < DELETED_AFTER}
    needed = irreplaceable_backups(own, apps)
    return [
        snapshot.id
        for snapshot in own
        if (snapshot.app and snapshot.app not in recent and snapshot.app not in apps)
        or (snapshot.is_last and now - snapshot.time >= DELETED_AFTER and snapshot not in needed)
    ]
