"""ood's records about the files that an app writes, below ``apps/APP/``.

==============================  ==============================================================
``manifests/RELEASE.json``      the files of a complete release; any others were written later
``manifests/RELEASE.handover``  the files passed on or received: :class:`HandoverRecord`
``manifests/RELEASE.attached``  while its release command runs: :class:`AttachmentRecord`
``manifests/RELEASE.created``   from then until the switch: :attr:`HandoverRecord.created`
``manifests/RELEASE.edits``     until the switch: :attr:`HandoverRecord.edited`
``manifests/RELEASE.late``      added files that it got without a decision: :class:`LateRecord`
``manifests/RELEASE.programs``  its programs, if it is read-only: :mod:`ood.system.readonly`
``beside.json``                 the paths that are persistent because the app wrote to them
``guessed.json``                files taken for data that may be the project's, with versions
``synced.json``                 when ``cwd`` had the releases' data: :mod:`.twin_data`
``starts.json``                 the process monitor's list of starts, as of the last switch
``pending.json``                the work left after a switch: :class:`PendingSwitch`
``set-aside.json``              the app's data in ``.set-aside``: :func:`read_set_aside`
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

SET_ASIDE = "set-aside.json"
STARTS = "starts.json"
INSTALLED = "/"
"""Key in a manifest for the time of the newest installed file: older ones aren't listed."""
UP = "../"
"""Prefix of files outside the app's directory in manifests without :data:`INSTALLED`, whose other
paths are relative to that directory. The prefix alone is an entry if such files are covered.
"""

_INSTALLED_IN = re.compile(rf"((?:[^/]*/)*?)(?:{'|'.join(map(re.escape, UNWATCHED))})/")
"""Matches an installed file; the group is the directory, with a slash, that it is installed in."""


class EditRecord(msgspec.Struct):
    """The digests of a file before and after an administrator's edit."""

    original: str
    digest: str


class HandoverRecord(msgspec.Struct):
    """A record of the persistent files that a release has received or passed on.

    Paths are relative to the release, unless stated otherwise. Versions are from the time of the
    handover. Shipped files are those that the release came with.

    :ivar carried: files that were hard-linked to or from another release.
    :ivar placed: the versions that the other release actually got, which differ from ``carried`` if
        the app saved a file again.
    :ivar aside: files that were saved in ``.set-aside`` instead of being passed on.
    :ivar linked: links into the data directory, with the version of a target that is a file.
    :ivar directory: the app's subdirectory in the release when the links were made; None if
        unknown.
    :ivar committed: digests of shipped files that the app might rewrite, by path in the data
        directory.
    :ivar created: shipped files that a release command has created, and later releases get.
    :ivar inodes: the inodes of the ``carried`` files, which another release may have changed in
        place.
    :ivar empty: empty directories that were created in another release.
    :ivar deleted: shipped files whose deletion has been passed on.
    :ivar declared: configured persistent paths, in which all files are the app's.
    :ivar displaced: paths at which persistent files have replaced shipped ones.
    :ivar shortcuts: maps each persistent path in the data directory to its path in the release.
    :ivar restored_ns: when a restore gave the app other files, in another release; 0 if none has.
    :ivar originals: digests of its code as it was built.
    :ivar edited: the edits that it has inherited.
    :ivar sealed: files that the app had changed before ood made them root's.
    :ivar unwanted: paths in the data directory that the administrator has chosen not to keep.
    :ivar missing_code: the code that it lacks since it was replaced, with the place in
        ``.set-aside`` of the current release's copy, if that was removed; None if unknown.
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
    restored_ns: int = 0
    originals: dict[str, str] = {}
    edited: dict[str, EditRecord] = {}
    sealed: dict[str, FileVersion] = {}
    unwanted: list[str] = []
    empty: list[str] = []
    missing_code: dict[str, str] | None = None


class AttachmentRecord(msgspec.Struct):
    """A record of the app's files that are linked into a release for its release command.

    :ivar links: maps each symlink in the new release to its target in the data directory.
    :ivar joined: maps each hard link in the new release to its inode, and its path in the current
        one.
    :ivar files: all files of the new release before the command ran.
    :ivar inherited: the files that were copied in because earlier release commands had created
        them.
    """

    links: dict[str, str]
    joined: dict[str, tuple[int, str]]
    files: dict[str, FileVersion]
    inherited: list[str]


class LateRecord(msgspec.Struct):
    """The paths, as in the setting ``shared``, that a release gets from ``predecessor`` only."""

    predecessor: str
    keys: list[str]


class MigrationRecord(msgspec.Struct):
    """A record of a release command that ran on files copied from the app's ``cwd``.

    :ivar began_ns: when the files were ready for the command, in nanoseconds since the epoch.
    :ivar keys: the persistent paths that the command could use, relative to the data directory.
    :ivar copies: the ``keys`` that were copied from ``cwd``; an earlier release left the others.
    """

    release: str = ""
    began_ns: int = 0
    keys: tuple[str, ...] = ()
    copies: tuple[str, ...] = ()


class PendingSwitch(msgspec.Struct):
    """The work on persistent files that remains after a switch of releases.

    :ivar releases: the releases that may have uncollected writes, each with the app's subdirectory.
    :ivar replaced: the release that was current before the switch.
    :ivar superseded: those of ``releases`` that were current once, and whose deletions count.
    :ivar commanded: those of ``releases`` in which a command, such as a shell, has run since.
    :ivar migration: the last release command that ran while the app was in ``cwd``.
    :ivar copied_ns: when the last copy of the persistent paths from ``cwd`` began.
    :ivar notes: messages that the administrator hasn't seen yet.
    :ivar is_switching: whether files may be waiting in the data directory, to move into the current
        release once ``releases`` is empty.
    :ivar gathered: releases whose writes were collected, but that still have links to the app's
        files.
    """

    releases: dict[str, str] = {}
    replaced: str | None = None
    migration: MigrationRecord | None = None
    notes: list[str] = []
    is_switching: bool = False
    gathered: list[str] = []
    copied_ns: int = 0
    superseded: list[str] = []
    commanded: list[str] = []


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


def read_set_aside(home: Path) -> dict[str, str]:
    """Return where data was set aside and where it belongs, as paths in the data directory."""
    return read(home / SET_ASIDE, dict[str, str]) or {}


def persistent_paths_in_release(home: Path, release: str) -> list[str]:
    """Return the persistent paths in a release, except for files that it came with.

    :param home: the app's directory in the state directory, ``apps/APP``.
    """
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
    """Return the list of a release's original files, from which later writes are detected.

    To keep it small, installed files, as in ``node_modules``, are represented by their newest
    mtime.

    :param now_ns: the current time; installed files with a later mtime are listed individually.
    """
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
    """Return the files that a release came with, according to its manifest.

    :param now: the release's current files. The manifest omits installed ones, as in
        ``node_modules``, so those that are old enough are taken from here.
    """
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

    A manifest lists the files that a release came with.

    :param now: the release's current files.
    :param complete_ns: when the build ended. Older files that ``manifest`` doesn't cover count as
        original.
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
