"""Moves work on an app's files to a child process if there are many of them.

That work lists whole releases, and the service would keep the memory. With few files, starting a
process would take longer than the work.
"""

from __future__ import annotations

import errno
import os
from collections.abc import Callable, Collection, Iterable
from contextlib import closing, suppress
from functools import partial
from pathlib import Path
from threading import Event
from typing import TypeVar

from ood.common.progress import ProgressMeter
from ood.common.userfiles import DIRECTORY_FLAGS
from ood.errors import UnavailableError
from ood.model.data.persistent_files import UNWATCHED
from ood.system.listing import DirectoryCache
from ood.system.programs.child import Child

ENTRIES_MAX = 10_000
"""Entries of a tree that the service lists itself: about 5 MB."""

T = TypeVar("T")


def run_in_child_if_large(
    work: Callable[[], T], trees: Iterable[Path], uncounted: Collection[str] = UNWATCHED
) -> T:
    """Run ``work``, in a child process if one of ``trees`` has many files. This blocks.

    :param work: must be picklable, and safe to interrupt at any point.
    :param trees: the directories that it lists.
    :param uncounted: directories whose files don't count: names, or paths that end in a slash.
    """
    if not any(is_large(tree, uncounted, DirectoryCache()) for tree in trees):
        return work()
    with closing(Child()) as child:
        return run_in(child, work)


def is_large(directory: Path, uncounted: Collection[str], cache: DirectoryCache) -> bool:
    """Whether a tree has too many entries for the service to list; ``cache`` gets their names."""
    with suppress(OSError):  # the work reports errors
        top = os.open(directory, DIRECTORY_FLAGS)
        try:
            return cache.has_more_than(ENTRIES_MAX, top, uncounted)
        finally:
            os.close(top)
    return False


def run_in(child: Child, work: Callable[[], T]) -> T:
    """Run ``work`` in ``child``. If that dies, callers recover as they do from a disk error."""
    try:
        return child.run(partial(_unmetered, work), Event(), ProgressMeter(""))
    except UnavailableError as error:
        child.close()
        raise OSError(errno.EIO, error.message) from None


def _unmetered(work: Callable[[], T], _interrupt: Event, _meter: ProgressMeter) -> T:
    return work()
