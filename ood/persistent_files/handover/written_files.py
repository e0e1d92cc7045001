"""Moves persistent files between releases, never overwriting a file's only copy."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import ExitStack, suppress
from itertools import chain
from pathlib import Path

from ood.persistent_files import parking
from ood.persistent_files.core.file_changes import (
    SQLITE_SIDECARS,
    belongs_to_release,
    database_of_sidecar,
    is_below,
    is_link,
    is_same_version,
    parents,
)
from ood.persistent_files.handover import deletions
from ood.persistent_files.release_tree import AppFiles, ReleaseTree, path_below
from ood.persistent_files.withheld import WithheldFiles
from ood.system.accounts import owner_of
from ood.system.usertree import BLOCKED, UserTree

CODE_WINS = (
    "because the current release's own files take precedence "
    "(if the app is meant to change them, put them in `shared`)"
)
PLANTED = (
    "because a sandboxed app can't add code or package settings to a release (if the app is meant "
    "to, put them in `shared`; if not, it may be compromised)"
)
CONFLICT = "because the current release has different files there"
OVERWRITTEN = "as they were committed, because the app changed them during the update"
STATIC = "because a static site publishes only the files of its release"
REMOVED = "because only this removed release had them"
REPLACED = "because only this release had them before it was restored"


def link_written_files(
    paths: Collection[str], source: ReleaseTree, target: ReleaseTree, *, started: bool
) -> dict[str, str]:
    """Hard-link files that the app wrote from one release into another.

    Return the new path of each file that ``target`` now has. Files that conflict with those of
    ``target``, or would add code to a sandboxed app, go to ``.set-aside`` instead.

    :param started: whether workers have run in ``target``, so that its files take precedence.
    """
    carried: dict[str, str] = {}
    directories = {above for path in paths for above in parents(path)}
    places = {above: target.counterpart(above, source) for above in directories}
    missing = [above for above in directories if target.tree.status(places[above]) is None]
    for path in sorted(paths):  # a database comes before its auxiliary files
        database = database_of_sidecar(path, source.files)
        place = target.counterpart(path.rstrip("/"), source)
        is_closed = (f"{place}/" if path.endswith("/") else place) in target.code_paths
        if is_closed and not target.is_declared(place) and target.resolve(place)[0] is target.tree:
            source.set_aside(path, PLANTED)
            continue
        if started and deletions.is_unlinked(path, source, place, target):
            source.set_aside(path, deletions.DELETED)
            continue
        try:
            if path.endswith("/"):
                if path.rstrip("/") not in source.handover.empty:
                    tree, inner = target.resolve(place)
                    tree.make_directory(inner)
                    source.handover.empty.append(path.rstrip("/"))
                continue
            stranded = database is not None and database in source.handover.aside
            if not stranded and _carry_file(path, source, place, target, started=started):
                source.note_carried(path, source.files[path], target.tree.status(place))
                source.handover.aside.pop(path, None)
                carried[path] = place
                continue
        except FileNotFoundError:  # the app has deleted it
            continue
        except OSError as error:
            if error.errno not in BLOCKED:
                raise
        source.set_aside(path, CONFLICT)
    for directory in missing:
        if status := source.tree.status(directory):
            target.tree.copy_status(places[directory], status)
    return carried


def _carry_file(
    path: str, source: ReleaseTree, place: str, target: ReleaseTree, *, started: bool
) -> bool:
    if not is_link(source.files[path]):
        with suppress(FileExistsError, NotADirectoryError):  # usually, nothing is in the way
            target.tree.hard_link(source.tree, path, place)
            source.handover.placed[path] = target.tree.version(place)
            return True
    tree, inner = target.resolve(place)
    exists = tree.status(inner) is not None
    if exists and tree.has_same_content(inner, source.tree, path):
        return not _is_open_database(tree, inner) or tree.is_same_file(inner, source.tree, path)
    if exists and not _make_way(path, source, place, target, started=started):
        return False
    text = source.tree.link_text(path)
    if text is None:
        tree.hard_link(source.tree, path, inner, replace=exists)
        source.handover.placed[path] = tree.version(inner)
        return True
    own = path_below(
        text, str(source.tree.path)
    )  # such a link would break when the release is removed
    tree.remove(inner)
    tree.symlink(inner, text if own is None else str(target.tree.path / own))
    return True


def _make_way(
    path: str, source: ReleaseTree, place: str, target: ReleaseTree, *, started: bool
) -> bool:
    """Whether the file at ``place`` can be replaced; it is set aside first if it has to be kept."""
    tree, inner = target.resolve(place)
    present = tree.version(inner)
    if present is None or (started and _is_open_database(tree, inner)):
        return False
    if tree is target.tree and is_same_version(place, target.shipped.get(place), present):
        is_built = is_below(path, source.changes.rebuilt)
        if (is_built or belongs_to_release(place, source.files[path])) and not target.is_declared(
            place
        ):
            return False
        if target.has_handover and target.has_newer(place, source):
            target.app_files.set_aside(tree, inner, OVERWRITTEN)
        return True
    handover = source.handover
    bases = (handover.carried, handover.placed, handover.linked)
    if any(is_same_version(path, base.get(path), present) for base in bases):
        return True
    # Both had this very file, and ``source`` has replaced it since it was last written.
    is_outdated = source.has_passed_on(path, target, place) and present[0] <= source.files[path][0]
    if tree is not target.tree or (started and not is_outdated):
        return False
    target.app_files.set_aside(tree, inner, CONFLICT)
    return True


def _is_open_database(tree: UserTree, path: str) -> bool:
    return any(tree.is_real(path + end) for end in SQLITE_SIDECARS)


def follow_renames(release: ReleaseTree, *, has_failed: bool = False) -> None:
    """Rename the persistent files whose symlinks the app has renamed.

    Otherwise the next file with the old name would replace them, as when a journal is rotated.

    :param has_failed: whether the release never became current; then the old names stay, too.
    """
    data = release.app_files.data
    keys = {
        release.tree.relative(place, data.path / release.key(place)): release.key(place)
        for place in release.handover.linked
        if release.linked_key(place) is None
    }
    moved = set()
    for tree in (release.tree, data) if keys else ():
        for path in [path for path, entry in tree.scan() if entry.is_symlink()]:
            key = keys.get(tree.link_text(path) or "")
            if key is None or _is_open_database(data, key):
                continue
            if tree is data and (
                path == key or path_below(path, key)
            ):  # as after an interrupted move
                continue
            if data.is_directory(key) and not has_failed:
                tree.remove(path)
                tree.move_from(data, key, path)
            elif data.is_real(key) and not data.is_directory(key):
                tree.hard_link(data, key, path, replace=True)
                moved.add(key)
    for key in () if has_failed else moved:
        data.remove(key)


def collect_late_writes(
    source: ReleaseTree, target: ReleaseTree, *, replaced: bool, static: bool, ended: bool
) -> None:
    """Bring the files that old workers wrote in ``source`` into the release ``target``.

    :param replaced: whether ``source`` was once the current release, rather than a failed one. Only
        then are its deletions repeated, too.
    :param static: whether ``target`` is a static site; the files then go to ``.set-aside`` instead.
    :param ended: whether the old workers have all ended, so that temporary files count, too.
    """
    app_files, changes = source.app_files, source.changes
    unsettled = {path for path in changes.files if not source.is_settled(path)}
    if not ended:
        unsettled -= changes.unfinished
    places = {path: target.counterpart(path, source) for path in changes.planted}
    persistent = {
        path for path, place in places.items() if target.resolve(place)[0] is not target.tree
    }
    aside = changes.aside - persistent
    withheld = WithheldFiles(source, target, map(target.key, target.handover.declared))
    for path in sorted(unsettled if static else unsettled & aside):
        why = STATIC if static else PLANTED if path in changes.planted else CODE_WINS
        # Root's edits have been carried, or reported as a loss.
        is_regenerated = not static and source.is_written_at_start(path)
        is_quiet = is_regenerated or source.is_admins_edit(path)
        is_missed = replaced and not static and withheld.is_missed(path)
        source.set_aside(path, None if is_quiet else why, is_missed=is_missed)
    if replaced and not static:
        deletions.repeat_late_deletions(source, target)
    if not static:
        source.report_executables(unsettled - aside)
        link_written_files(unsettled - aside, source, target, started=True)
    for directory in changes.packages:
        app_files.add_note("left behind, because each release installs its own packages", directory)
    source.save()


def set_aside_unique_files(home: Path, name: str, saved: Path | None = None) -> None:
    """Save app-written files that exist only in one release, before it is removed.

    They go to ``.set-aside`` in the data directory.

    :param home: the directory ``apps/APP``.
    :param name: the release's name.
    :param saved: a saved version that is about to replace the release; its files needn't be kept.
    """
    if not (home / "releases" / name).is_dir():
        return
    account = owner_of((home / "releases" / name).stat())
    with AppFiles.opened(home, account) as app_files, ExitStack() as stack:
        release = app_files.release(name)
        copies = [] if saved is None else [stack.enter_context(UserTree(saved, account))]
        if not release.is_complete:  # no worker has ever run in it
            return
        parking.park_all(release)
        release.adopt(None)
        others = [
            app_files.release(path.name)
            for path in (home / "releases").iterdir()
            if path.name != name and path.is_dir()
        ]
        for other in others:  # only what they came with matters
            other.unlisted = parking.large_directories(other)
        try:
            for path in sorted(release.changes.files):
                if release.is_settled(path) or release.has_passed_on(path, release, path):
                    continue
                is_edit = release.is_admins_edit(path)  # which reaches all its hard links
                holders = (other.tree for other in others if is_edit or path not in other.shipped)
                if not any(
                    tree.has_same_content(path, release.tree, path)
                    for tree in chain(copies, holders)
                ):
                    release.set_aside(path, REPLACED if copies else None if is_edit else REMOVED)
        except OSError as error:
            app_files.add_note(
                f"not removed, because its files can't be saved ({error.strerror})", name
            )
            raise
        finally:
            with suppress(OSError):  # a full disk must not keep a release from being removed
                release.save()
