"""The blocking steps of a switch of releases, which may run in a child process.

Neither their arguments nor their results grow with the number of files.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import nullcontext, suppress
from pathlib import Path

from ood.errors import WorkerError
from ood.model.data.persistent_files import BESIDE, DroppedFiles, WrittenPaths
from ood.model.deployment.release import Release
from ood.model.document import App
from ood.persistent_files import (
    checkout_link,
    edits,
    env_files,
    own_directory,
    parking,
    records,
    withheld,
)
from ood.persistent_files.checkout import Checkout
from ood.persistent_files.core.file_changes import is_below, is_within, outermost_paths
from ood.persistent_files.core.load_paths import CodeLoadPaths
from ood.persistent_files.directory_return import DirectoryReturn
from ood.persistent_files.handover import abandoned_logs, written_files
from ood.persistent_files.handover.committed_files import CommittedFiles
from ood.persistent_files.handover.file_handover import FileHandover, complete_handover
from ood.persistent_files.inventory import Inventory
from ood.persistent_files.late_files import LateFiles
from ood.persistent_files.release_command import attachment, created_files
from ood.persistent_files.release_tree import (
    AppFiles,
    ReleaseTree,
    create_data_directory,
)
from ood.persistent_files.succession import Succession
from ood.system.accounts import find_account


def find_written_paths(inventory: Inventory, app: App) -> WrittenPaths:
    """Return the paths in the current release that the app wrote and that should persist."""
    with inventory.files_of(app) as app_files:
        if app.release is None or not app_files.has_release(app.release):
            return WrittenPaths()
        release = app_files.current(app)
        release.unlisted = parking.large_directories(release)
        keys = (release.key(path) for path in release.changes.persistent)
        covered = {BESIDE, *(path.rstrip("/") for path in app.shared)}
        return WrittenPaths(
            tuple(sorted({key for key in keys if not is_below(key, covered)})),
            scattered=release.scattered_files,
        )


def adopt_edited_env_files(home: Path, app: App) -> None:
    with (
        suppress(WorkerError),
        AppFiles.of(home, app) as app_files,
    ):  # a start reports a missing user
        if app_files.has_release(app.release):
            env_files.adopt_replaced_links(app_files.release(str(app.release), app.directory))


def link_shared_paths(home: Path, app: App) -> None:
    """Give a restored release the shortcuts to paths that were added to ``shared`` after it."""
    with AppFiles.of(home, app) as app_files:
        if not app_files.has_release(app.release):
            return
        release = app_files.current(app)
        if not release.has_handover:
            return
        shortcuts = release.handover.shortcuts
        found = {*map(release.key, app_files.found_paths.with_new(()))}
        keys = outermost_paths((*shortcuts, *(path.rstrip("/") for path in app.shared)))
        for key in keys:
            place = release.places(key)[0]
            is_mixed = key in found and place in release.shipped_directories
            if release.tree.is_real(place) and not is_mixed and app_files.data.status(key) is None:
                shortcuts.setdefault(key, place)
        release.save()
        parking.update_shortcuts(release)


def prepare_build(inventory: Inventory, app: App, following: App, release: Release) -> None:
    """Add an app's env files and its administrator's edits to freshly fetched sources."""
    adopt_edited_env_files(inventory.home, app)
    with inventory.files_of(app) as app_files:
        Succession(app_files, app, following, release).prepare_build()


def find_dropped_files(
    inventory: Inventory, app: App, following: App, release: Release | None, is_built: bool
) -> Sequence[DroppedFiles]:
    """Return what an app would lose with a release, or else in its own directory."""
    if not (inventory.home / "releases").is_dir():  # as on another cluster member
        return []
    if app.is_adopted and following.release is None:  # its cwd leads to the release itself
        app = checkout_link.as_before_adoption(inventory.home, app)
    inventory.look_for_edits()
    with inventory.files_of(app) as app_files:
        if app_files.has_release(following.release):
            return [*Succession(app_files, app, following, release).dropped(is_built=is_built)]
        if following.release or not app_files.has_release(app.release):
            return []
        return [*DirectoryReturn(app_files.current(app), app).dropped()]


def find_dropped_after_start(
    inventory: Inventory, app: App, following: App
) -> Sequence[DroppedFiles]:
    with inventory.files_of(app) as app_files:
        if not app_files.has_release(following.release):
            return []
        return Succession(app_files, app, following, None).dropped_after_start()


def record_late_files(home: Path, app: App, following: App, keys: Collection[str]) -> None:
    with AppFiles.of(home, app) as app_files:
        new = app_files.release(str(following.release), following.directory)
        LateFiles(app_files.current(app), new).add(keys)


def forget_found_paths(home: Path, app: App, keys: Collection[str]) -> None:
    with AppFiles.of(home, app) as app_files:
        release, found = app_files.current(app), app_files.found_paths
        for place in found.with_new(()):
            if release.key(place) in keys:
                found.forget(place)


def record_unwanted_paths(home: Path, app: App, keys: Collection[str]) -> None:
    with AppFiles.of(home, app) as app_files:
        release = app_files.current(app)
        release.handover.unwanted = sorted({*release.handover.unwanted, *keys})
        release.save()


def note_unasked_files(home: Path, app: App) -> None:
    with suppress(OSError, WorkerError), AppFiles.of(home, app) as app_files:
        if app_files.has_release(app.release):
            withheld.note_unasked_files(app_files, app)


def adopt_data(
    inventory: Inventory, app: App, following: App, release: Release | None
) -> Sequence[str]:
    """Count the data that is mixed with an app's code as its own; return new persistent paths."""
    with inventory.files_of(app) as app_files:
        if not app_files.has_release(following.release):
            return []
        found = Succession(app_files, app, following, release).adopt_data()
    persistent = {path.rstrip("/") for path in app.shared}
    return [path for path in outermost_paths(found) if not is_within(path, persistent)]


