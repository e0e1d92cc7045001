"""Saves, copies and removes directory trees. Large ones are left to a child process.

All functions block on the disk.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterator, Sequence
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from functools import partial
from itertools import chain, islice
from pathlib import Path
from threading import Event, Timer
from typing import TypeVar

import msgspec

from ood.common.atomic import replace_file
from ood.common.progress import ProgressMeter
from ood.common.userfiles import DIRECTORY_FLAGS, remove_tree
from ood.errors import UnavailableError
from ood.model.data.persistent_files import STAGING
from ood.snapshots.copying.backed_up_files import BackedUpFiles
from ood.snapshots.copying.file_index import INDEX, UNFINISHED, FileIndex
from ood.snapshots.copying.mirror import mirror_trees
from ood.snapshots.copying.regular_files import same_owner
from ood.snapshots.copying.tree_copier import (
    DEPTH_MAX,
    NoRoomError,
    Owner,
    ReadAccess,
    SkippedFilesError,
    TreeCopier,
    TreeSummary,
)
from ood.snapshots.copying.unchanged_files import ReusableFiles
from ood.system.filecopy import SyncBatch
from ood.system.programs.child import Work, run_in_child

SMALL_ENTRIES_MAX = 2000
"""Entries that are handled without a child process, whose start would take as long."""
SMALL_INDEX_BYTES_MAX = 1_000_000
"""Size of the earlier and the new index of that many files."""
ESTIMATE_AFTER_SECONDS = 4.0
"""Duration from which the time left is worth a walk of its own."""
DUE = "due"
"""A file in the target that ends a preliminary pass early, because the final one is waiting."""

T = TypeVar("T")

_Source = tuple[int, Collection[str]]
"""An open directory, and the paths in it that don't count."""


@dataclass(frozen=True, kw_only=True)
class LiveTree:
    """One of an app's directory trees, opened for copying while the app may write to it.

    :ivar name: ``release``, ``cwd`` or ``data``.
    :ivar source: the open directory; ``shown`` is its path, for errors.
    :ivar reader: the app's user and processes; only files that the app could read are copied.
    :ivar excluded: relative paths to leave out.
    """

    name: str
    source: int
    shown: str
    reader: ReadAccess
    excluded: Collection[str] = ()


@dataclass(frozen=True, kw_only=True)
class SaveTreesJob:
    """A job that copies an app's directory trees into a snapshot or backup, incrementally.

    :ivar earlier: an earlier snapshot's trees, from which unchanged files are hard-linked.
    :ivar ahead: whether this is a preliminary pass, which skips databases that are in use.
    :ivar stored: the directory with lists of the files that a backup has already, which are
        skipped. With None, the result is a snapshot, which has an index and is synced to disk.
    """

    trees: Sequence[LiveTree]
    target: Path
    earlier: Sequence[str] = ()
    ahead: bool = False
    stored: Path | None = None

    def run(self, interrupt: Event, meter: ProgressMeter) -> list[SkippedFilesError]:
        """Copy the trees; return the errors about files that can't be copied."""
        copies = (*self.earlier, *(self.target / tree.name for tree in self.trees))
        records = (Path(f"{copy}{end}") for copy in copies for end in (INDEX, ".json"))
        is_large = sum(map(_size, records)) > SMALL_INDEX_BYTES_MAX
        sources = [(tree.source, tree.excluded) for tree in self.trees]
        return _run(self._save, sources, interrupt, meter, is_large=is_large)

    def _save(self, interrupt: Event, meter: ProgressMeter) -> list[SkippedFilesError]:
        unsynced, skipped = SyncBatch(self.target), []
        copies = [str(self.target / tree.name) for tree in self.trees]
        with ExitStack() as stack:
            indexes = [stack.enter_context(FileIndex.edit(copy)) for copy in copies]
            earlier = stack.enter_context(closing(ReusableFiles(self.earlier, indexes)))
            copier = partial(
                TreeCopier, earlier=earlier, interrupt=interrupt, written=unsynced.add, meter=meter
            )
            for tree, copy, index in zip(self.trees, copies, indexes, strict=True):
                skipped += self._save_tree(tree, copy, partial(copier, index=index))
                index.commit()
                unsynced.add(copy + UNFINISHED)
            if self.stored is None:
                unsynced.sync()
                for copy in copies:
                    FileIndex.publish(copy)
        return skipped

    def _save_tree(
        self, tree: LiveTree, copy: str, copier: Callable[..., TreeCopier]
    ) -> list[SkippedFilesError]:
        os.makedirs(copy, 0o700, exist_ok=True)
        skipped, due = [], str(self.target / DUE)
        with BackedUpFiles(self.stored, tree.name, self.target) as stored:
            work = copier(
                tree.reader,
                left_out=(STAGING,),  # at any depth: another app may be inside this one
                excluded=tree.excluded,
                ahead=self.ahead,
                is_cut_short=lambda: self.ahead and os.access(due, os.F_OK),
                is_stored=stored.take if self.stored else None,
            )
            try:
                work.copy(tree.source, copy, tree.shown)
            except SkippedFilesError as error:
                skipped.append(error)
            except NoRoomError as error:
                error.needed = 0 if self.stored or self.ahead else self._growth()
                raise
        replace_file(Path(f"{copy}.json"), msgspec.json.encode(work.summary), durable=False)
        return skipped

    def _growth(self) -> int:
        """Return by how many bytes the trees exceed their earlier copies."""
        size = sum(_all_sizes([(tree.source, tree.excluded) for tree in self.trees]))
        for copy in self.earlier:
            with suppress(OSError), ExitStack() as stack:
                size -= sum(_sizes(_open(stack, copy), ()))
        return max(size, 0)


