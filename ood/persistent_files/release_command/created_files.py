"""Keeps the files that a deployment has created and the app only reads, such as a key.

They count as part of their release, so a rollback and a cluster's other machines have them, too.
"""

from __future__ import annotations

import os
import re
from collections.abc import Container, Iterator

from ood.persistent_files.core.file_changes import is_same_version
from ood.persistent_files.release_tree import ReleaseTree
from ood.system.filecopy import copy_content
from ood.system.usertree import BLOCKED

REPLACED_KEY = (
    "because the new release has different keys (if the build generates them and they must "
    "persist, add them to `shared`)"
)
_KEY_NAME = re.compile(r"(?i)(?:\.key|\.pem|secrets?(?:\.json|\.txt)?)\Z")


def inherit_created_files(
    old: ReleaseTree, new: ReleaseTree, closed: Container[str]
) -> Iterator[str]:
    """Copy files that earlier release commands created into a new release; yield the paths.

    Executables are skipped. So are files that the app has changed, which are passed on as its data.

    :param closed: paths at which a sandboxed app may not add files, since they could be loaded as
        code.
    """
    for path in old.handover.created:
        if path in closed or path in old.changes.files or new.tree.status(path) is not None:
            continue
        try:
            if _copy(path, old, new):
                yield path
        except OSError as error:
            if error.errno not in BLOCKED:
                raise


def _copy(path: str, old: ReleaseTree, new: ReleaseTree) -> bool:
    with old.tree.opened(path) as source:
        if source is None:
            return False
        status = os.fstat(source)
        is_program = status.st_mode & 0o111
        if is_program or not is_same_version(
            path, old.shipped.get(path), (status.st_mtime_ns, status.st_size)
        ):
            return False
        with new.tree.created(path, mode=status.st_mode & 0o644 | 0o600) as copy:
            copy_content(source, copy.fileno(), status.st_size)
    return True


def set_aside_replaced_keys(old: ReleaseTree, new: ReleaseTree) -> None:
    """Save old key files that a build has regenerated, as data may be encrypted with them."""
    for key, digest in old.handover.committed.items():
        if _KEY_NAME.search(key) and new.handover.committed.get(key, digest) != digest:
            place = next(filter(old.tree.is_real, old.places(key)), None)
            if place is not None and place not in old.changes.files:
                old.app_files.set_aside(old.tree, place, REPLACED_KEY)