def copy_to_own_directory(inventory: Inventory, app: App) -> None:
    """Bring a stopped app's own directory up to date with the data of its release."""
    with inventory.files_of(app) as app_files:
        if app_files.has_release(app.release):
            DirectoryReturn(app_files.current(app), app).copy()


def copy_late_files(inventory: Inventory, app: App, before: App) -> None:
    """Copy into the new release the files that the app wrote in ``cwd`` during the build.

    :param before: the app's previous settings, under which it ran in its own directory ``cwd``.
    """
    with inventory.files_of(app) as app_files:
        new = app_files.release(str(app.release), app.directory)
        own_directory.copy_late_writes(
            new, Checkout.of_app(before, app_files.account), app.shared, started=False
        )


def attach_app_files(
    inventory: Inventory, app: App, before: App, release: str, directory: str
) -> None:
    """Link an app's persistent files into a new release, for its release command.

    Most of them are first moved or copied to the data directory.

    :param before: the app's settings before the deployment.
    :param directory: the app's subdirectory in the release.
    """
    with inventory.files_of(app) as app_files:
        new = app_files.release(release, directory)
        if app.release is None and app.cwd:
            keys = attachment.copy_from_own_directory(new, app)
        else:
            keys = attachment.park_current_paths(new, app, before.shared)
        attachment.link_app_files(new, keys, app)


def detach_app_files(inventory: Inventory, app: App, release: str, directory: str) -> None:
    """Unlink an app's persistent files from a new release, after its release command.

    The app keeps any new versions that the command wrote over the links.

    :param directory: the app's subdirectory in the release.
    """
    with inventory.files_of(app) as app_files:
        attachment.unlink_app_files(app_files.release(release, directory), app)


def apply_replacements(inventory: Inventory, app: App, release: str, directory: str) -> None:
    """Give the app the persistent files that its release command has replaced.

    The previous versions go to ``.set-aside``.

    :param directory: the app's subdirectory in the release.
    """
    with inventory.files_of(app) as app_files:
        attachment.apply_replacements(app_files.release(release, directory), app)


