"""One member's copy of an app's files. All of this blocks.

A *tree* is the data directory or a release, by its path below ``apps/APP``. An update moves files
between trees, so half a copy could lack all uploads. rsync therefore writes to *spare* trees,
which share their files with the app's by hard links, and a complete copy trades places with those.
"""

from __future__ import annotations

import errno
import shutil
import stat
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from hashlib import sha256
from pathlib import Path

import msgspec
from msgspec.structs import replace

from ood.cluster.features.unsynced.keeping import DATA, keep_written_files, trees_in
from ood.common import userfiles
from ood.common.atomic import replace_file, sync_directory
from ood.deploy.releases.files import PASSAGE_MODE, RELEASE_MODE, make_owned_directory
from ood.model.data.persistent_files import PACKAGES, STAGING
from ood.model.deployment.release import FACTS
from ood.model.document import App
from ood.persistent_files import records
from ood.persistent_files.parking import lock_parked_files
from ood.persistent_files.release_tree import create_data_directory
from ood.system.accounts import SystemUser
from ood.system.filecopy import sync_disk
from ood.system.usertree import PUBLIC_MODE, exchange

SPARE, BASIS = "standby", "basis"
MANIFESTS = (".json", ".handover", ".created", ".programs")
CLOCK_REALTIME_COARSE = 5
"""The clock of files' timestamps, which is some milliseconds behind the usual one."""


class Layout(msgspec.Struct, frozen=True):
    """Where an app's files are on its leader.

    :ivar releases: the current release, followed by the others of an unfinished switch.
    :ivar retired: those that were in use at the previous copy, and are copied once more.
    :ivar digest: changes when files move between trees.
    """

    releases: tuple[str, ...] = ()
    retired: tuple[str, ...] = ()
    digest: str = ""

    def trees(self) -> list[str]:
        """The data directory is last, so that a copy can't miss files that are being parked."""
        return [*(f"releases/{name}" for name in (*self.releases, *self.retired)), DATA]

    def records(self) -> list[str]:
        """Return the paths of ood's records about these trees."""
        names = (*self.releases, *self.retired)
        manifests = (f"manifests/{name}{end}" for name in names for end in MANIFESTS)
        releases = (f"releases/{name}{end}" for name in names for end in (FACTS, ".json"))
        return ["pending.json", "beside.json", *manifests, *releases]


Records = Mapping[str, bytes | None]
"""Contents by path; None for a file that doesn't exist."""


class MirrorState(msgspec.Struct, frozen=True, kw_only=True):
    """The record of the last copy that this member has sent or received.

    :ivar is_copy: whether the app hasn't run here since this member received it.
    :ivar synced_ns: otherwise, the time before which the other member has got all changes.
    :ivar inodes: those of the spare trees that are still to be put in place, with ``records``.
    """

    releases: tuple[str, ...] = ()
    is_copy: bool = False
    synced_ns: int = 0
    inodes: Mapping[str, int] = {}
    records: Records = {}


def file_time_ns() -> int:
    return time.clock_gettime_ns(CLOCK_REALTIME_COARSE)


