"""Moves the caches of frameworks from one build to the next. All of this blocks.

They leave a release before it runs, so that nothing that an app writes gets into a build.

==================  ==================================================
``tree/``           the caches, at their paths in a release
``record.json``     their :class:`_Record`; removed while they are out
==================  ==================================================
"""

from __future__ import annotations

import json
import os
import posixpath
import shutil
import stat
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ood.common.atomic import replace_file, unreserved_bytes
from ood.deploy.core.reuse import BUILD_CACHES, WEBPACK_CACHES
from ood.deploy.releases.relocation import relocate
from ood.system.accounts import SystemUser
from ood.system.usertree import PUBLIC_MODE, UserTree

GROWTH_MAX = 4
"""Factor by which caches may outgrow those of their first build: some tools never tidy up."""
SMALL_BYTES = 64 << 20
"""Size below which their growth doesn't matter."""
PACK = ".pack"
"""Suffix of webpack's uncompressed cache files."""
NO_SOURCES = ("node_modules", ".git")


class _Record(NamedTuple):
    """Metadata of the stored build caches.

    :ivar release: the release whose build has left them.
    :ivar packages: the key of its packages.
    :ivar first_bytes: their size after the build that began them.
    """

    release: str
    packages: str
    uid: int
    first_bytes: int


class BuildCaches:
    """Moves frameworks' caches into a release for its build, and out again afterwards.

    :param directory: where they are kept; only ood's user can enter it.
    :param projects: directories of the release in which build commands run.
    :param packages: the key of the release's packages.
    """

    def __init__(
        self,
        directory: Path,
        release: Path,
        account: SystemUser,
        projects: Collection[str],
        packages: str,
    ) -> None:
        self._record, self._tree = directory / "record.json", directory / "tree"
        self._release, self._account = release, account
        self._projects, self._packages = projects, packages
        self._first_bytes = 0

    def _paths(self, caches: Collection[str]) -> Iterator[str]:
        return (posixpath.join(project, cache) for project in self._projects for cache in caches)

    def lend(self) -> bool:
        """Move the caches into the release; return whether there were any."""
        try:
            record = _Record(*json.loads(self._record.read_bytes()))  # noqa: TID251 - ood's own record
        except (OSError, ValueError, TypeError):
            return False
        self._record.unlink()
        if record.uid != self._account.uid:
            return False
        with (
            UserTree(self._tree, self._account) as kept,
            UserTree(self._release, self._account, mode=PUBLIC_MODE) as release,
        ):
            webpack = WEBPACK_CACHES if record.packages == self._packages else ()
            of_webpack = list(filter(kept.is_real, self._paths(webpack)))
            for path in of_webpack:
                self._relocate(kept, path, record.release)
            if of_webpack:
                self._touch_sources(release)
            present = filter(kept.is_real, self._paths((*BUILD_CACHES, *webpack)))
            paths = [path for path in present if release.status(path) is None]
            for path in paths:
                release.move_from(kept, path)
        self._first_bytes = record.first_bytes if paths else 0
        return bool(paths)

    def _touch_sources(self, release: UserTree) -> None:
        """Make webpack compare contents, which it does only for files whose time has changed.

        Reproducible archives and directories give all versions of a file the same time.
        """
        for path in release.files(closed=NO_SOURCES):
            with release.opened(path) as file:
                if file is not None:
                    status = os.fstat(file)
                    if status.st_uid == self._account.uid and status.st_nlink == 1:
                        os.utime(file)

    def _relocate(self, kept: UserTree, path: str, old: str) -> None:
        for entry in kept.entries(path):
            if entry.name.endswith(PACK) and entry.status.st_uid == self._account.uid:
                with entry.opened() as file:
                    if file is not None and entry.status.st_nlink == 1:
                        relocate(f"/proc/self/fd/{file}", old, self._release.name)

    def take_back(self) -> None:
        """Move the caches out of the release, after a build that has succeeded."""
        self._record.unlink(missing_ok=True)
        shutil.rmtree(self._tree, ignore_errors=True)
        self._tree.mkdir(parents=True)
        with (
            UserTree(self._tree, self._account) as kept,
            UserTree(self._release, self._account) as release,
        ):
            for path in filter(release.is_real, self._paths((*BUILD_CACHES, *WEBPACK_CACHES))):
                kept.move_from(release, path)
                with suppress(OSError), release.parent(posixpath.dirname(path)) as (above, name):
                    os.rmdir(name, dir_fd=above)
            sizes = (entry.status for entry in kept.entries())
            size = sum(status.st_size for status in sizes if stat.S_ISREG(status.st_mode))
        first_bytes = self._first_bytes or size
        is_overgrown = size > max(GROWTH_MAX * first_bytes, SMALL_BYTES)
        if is_overgrown or unreserved_bytes(os.statvfs(self._tree)) < 0:
            shutil.rmtree(self._tree)
            return
        record = _Record(self._release.name, self._packages, self._account.uid, first_bytes)
        replace_file(self._record, json.dumps(record).encode())