def hand_over_files(
    inventory: Inventory, app: App, before: App | None, named: Collection[str], overlaps: bool
) -> None:
    """Give an app's new release its persistent files, before the new workers start.

    :param before: the app's settings before the deployment, if any.
    :param named: paths that must stay in the data directory, because settings refer to them there.
    :param overlaps: whether old and new workers will run at the same time.
    """
    assert app.release is not None, "only releases share data"
    create_data_directory(inventory.home, find_account(app.user, app.group))
    with inventory.files_of(app, named) as app_files:
        is_repeated = app.release in app_files.pending.releases  # then visitors may be waiting
        if not is_repeated:
            inventory.look_for_edits()
        is_last_switch_over = not app_files.pending.releases
        if before is not None and app_files.has_release(before.release) and is_last_switch_over:
            # Earlier versions left all persistent paths parked.
            complete_handover(app_files.current(before))
        new = app_files.release(app.release, app.directory)
        _record_own_files(new, app, before)
        if before is not None:
            edits.EditCarrier(new).carry(Succession(app_files, before, app, None).edits)
            if not app.is_program:
                new.save()
                return
        old = None if before is None else _predecessor(app_files, before, new)
        is_idle = new.name not in app_files.pending.releases
        own = None
        if before and before.release is None and before.is_program and before.cwd:
            own = Checkout.of_app(before, app_files.account)
            own_directory.copy_persistent_paths(new, own, outermost_paths(app.shared))
        if before is not None:
            app_files.pending.releases[new.name] = new.directory
            app_files.pending.is_switching = True
            app_files.save()
        handover = FileHandover(old, new, app.shared, () if before is None else before.shared)
        committed = CommittedFiles(new)
        if not new.has_handover:
            committed.compare(old)
            if old is not None:
                created_files.set_aside_replaced_keys(old, new)
        if app.checkout:
            checkout_link.admit_readers(new, handover.keys)
        with nullcontext() if old is None else LateFiles(old, new).carried():
            handover.run(is_idle=is_idle, overlaps=overlaps, has_outside_users=bool(app.checkout))
        if own is not None:
            own_directory.OwnDirectory(new, own).copy_scattered(app.shared)
        if before is None:
            parking.update_shortcuts(new)
            if not app_files.pending.releases:
                complete_handover(app_files.current(app))
        new.created_record.unlink(missing_ok=True)
        committed.report()
        if old is not None:
            abandoned_logs.report_abandoned_logs(old)


def _record_own_files(new: ReleaseTree, app: App, before: App | None) -> None:
    """Note what a release came with, before it first gets any of the app's files."""
    if not new.has_manifest or new.created_record.exists():
        new.handover.created = _created_files(new, before)
    if not new.has_manifest and not new.was_a_directory:
        new.write_manifest(new.files)
    if not new.has_handover:
        edits.record_originals(new, static=not app.is_program)


def _created_files(new: ReleaseTree, before: App | None) -> list[str]:
    """Return what release commands have created; a release without one gets its copies now."""
    app_files, paths = new.app_files, records.read(new.created_record, list[str])
    if paths is None and before is not None and app_files.has_release(before.release):
        old = app_files.current(before)
        closed = (
            CodeLoadPaths(new.tree.files()) if app_files.sandboxed and old.handover.created else ()
        )
        paths = [*created_files.inherit_created_files(old, new, closed)]
        new.tree.sync(paths)
    return paths or []


def _predecessor(app_files: AppFiles, before: App, new: ReleaseTree) -> ReleaseTree | None:
    """Return the release that has the app's latest data, even if it runs in ``cwd`` now."""
    if before.release is not None:
        app_files.note_replaced(before)
    name = app_files.pending.replaced
    if name is None or name == new.name or not app_files.has_release(name):
        return None
    written_files.follow_renames(app_files.release(name, app_files.pending.releases[name]))
    old = app_files.release(name, app_files.pending.releases[name])
    parking.park_all(old, only_large=True)
    old.adopt(new)
    return old
