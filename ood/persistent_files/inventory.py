"""What the steps of one deployment know of an app's files, so that each needn't begin anew."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import AbstractContextManager, suppress
from functools import cache, partial
from pathlib import Path
from threading import Lock
from typing import TypeVar

from ood.errors import WorkerError
from ood.model.data.persistent_files import UNWATCHED
from ood.model.document import App
from ood.persistent_files import parking
from ood.persistent_files.release_tree import AppFiles
from ood.system.listing import DirectoryCache
from ood.system.programs import offloading
from ood.system.programs.child import Child

T = TypeVar("T")


class Inventory:
    """The listings of an app's releases, and the process in which its steps use them.

    The steps run in the service. Once a release turns out to be large, they all run in one child
    process, which has the listings from then on. All methods block.

    :ivar home: the app's directory in the state directory, ``apps/APP``.
    :param is_shared: whether it serves any number of steps, until it is closed, or only one.
    """

    def __init__(self, home: Path, *, is_shared: bool = False) -> None:
        self.home = home
        self._is_shared = is_shared
        self._cache = DirectoryCache()
        self._child: Child | None = None
        self._lock = Lock()

    def files_of(self, app: App, named: Collection[str] = ()) -> AbstractContextManager[AppFiles]:
        """Open the app's files for a step; see :meth:`AppFiles.of`."""
        return AppFiles.of(self.home, app, named, self._cache)

    def look_for_edits(self) -> None:
        """Let this step see what root has edited in read-only packages since the last one."""
        self._cache.recheck_read_only_files()

    def run(
        self,
        step: Callable[..., T],
        arguments: Sequence[object],
        trees: Iterable[Path],
        moving: App | None = None,
    ) -> T:
        """Call ``step(inventory, *arguments)``.

        :param step: must be picklable, and safe to interrupt at any point.
        :param trees: the directories that it lists.
        :param moving: the app whose large persistent directories it doesn't list.
        """
        with self._lock:
            try:
                if self._child is not None and not self._child.is_alive:
                    self._forget()
                if self._child is None and self._is_large(trees, moving):
                    self._cache, self._child = DirectoryCache(), Child()
                if self._child is None:
                    return step(self, *arguments)
                work = partial(_run_in_child, self.home, step, arguments)
                return offloading.run_in(self._child, work)
            finally:
                if not self._is_shared:
                    self._forget()

    def _is_large(self, trees: Iterable[Path], moving: App | None) -> bool:
        unlisted = {*UNWATCHED}
        if moving is not None and moving.release is not None:
            with suppress(OSError, WorkerError), self.files_of(moving) as app_files:
                unlisted |= parking.large_directories(app_files.release(moving.release))
        return any(offloading.is_large(tree, unlisted, self._cache) for tree in trees)

    def close(self) -> None:
        """Free the listings and the child process, once any running step has ended."""
        with self._lock:
            self._is_shared = False
            self._forget()

    def _forget(self) -> None:
        if self._child is not None:
            self._child.close()
        self._cache, self._child = DirectoryCache(), None


_childs_inventory = cache(Inventory)


def _run_in_child(home: Path, step: Callable[..., T], arguments: Sequence[object]) -> T:
    return step(_childs_inventory(home), *arguments)
