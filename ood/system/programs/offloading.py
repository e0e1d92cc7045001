"""Moves work on an app's files to a child process if there are many of them.

That work lists whole releases, and the service would keep the memory. With few files, starting a
process would take longer than the work.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import partial
from itertools import islice
from pathlib import Path
from threading import Event
from typing import TypeVar

from ood.common.progress import ProgressMeter
from ood.errors import UnavailableError
from ood.model.data.persistent_files import UNWATCHED
from ood.system.accounts import find_account
from ood.system.programs.child import run_in_child
from ood.system.usertree import UserTree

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
    return _in_child(work) if any(_is_large(tree, uncounted) for tree in trees) else work()


def _is_large(directory: Path, uncounted: Collection[str]) -> bool:
    with (
        suppress(OSError),
        UserTree(directory, find_account(None, None)) as tree,
    ):  # the work reports errors
        return any(islice(tree.scan(uncounted), ENTRIES_MAX, None))
    return False


def _in_child(work: Callable[[], T]) -> T:
    try:
        return run_in_child(partial(_unmetered, work), Event(), ProgressMeter(""))
    except UnavailableError as error:  # callers recover as they do from a disk error
        raise OSError(errno.EIO, error.message) from None


def _unmetered(work: Callable[[], T], _interrupt: Event, _meter: ProgressMeter) -> T:
    return work()
