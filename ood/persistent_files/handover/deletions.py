"""Repeats an app's deletions in its other releases, so that no deleted file comes back."""

from __future__ import annotations

from contextlib import suppress

from ood.detect.core.framework_caches import cache_predicate
from ood.model.data.persistent_files import ASIDE, FileVersion
from ood.persistent_files.core.file_changes import (
    belongs_to_release,
    is_build_output,
    is_code,
    is_link,
    is_same_version,
    is_within,
    parents,
)
from ood.persistent_files.records import is_installed_file
from ood.persistent_files.release_tree import ReleaseTree

DELETED = "because the app deleted them"
ABANDONED = "because the app's data has changed since they were written"
RETURNED = "the app deleted these files, but they are back because a commit changed them"


def set_aside_deleted(release: ReleaseTree) -> list[str]:
    """Move persistent files to ``.set-aside`` if the app has deleted their symlinks.

    This concerns files that are stored in the data directory and linked from the release. Return
    the paths of the deleted symlinks.
    """
    app_files, linked = release.app_files, release.handover.linked
    missing = [path for path in linked if release.tree.status(path) is None]
    if not missing:
        return []
    links = (path for path, version in release.files.items() if is_link(version))
    renamed = set(map(release.link_target, links))
    deleted = []
    for path in missing:
        key = release.key(path)
        del linked[path]
        is_used = key in renamed or (
            app_files.data.is_directory(key) and key in release.links.values()
        )
        if app_files.data.is_real(key) and not is_used and release.resolve(path)[0] is release.tree:
            app_files.set_aside(app_files.data, key, DELETED, move=True)
            deleted.append(path)
    return deleted


def delete_shipped(source: ReleaseTree, target: ReleaseTree) -> None:
    """Delete from ``target`` the release files that the app has deleted in ``source``.

    Files that a commit has changed since are kept.
    """
    for path in sorted(source.deleted - {*source.handover.deleted}):
        place = target.counterpart(path, source)
        source.handover.deleted.append(path)
        if not is_same_version(place, target.shipped.get(place), target.tree.version(place)):
            continue
        if target.has_newer(place, source):
            source.app_files.add_note(RETURNED, place)
        else:
            _remove(target, place, source)


def repeat_late_deletions(source: ReleaseTree, target: ReleaseTree) -> None:
    """Repeat in the release ``target`` the deletions made in ``source`` since the handover.

    An old worker's deletion concerns only the version that it had. A command's, as in a shell that
    stays open for days, concerns any version that is older than the deletion.
    """
    handover, data = source.handover, source.app_files.data
    is_commanded = source.name in source.app_files.pending.commanded
    unlinked = [source.key(path) for path in handover.linked if source.tree.status(path) is None]
    set_aside_deleted(source)
    for key in unlinked:
        for place in target.places(key) if data.status(key) is None else ():
            if target.linked_key(place):
                target.tree.remove(place)
    shipped = source.deleted - {*handover.deleted} if is_commanded else set()
    for path in sorted((handover.carried.keys() - source.files.keys()) | shipped):
        if source.tree.status(path) is not None:  # it was being replaced
            continue
        place = target.counterpart(path, source)
        tree, inner = target.resolve(place)
        if source.resolve(path)[0] is source.tree:
            if source.is_carried_file(path, tree, inner):
                _set_aside(target, place, source)
            elif is_commanded and _is_deleted_later(source, path, tree.version(inner)):
                if (renamed := _new_name(source, path)) is not None:
                    source.tree.hard_link(tree, inner, renamed, replace=True)
                _set_aside(target, place, source)
        handover.carried.pop(path, None)
    delete_shipped(source, target)
    if is_commanded and not source.app_files.sandboxed:
        _repeat_code_deletions(source, target)
    for path in sorted(handover.empty, reverse=True):
        if source.tree.status(path) is None:
            handover.empty.remove(path)
            _remove_parents(target, f"{target.counterpart(path, source)}/", source)


def missing_code(release: ReleaseTree) -> set[str]:
    """Return the source files that were deleted from a release; a tool may replace the others."""
    gone = [*filter(is_code, release.shipped.keys() - release.files.keys())]
    if not gone:
        return set()
    is_cache = cache_predicate(release.shipped)
    hidden = {*release.links, *release.handover.displaced, *release.caches}
    return {
        path
        for path in gone
        if not (is_installed_file(path) or is_build_output(path) or is_cache(path))
        if not is_within(path, hidden) and release.tree.status(path) is None
    }


