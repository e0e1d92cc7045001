"""ood's records about the files that an app writes, below ``apps/APP/``.

==============================  ==============================================================
``manifests/RELEASE.json``      the files of a complete release; any others were written later
``manifests/RELEASE.handover``  the files passed on or received: :class:`HandoverRecord`
``manifests/RELEASE.attached``  while its release command runs: :class:`AttachmentRecord`
``manifests/RELEASE.created``   from then until the switch: :attr:`HandoverRecord.created`
``manifests/RELEASE.programs``  its programs, if it is read-only: :mod:`ood.system.readonly`
``beside.json``                 the paths that are persistent because the app wrote to them
``pending.json``                the work left after a switch: :class:`PendingSwitch`
==============================  ==============================================================

They are read and written with :mod:`json`, because msgspec refuses names that aren't UTF-8.
"""

from __future__ import annotations

import json
import re
from collections import Counter
from collections.abc import Iterable
from pathlib import Path
from typing import TypeVar

import msgspec

from ood.common.atomic import replace_file
from ood.model.data.persistent_files import UNWATCHED, FileVersion
from ood.persistent_files.core.file_changes import Files, directories_with_files, is_link, parents

T = TypeVar("T")

INSTALLED = "/"
"""Key in a manifest for the time of the newest installed file: older ones aren't listed."""
UP = "../"
"""Prefix of files outside the app's directory in manifests without :data:`INSTALLED`, whose other
paths are relative to that directory. The prefix alone is an entry if such files are covered.
"""

_INSTALLED_IN = re.compile(rf"((?:[^/]*/)*?)(?:{'|'.join(map(re.escape, UNWATCHED))})/")
"""Matches an installed file; the group is the directory, with a slash, that it is installed in."""


class HandoverRecord(msgspec.Struct):
    """A record of the persistent files that a release has received or passed on.

    It has the version that each file had at that time, by path.

    :ivar carried: files that another release has too.
    :ivar placed: what the other release got for them; the app may have saved them again since
        they were looked at, or later with the same content.
    :ivar aside: files that were set aside.
    :ivar linked: links into the data directory, with the version of a target that is a file.
    :ivar directory: the app's directory for which they were made; None if that isn't known.
    :ivar committed: digests of shipped files that the app might rewrite, by key.
    :ivar created: shipped files that a release command has created, and later releases get.
    :ivar inodes: those of the carried files, which another release may have changed in place.
    :ivar deleted: shipped files whose deletion has been passed on.
    :ivar declared: the places of declared paths, where all files are the app's.
    :ivar displaced: the places at which persistent paths have replaced what it shipped.
    :ivar shortcuts: the places of the persistent paths, by key; see :mod:`.parking`.
    """

    carried: dict[str, FileVersion] = {}
    placed: dict[str, FileVersion | None] = {}
    aside: dict[str, FileVersion] = {}
    linked: dict[str, FileVersion | None] = {}
    directory: str | None = None
    committed: dict[str, str] = {}
    created: list[str] = []
    inodes: dict[str, int] = {}
    deleted: list[str] = []
    declared: list[str] = []
    displaced: list[str] = []
    shortcuts: dict[str, str] = {}


class AttachmentRecord(msgspec.Struct):
    """A record of the app's files that are linked into a release for its release command.

    :ivar links: the keys of persistent paths, by place.
    :ivar joined: the other written files, which are hard-linked: by place, the inode and the path
        in the current release.
    :ivar files: all its files before the command.
    :ivar inherited: those of them that earlier release commands have created.
    """

    links: dict[str, str]
    joined: dict[str, tuple[int, str]]
    files: dict[str, FileVersion]
    inherited: list[str]


class MigrationRecord(msgspec.Struct):
    """A record of a release command that ran on files copied from the app's ``cwd``.

    :ivar keys: the persistent paths that it had.
    :ivar copies: those of them that were copied from ``cwd``; an earlier release left the others.
    """

    release: str = ""
    began_ns: int = 0
    keys: tuple[str, ...] = ()
    copies: tuple[str, ...] = ()


class PendingSwitch(msgspec.Struct):
    """The work on persistent files that remains after a switch of releases.

    :ivar releases: the app's directory in each release whose workers may have written more.
    :ivar replaced: the one of them that was current.
    :ivar migration: the last release command that ran while the app was in ``cwd``.
    :ivar notes: what the admin hasn't been told yet.
    :ivar is_switching: whether paths may be parked, to return once ``releases`` is empty.
    :ivar gathered: the releases that have left ``releases`` since, and still link the app's files.
    """

    releases: dict[str, str] = {}
    replaced: str | None = None
    migration: MigrationRecord | None = None
    notes: list[str] = []
    is_switching: bool = False
    gathered: list[str] = []