@dataclass(frozen=True)
class Mirror:
    """An app's trees and their spares.

    :ivar home: the directory ``apps/APP``.
    """

    home: Path
    account: SystemUser
    state_file: Path

    def state(self) -> MirrorState:
        return records.read(self.state_file, MirrorState) or MirrorState()

    def save(self, state: MirrorState) -> None:
        replace_file(self.state_file, msgspec.json.encode(state))

    def _read(self, path: str) -> bytes | None:
        with suppress(FileNotFoundError):
            return (self.home / path).read_bytes()
        return None

    def digests(self, layout: Layout) -> dict[str, str]:
        contents = ((path, self._read(path)) for path in layout.records())
        return {path: sha256(data).hexdigest() for path, data in contents if data is not None}

    # -- on the leader

    def layout(self, current: str) -> Layout:
        def existing(names: Iterable[str]) -> list[str]:
            return sorted(name for name in names if (self.home / "releases" / name).is_dir())

        for tree in Layout((current,)).trees():
            (self.home / tree).stat()  # the copy of a missing tree would be an empty one
        with lock_parked_files(self.home):
            pending = records.read_pending_switch(self.home)
            releases = (current, *existing(pending.releases.keys() - {current}))
            files = (self.home / "manifests" / f"{name}.handover" for name in releases)
            handovers = (records.read(file, records.HandoverRecord) for file in files)
            parked = [sorted(handover.linked) for handover in handovers if handover]
        digest = sha256(ascii((pending.is_switching, parked)).encode()).hexdigest()
        return Layout(releases, (*existing({*self.state().releases} - {*releases}),), digest)

    def changed_records(self, layout: Layout, known: Mapping[str, str]) -> Records:
        """Return the records that differ from the standby's :meth:`digests`."""
        own = self.digests(layout)
        changed = (path for path in layout.records() if own.get(path) != known.get(path))
        return {path: self._read(path) for path in changed}

    # -- on the standby

    def prepare(self, layout: Layout, app: App) -> dict[str, list[str]]:
        """Create the spare trees; return rsync's options and target for each."""
        spare, trees = self.home / SPARE, layout.trees()
        create_data_directory(self.home, self.account)
        for passage in (self.home / "releases", spare, spare / "releases"):
            passage.mkdir(exist_ok=True)
            passage.chmod(PASSAGE_MODE)
        for tree in {*trees_in(spare)} - {*trees}:
            self.discard_spare(tree)
        for tree in trees:
            if not (spare / tree).exists():
                make_owned_directory(spare / tree, RELEASE_MODE, self.account)
            elif self.is_read_only_spare(tree):  # rsync needs this mode, but can't set it
                (spare / tree).chmod(userfiles.READ_ONLY_MODE | stat.S_IWUSR)
        return {tree: [*self._options(tree, app), f"{spare / tree}/"] for tree in trees}

    def is_read_only_spare(self, tree: str) -> bool:
        return (self.home / SPARE / tree).stat().st_uid == 0

    def _options(self, tree: str, app: App) -> Iterable[str]:
        yield f"--exclude=/{STAGING}"
        if self.is_read_only_spare(tree) and not any(PACKAGES in path for path in app.shared):
            yield f"--exclude=/{PACKAGES}/"  # most of its files, and they can't have changed
        if (self.home / tree).exists():
            yield f"--link-dest={self.home / tree}"
        if tree != DATA:
            yield f"--link-dest={self._data_as_release(app)}"

    def _data_as_release(self, app: App) -> Path:
        """Return a tree that has the persistent files at their paths in any release."""
        if not app.directory:
            return self.home / DATA
        top = self.home / SPARE / BASIS
        self.discard_spare(BASIS)
        for parent in reversed(Path(app.directory).parents):
            (top / parent).mkdir()
            (top / parent).chmod(PUBLIC_MODE)
        (top / app.directory).symlink_to(self.home / DATA)
        return top

    def discard_spare(self, tree: str = "") -> None:
        if (self.home / SPARE / tree).exists():
            shutil.rmtree(self.home / SPARE / tree)

    def install(self, layout: Layout, changed: Records) -> None:
        """Make a complete copy the app's files."""
        for tree in filter(self.is_read_only_spare, layout.trees()):
            (self.home / SPARE / tree).chmod(userfiles.READ_ONLY_MODE)
        self.keep_unsynced(self.home / SPARE / tree for tree in layout.trees())
        with userfiles.open_directory(self.home) as handle:
            sync_disk(handle)
        inodes = {tree: (self.home / SPARE / tree).stat().st_ino for tree in layout.trees()}
        self.save(
            MirrorState(releases=layout.releases, is_copy=True, inodes=inodes, records=changed)
        )
        self.finish_install()

    def finish_install(self) -> None:
        """Put the recorded copy in place, also after a crash."""
        state = self.state()
        if not state.inodes:
            return
        with userfiles.open_directory(self.home) as handle:
            for tree, inode in state.inodes.items():
                if not (self.home / tree).exists():
                    (self.home / SPARE / tree).rename(self.home / tree)
                elif (self.home / tree).stat().st_ino != inode and not exchange(
                    handle, tree, handle, f"{SPARE}/{tree}"
                ):
                    reason = "can't swap a mount point, or on this file system"
                    raise OSError(errno.EXDEV, reason, str(self.home / tree))
                sync_directory((self.home / tree).parent)
        (self.home / "manifests").mkdir(mode=0o700, exist_ok=True)
        for path, content in state.records.items():
            if Path(path).match("releases/*.json") and (self.home / path).exists():
                continue  # it names this member's Node
            if content is None:
                (self.home / path).unlink(missing_ok=True)
            else:
                replace_file(self.home / path, content)
        self.save(replace(state, inodes={}, records={}))

    def remove(self) -> None:
        """Delete the app's files here, except for those that the other member never got."""
        self.keep_unsynced()
        self.save(MirrorState(is_copy=True))
        names = tuple(path.name for path in self.home.glob("releases/*") if path.is_dir())
        for path in reversed(Layout(names).records()):
            (self.home / path).unlink(missing_ok=True)
        for tree in trees_in(self.home):
            shutil.rmtree(self.home / tree)
        create_data_directory(self.home, self.account)  # its owner is the user to remove later

    def keep_unsynced(self, copy: Iterable[Path] = ()) -> None:
        """Keep the files that the app wrote here after the last sync, unless ``copy`` has them."""
        state = self.state()
        if not state.is_copy:
            keep_written_files(self.home, self.account, state.synced_ns, copy)