def copy_saved_tree(
    source: Path | str,
    target: Path | str,
    interrupt: Event,
    *,
    owners: Callable[[int, int], Owner] | None = None,
    spent: bool = False,
    left_out: Collection[str] = (),
    fds: Collection[int] = (),
    meter: ProgressMeter | None = None,
) -> TreeSummary:
    """Copy a directory tree from a snapshot or backup into an empty directory.

    This blocks; a large tree is copied by a child process.

    :param owners: maps a saved file's uid and gid to those of its copy.
    :param spent: whether the saved files may be moved, because they aren't needed afterwards.
    :param left_out: names to skip in any directory.
    :param fds: the descriptors that the paths refer to, through ``/proc/self/fd``.
    """
    copier = partial(TreeCopier, None, owner=owners or same_owner, spent=spent, left_out=left_out)
    with ExitStack() as stack:
        directory = _open(stack, source)
        work = partial(_copy, copier, (directory, str(target), str(source)))
        return _run(work, [(directory, ())], interrupt, meter or ProgressMeter(""), fds)


def _copy(
    copier: Callable[..., TreeCopier],
    places: tuple[int, str, str],
    interrupt: Event,
    meter: ProgressMeter,
) -> TreeSummary:
    work = copier(interrupt=interrupt, meter=meter)
    work.copy(*places)
    return work.summary


def mirror(snapshot: Path, draft: Path, trees: Collection[str], interrupt: Event) -> None:
    """Give a draft hard links to a snapshot's files; see :func:`mirror_trees`."""
    run_in_child(partial(mirror_trees, snapshot, draft, trees), interrupt, ProgressMeter(""))


def remove(path: Path | str, interrupt: Event, fds: Collection[int] = ()) -> None:
    """Remove a directory whose path only ood can change. An interruption leaves part of it.

    :param fds: descriptors that ``path`` refers to, for the child process that removes a large
        tree.
    """
    with ExitStack() as stack:
        beyond = islice(_sizes(_open(stack, path), ()), SMALL_ENTRIES_MAX, None)
        is_large = next(beyond, None) is not None
    if is_large:
        with suppress(UnavailableError):
            run_in_child(partial(_remove, path), interrupt, ProgressMeter(""), fds)
    if os.path.lexists(path):
        remove_tree(path, interrupt)


def _remove(path: Path | str, interrupt: Event, _meter: ProgressMeter) -> None:
    remove_tree(path, interrupt)


def _run(
    work: Work[T],
    sources: Sequence[_Source],
    interrupt: Event,
    meter: ProgressMeter,
    fds: Collection[int] = (),
    *,
    is_large: bool = False,
) -> T:
    first = [] if is_large else list(islice(_all_sizes(sources), SMALL_ENTRIES_MAX + 1))
    if is_large or len(first) > SMALL_ENTRIES_MAX:
        passed = (*fds, *(directory for directory, _ in sources))
        return run_in_child(partial(_with_estimate, work, sources), interrupt, meter, passed)
    meter.total_bytes = max(meter.total_bytes, meter.bytes + sum(first))
    return work(interrupt, meter)


def _with_estimate(
    work: Work[T], sources: Sequence[_Source], interrupt: Event, meter: ProgressMeter
) -> T:
    def estimate(done: int) -> None:
        meter.total_bytes = max(meter.total_bytes, done + sum(_all_sizes(sources)))

    timer = Timer(ESTIMATE_AFTER_SECONDS, estimate, [meter.bytes])
    timer.daemon = True
    timer.start()
    return work(interrupt, meter)


def _all_sizes(sources: Sequence[_Source]) -> Iterator[int]:
    return chain.from_iterable(_sizes(*source) for source in sources)


def _sizes(
    parent: int, excluded: Collection[str], name: str = ".", path: str = ""
) -> Iterator[int]:
    """Yield the size of each entry below a directory; 0 for all but regular files."""
    with suppress(OSError), ExitStack() as stack:
        # Even the top is opened anew: listings of one descriptor would share their position.
        directory = _open(stack, name, parent)
        for entry in stack.enter_context(os.scandir(directory)):
            if path + entry.name in excluded:
                continue
            with suppress(FileNotFoundError):
                is_file = entry.is_file(follow_symlinks=False)
                yield entry.stat(follow_symlinks=False).st_size if is_file else 0
            if entry.is_dir(follow_symlinks=False) and path.count("/") < DEPTH_MAX:
                yield from _sizes(directory, excluded, entry.name, f"{path}{entry.name}/")


def _open(stack: ExitStack, path: Path | str, parent: int | None = None) -> int:
    directory = os.open(path, DIRECTORY_FLAGS, dir_fd=parent)
    stack.callback(os.close, directory)
    return directory


def _size(path: Path) -> int:
    with suppress(OSError):
        return path.stat().st_size
    return 0