def read(file: Path, kind: type[T]) -> T | None:
    """Read a JSON file as ``kind``; return None if it is missing or invalid."""
    try:
        return msgspec.convert(json.loads(file.read_bytes()), kind)  # noqa: TID251 - ood's own record
    except (FileNotFoundError, ValueError, msgspec.ValidationError):
        return None


def read_pending_switch(home: Path) -> PendingSwitch:
    """Read the record of the work that remains after an app's switch of releases.

    :param home: the directory ``apps/APP``.
    """
    return read(home / "pending.json", PendingSwitch) or PendingSwitch()


def persistent_paths_in_release(home: Path, release: str) -> list[str]:
    """Return the persistent paths in a release, except for files that it shipped."""
    manifest = home / "manifests" / f"{release}.json"
    handover = read(manifest.with_suffix(".handover"), HandoverRecord) or HandoverRecord()
    return sorted(
        {*handover.shortcuts.values()} - {*(read(manifest, dict[str, FileVersion]) or ())}
    )


def write(file: Path, record: object) -> None:
    """Write a record to a JSON file atomically."""
    file.parent.mkdir(exist_ok=True, mode=0o700)
    replace_file(file, json.dumps(record, default=msgspec.structs.asdict).encode())


class WrittenPathsFile:
    """The paths that an app has written to, relative to the root of its releases.

    :param file: where they are recorded.
    """

    def __init__(self, file: Path) -> None:
        self._file = file

    def with_new(self, paths: Iterable[str]) -> tuple[str, ...]:
        """Record additional paths; return all recorded paths."""
        recorded = tuple(read(self._file, list[str]) or ())
        kept = tuple(dict.fromkeys((*recorded, *paths)))
        if kept != recorded:
            write(self._file, kept)
        return kept

    def forget(self, path: str) -> None:
        write(self._file, [kept for kept in self.with_new(()) if kept != path])


def is_installed_file(path: str) -> bool:
    """Whether a path is inside a directory that a tool manages, such as ``node_modules``."""
    return _INSTALLED_IN.match(path) is not None


def manifest_of(files: Files, now_ns: int) -> Files:
    """Return the manifest of a release with these files."""
    times = (
        time for path, (time, _) in files.items() if is_installed_file(path) and time <= now_ns
    )
    newest = max(times, default=0)
    listed = {
        path: version
        for path, version in files.items()
        if not is_installed_file(path) or version[0] > newest
    }
    held = directories_with_files(listed)
    listed |= {path: files[path] for path in files if not _is_implied(path, held)}
    return {**listed, INSTALLED: (newest, 0)}


def shipped_files(manifest: Files, now: Files) -> Files:
    """Return the files that a release shipped, including the installed ones that are unchanged."""
    listed = {path: version for path, version in manifest.items() if path != INSTALLED}
    held, newest = directories_with_files(listed), manifest[INSTALLED][0]
    installed = {
        path: version
        for path, version in now.items()
        if (version[0] <= newest or is_link(version)) and _is_implied(path, held)
    }
    return {**installed, **listed}


def _is_implied(path: str, held: set[str]) -> bool:
    """Whether ``path`` is installed in one of the release's own directories."""
    found = _INSTALLED_IN.match(path)
    return found is not None and found[1][:-1] in held


def upgrade_manifest(manifest: Files | None, now: Files, complete_ns: int) -> Files:
    """Return a manifest for a release that has none, or one in the earlier format.

    What that doesn't cover was shipped if it is older than the release's record.
    """
    manifest = manifest or {}
    inside = {path: version for path, version in manifest.items() if not path.startswith(UP)}
    prefix = _prefix(inside, now)

    def is_covered(path: str) -> bool:
        if not manifest or path.endswith("/") or is_link(now[path]):
            return False
        return UP in manifest or path.startswith(prefix)

    older = (path for path in now if now[path][0] <= complete_ns and not is_installed_file(path))
    return {
        **{path: now[path] for path in older if not is_covered(path)},
        **{path.removeprefix(UP): manifest[path] for path in manifest.keys() - inside - {UP}},
        **{prefix + path: version for path, version in inside.items()},
        INSTALLED: (complete_ns, 0),
    }


def _prefix(inside: Files, now: Files) -> str:
    """Return the directory, with a slash, in which most of the files ``inside`` are found."""
    found: Counter[str] = Counter()
    for path, version in now.items():
        if not is_installed_file(path):
            for prefix in ("", *(f"{above}/" for above in parents(path))):
                if inside.get(path.removeprefix(prefix)) == version:
                    found[prefix] += 1
    return max(found, key=found.__getitem__, default="")
