"""Gives a draft hard links to a snapshot's files, so that the next snapshot only adds changes.

Nobody writes to a snapshot's files, and the draft gets directories and indexes of its own. So
neither can damage the other. Only ood's user can reach them, so all names can be trusted.
"""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Collection
from itertools import chain
from pathlib import Path
from threading import Event

from ood.common.atomic import sync_directory
from ood.common.progress import ProgressMeter
from ood.common.userfiles import DIRECTORY_FLAGS
from ood.snapshots.copying.chunks import ChunkedListing
from ood.snapshots.copying.directory_entries import remove_entry
from ood.snapshots.copying.file_index import INDEX
from ood.snapshots.copying.metadata import comparable_metadata, copy_metadata
from ood.system.filecopy import sync_disk
from ood.system.programs.child import check_interrupted


def mirror_trees(
    snapshot: Path, draft: Path, trees: Collection[str], interrupt: Event, _meter: ProgressMeter
) -> None:
    """Make a snapshot's trees and their records the only content of a draft; blocks.

    :param draft: may have been a snapshot itself. Files that both have cost no system call.
    :raises OSError: the draft is unusable.
    """
    _check_listed_inodes(snapshot)
    trees = [tree for tree in trees if (snapshot / f"{tree}{INDEX}").exists()]
    draft.mkdir(mode=0o700, exist_ok=True)
    sync_directory(draft)  # it must not be a snapshot again after a crash
    for name in {*os.listdir(draft)} - {*trees}:
        remove_entry(f"{draft}/{name}", interrupt)
    for tree in trees:
        _mirror(f"{snapshot}/{tree}", f"{draft}/{tree}", interrupt)
        for name in (f"{tree}.json", f"{tree}{INDEX}"):
            shutil.copyfile(snapshot / name, draft / name)
    directory = os.open(draft, DIRECTORY_FLAGS)
    try:
        sync_disk(directory)  # also what an interrupted pass has left
    finally:
        os.close(directory)


def _check_listed_inodes(directory: Path) -> None:
    """Refuse a file system whose listings have made-up inodes, as FUSE allows."""
    with os.scandir(directory) as entries:
        if any(entry.inode() != entry.stat().st_ino for entry in entries if entry.is_file()):
            raise OSError(errno.EOPNOTSUPP, os.strerror(errno.EOPNOTSUPP))


def _mirror(source: str, target: str, interrupt: Event) -> None:
    check_interrupted(interrupt)
    if not os.path.lexists(target):
        os.mkdir(target, 0o700)
    with ChunkedListing(source, target) as wanted, ChunkedListing(target, target) as held:
        shared = {chunk.key for chunk in wanted} & {chunk.key for chunk in held}
        for name in chain(held.names_outside(shared), held.directories - wanted.directories):
            remove_entry(f"{target}/{name}", interrupt)
        for name in wanted.names_outside(shared):
            os.link(f"{source}/{name}", f"{target}/{name}", follow_symlinks=False)
    for name in wanted.directories:
        _mirror(f"{source}/{name}", f"{target}/{name}", interrupt)
    status = os.lstat(source)
    if comparable_metadata(status) != comparable_metadata(os.lstat(target)):
        copy_metadata(target, status, (status.st_uid, status.st_gid) if os.geteuid() == 0 else None)
