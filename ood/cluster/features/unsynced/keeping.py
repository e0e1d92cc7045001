"""Keeps unsynced files in *batches*: directories in ``apps/APP/unsynced``. All of this blocks."""

from __future__ import annotations

import os
import stat
import time
from collections.abc import Iterable
from pathlib import Path

from ood.persistent_files.release_tree import unchanged_shipped_files
from ood.system.accounts import SystemUser
from ood.system.usertree import UserTree

DATA = "data"
UNSYNCED = "unsynced"
"""Directory below ``apps/APP`` for the data that a new leader never got."""
BATCH = "files-"
PARTIAL = ".partial"


def unsynced_directory(home: Path) -> Path:
    """Create an app's directory for the data that a new leader never got; only root can enter."""
    (home / UNSYNCED).mkdir(mode=0o700, exist_ok=True)
    return home / UNSYNCED


def list_batches(home: Path) -> list[Path]:
    return sorted(home.glob(f"{UNSYNCED}/{BATCH}*"))


def trees_in(top: Path) -> list[str]:
    """Return the paths of the releases and the data directory below ``top``."""
    paths = (*top.glob("releases/*"), top / DATA)
    return [str(path.relative_to(top)) for path in paths if path.is_dir()]


def keep_written_files(
    home: Path, account: SystemUser, since_ns: int = 0, copy: Iterable[Path] = ()
) -> None:
    """Link the files that an app has written here into a new batch.

    :param copy: trees whose files are left out.
    """
    written = {
        inode: (tree, path)
        for tree in trees_in(home)
        for path, inode in _written_since(home, account, tree, since_ns).items()
    }
    for top in (*copy, *list_batches(home)) if written else ():
        with UserTree(top, account) as files:
            for entry in files.entries():
                written.pop(entry.status.st_ino, None)
    if not written:
        return
    with UserTree(unsynced_directory(home), account) as kept:
        kept.remove(PARTIAL)
        for tree, path in written.values():
            with UserTree(home / tree, account) as source:
                kept.hard_link(source, path, f"{PARTIAL}/{tree}/{path}")
        name = BATCH + time.strftime("%Y%m%d-%H%M%S", time.gmtime())
        kept.move_from(kept, PARTIAL, kept.unused_path(name))


def _written_since(home: Path, account: SystemUser, tree: str, since_ns: int) -> dict[str, int]:
    """Return the inodes of the files that the app has changed in a tree, by path."""
    with UserTree(home / tree, account) as files:
        found = {
            path: status.st_ino
            for path, _, _, status in files.entries()
            if stat.S_ISREG(status.st_mode) and status.st_ctime_ns >= since_ns
        }
    if found and tree != DATA:
        for path in unchanged_shipped_files(home, account, os.path.basename(tree), found):
            del found[path]
    return found