def _repeat_code_deletions(source: ReleaseTree, target: ReleaseTree) -> None:
    """Set aside the code of ``target`` that a command has deleted in ``source`` since the handover.

    It returns if the command creates the file again, as an upload or an editor may.
    """
    known, app_files = source.handover.missing_code, source.app_files
    if known is None:
        return
    for path in sorted(missing_code(source) - known.keys()):
        place, kept = target.counterpart(path, source), None
        if target.tree.version(place) is not None:
            kept = app_files.set_aside(target.tree, place, DELETED, move=True)
            _remove_parents(target, place, source)
        known[path] = kept or ""
    for path in [*filter(source.tree.status, known)]:
        kept, place = known.pop(path), target.counterpart(path, source)
        if is_within(kept, [f"{ASIDE}/{target.name}"]) and target.tree.status(place) is None:
            with suppress(FileNotFoundError):  # somebody has tidied up
                target.tree.move_from(app_files.data, kept, place)


def _set_aside(target: ReleaseTree, place: str, source: ReleaseTree) -> None:
    tree, inner = target.resolve(place)
    target.app_files.set_aside(tree, inner, DELETED, move=True)
    if target.linked_key(place):
        target.tree.remove(place)
    _remove_parents(target, place, source)


def _is_deleted_later(source: ReleaseTree, path: str, written: FileVersion | None) -> bool:
    """Whether the directory that ``path`` is missing from has changed since a file was written."""
    directory = next(filter(None, map(source.tree.status, (*parents(path), "."))))
    return written is not None and written[0] <= directory.st_mtime_ns


def _new_name(source: ReleaseTree, path: str) -> str | None:
    """Return the path to which a missing file was renamed, if it was, and is unchanged."""
    handover = source.handover
    version = handover.carried.get(path) or source.shipped[path]
    for other in source.changes.data - handover.carried.keys():
        status = source.tree.status(other) if source.files[other] == version else None
        if status is not None and handover.inodes.get(path, status.st_ino) == status.st_ino:
            return other
    return None


def is_unlinked(path: str, source: ReleaseTree, place: str, target: ReleaseTree) -> bool:
    """Whether the app has deleted or renamed a handed-over file in the release ``target``.

    That counts only if it happened after the last write to the file.

    :param path: the file's path in the release ``source``.
    :param place: the path of its hard link in ``target``.
    """
    status = source.tree.status(path) if source.has_passed_on(path, source, path) else None
    if status is None or status.st_ctime_ns <= status.st_mtime_ns:
        return False
    tree, inner = target.resolve(place)
    return tree.status(inner) is None


def drop_outdated_files(release: ReleaseTree, current: ReleaseTree, *, is_idle: bool) -> None:
    """Remove stale versions of the app's files from an earlier release before it runs again.

    :param release: the earlier release, as in a rollback.
    :param current: the release with the app's latest files.
    :param is_idle: whether the workers of ``release`` have ended, and their writes were collected.
        Any other data in it is then left over from a restore, and is moved to ``.set-aside``.
    """
    for path in sorted({*release.changes.data, *release.handover.carried, *release.deleted}):
        place = current.counterpart(path, release)
        tree, inner = current.resolve(place)
        if path.endswith("/"):
            _remove_parents(release, path, current)
            continue
        version = release.tree.version(path)
        if tree.is_same_file(inner, release.tree, path):
            continue
        is_withheld = version is not None and release.handover.aside.get(path) == version
        if is_withheld and (current.has_code_at(place) or current.is_static):
            continue
        is_shipped = path in release.shipped and not release.is_declared(path)
        if is_shipped and (
            belongs_to_release(path, release.shipped[path])
            or version == release.shipped[path]
            or (tree.version(inner) is None and place not in current.deleted)
        ):
            continue
        is_written = version not in {None, release.shipped.get(path)}
        if is_written and not release.has_passed_on(path, release, path):
            if not is_idle:
                continue
            if not tree.has_same_content(inner, release.tree, path):
                release.app_files.set_aside(release.tree, path, ABANDONED)
        if is_shipped and tree.version(inner) is not None:  # its own version is gone
            release.tree.hard_link(tree, inner, path, replace=True)
        elif version is not None:
            _remove(release, path, current)


def unlink_handed_over_files(release: ReleaseTree) -> None:
    """Remove an idle release's hard links to files that another release has taken over.

    Otherwise the app couldn't free disk space by deleting those files.
    """
    carried = release.handover.carried
    shipped = release.shipped_given({}) if carried else {}
    for path in [path for path in carried if path not in shipped]:
        if release.has_passed_on(path, release, path):
            release.tree.remove(path)
            del carried[path]
    release.save()


def _remove(release: ReleaseTree, path: str, model: ReleaseTree) -> None:
    release.tree.remove(path)
    _remove_parents(release, path, model)


def _remove_parents(release: ReleaseTree, path: str, model: ReleaseTree) -> None:
    """Remove the empty directories above ``path`` that the release ``model`` lacks."""
    for above in parents(path):
        if model.tree.status(model.counterpart(above, release)):
            return
        tree, inner = release.resolve(above)
        tree.remove_empty([inner])
        if release.linked_key(above) and tree.status(inner) is None:
            release.tree.remove(above)
