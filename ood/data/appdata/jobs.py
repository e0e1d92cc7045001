"""The blocking steps of a switch of releases, which may run in a child process.

Neither their arguments nor their results grow with the number of files.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from pathlib import Path

from ood.data.appdata import (
    created,
    migrating,
    move_written_files,
    owndirectory,
    parking,
    records,
    rotation,
)
from ood.data.appdata.committed import CommittedFiles
from ood.data.appdata.release import BESIDE, ReleaseTree, SiteFiles, prepare
from ood.data.appdata.sharing import Sharing, settle
from ood.data.core.loading import LoadPaths
from ood.data.core.written import is_below, outermost
from ood.deploy.core.releases import began_ns
from ood.model.data.persistent_files import Written
from ood.model.document import App
from ood.system.accounts import find


def written(home: Path, app: App) -> Written:
    with SiteFiles.of(home, app) as site:
        if app.release is None or not site.has(app.release):
            return Written()
        release = site.current(app)
        known = release.handover.shortcuts.values()
        release.unlisted = {f"{place}/" for place in known if parking.is_large(release.tree, place)}
        keys = (release.key(path) for path in release.changes.shared)
        covered = {BESIDE, *(path.rstrip("/") for path in app.shared)}
        return Written(tuple(sorted({key for key in keys if not is_below(key, covered)})))


def changing(home: Path, app: App, release: str) -> Sequence[str]:
    with SiteFiles.of(home, app) as site:
        found = owndirectory.changing(site.release(release, app.directory), app.cwd)
    shared = [path.rstrip("/") for path in app.shared]
    return [path for path in found if path not in shared and not is_below(path, shared)]


def copy_late_files(home: Path, app: App, before: App) -> None:
    with SiteFiles.of(home, app) as site:
        new = site.release(str(app.release), app.directory)
        copied = [key for key in app.shared if owndirectory.is_copied(site, key)]
        owndirectory.catch_up(new, before.cwd, began_ns(new.name), copied, started=False)


def attach(home: Path, app: App, before: App, release: str, directory: str) -> None:
    with SiteFiles.of(home, app) as site:
        new = site.release(release, directory)
        if app.release is None and app.cwd:
            keys = migrating.share_own_directory(new, app)
        else:
            keys = migrating.share_current(new, app, before.shared)
        migrating.attach(new, keys, app)


def detach(home: Path, app: App, release: str, directory: str) -> None:
    with SiteFiles.of(home, app) as site:
        migrating.detach(site.release(release, directory), app)


def apply_replacements(home: Path, app: App, release: str, directory: str) -> None:
    with SiteFiles.of(home, app) as site:
        migrating.apply_replacements(site.release(release, directory), app)


def share(home: Path, app: App, before: App | None, named: Collection[str], overlaps: bool) -> None:
    assert app.release is not None, "only releases share data"
    prepare(home, find(app.user, app.group))
    with SiteFiles.of(home, app, named) as site:
        if before is not None and site.has(before.release) and not site.pending.releases:
            settle(site.current(before))  # earlier versions left all shared paths parked
        new = site.release(app.release, app.directory)
        if not new.has_manifest or new.created_record.exists():
            new.handover.created = _created_files(new, before)
        if not new.has_manifest and not new.was_a_directory:
            new.write_manifest(new.files)
        old = None if before is None else _predecessor(site, before, new)
        is_idle = new.name not in site.pending.releases
        if before is not None:
            if before.release is None and before.cwd and before.is_program:
                owndirectory.copy_shared(new, before.cwd, outermost(app.shared))
            site.pending.releases[new.name] = new.directory
            site.pending.is_switching = True
            site.save()
        sharing = Sharing(old, new, app.shared, () if before is None else before.shared)
        committed = CommittedFiles(new)
        if not new.has_handover:
            committed.compare(old)
            if old is not None:
                created.set_aside_replaced_keys(old, new)
        sharing.run(is_idle=is_idle, overlaps=overlaps)
        if before is None:
            parking.update_shortcuts(new)
            if not site.pending.releases:
                settle(site.current(app))
        new.created_record.unlink(missing_ok=True)
        committed.report()
        if old is not None:
            rotation.report_abandoned_logs(old)


def _created_files(new: ReleaseTree, before: App | None) -> list[str]:
    """Return what release commands have created; a release without one gets its copies now."""
    site, paths = new.site, records.read(new.created_record, list[str])
    if paths is None and before is not None and site.has(before.release):
        old = site.current(before)
        closed = LoadPaths(new.tree.files()) if site.confined and old.handover.created else ()
        paths = [*created.inherit(old, new, closed)]
    return paths or []


def _predecessor(site: SiteFiles, before: App, new: ReleaseTree) -> ReleaseTree | None:
    """Return the release that has the app's latest data, even if it runs in ``cwd`` now."""
    if before.release is not None:
        site.note_replaced(before)
    name = site.pending.replaced
    if name is None or name == new.name or not site.has(name):
        return None
    move_written_files.follow_renames(site.release(name, site.pending.releases[name]))
    old = site.release(name, site.pending.releases[name])
    parking.park_all(old, only_large=True)
    old.adopt(new)
    return old
