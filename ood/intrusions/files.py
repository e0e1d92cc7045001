"""Finds the files with an execute bit that appear in apps' directories.

The kernel reports changes, so that the cost doesn't depend on how many files an app has. A sweep
covers what it can't report: the time before ood started, lost events, and directories beyond the
limit. Sweeps advance by a bounded number of entries at a time.

Everything here blocks, and runs in one thread at a time.
"""

from __future__ import annotations

import os
import posixpath
from collections import deque
from collections.abc import Collection, Generator, Iterator
from contextlib import AbstractContextManager, suppress
from itertools import islice
from pathlib import Path

from ood.intrusions.targets import WritableDirectory, is_skipped
from ood.system import inotify
from ood.system.accounts import SystemUser
from ood.system.executables import has_execute_bit
from ood.system.inotify import Inotify, InotifyEvent
from ood.system.usertree import UserTree

WATCHES_MAX = 4096
"""Watched directories in one tree, the outermost first; each takes 1 kB in the kernel."""
WATCHES_LIMIT = Path("/proc/sys/fs/inotify/max_user_watches")
"""The limit for all programs of ood's user, of which half is used here."""
ENTRIES_PER_LOOK = 20_000
"""Entries that all sweeps together examine in one look: about 0.1 s."""
ENTRIES_PER_TURN = 500
"""Entries of one sweep before the next has its turn, so that a large app delays no small one."""
NAMES_PER_ENTRY = 10
"""Names that can be listed in the time that it takes to examine an entry."""
DEPTH_MAX = 32
"""Nested directories to follow; a sweep keeps two descriptors open for each."""
WALKS_MAX = 1000
"""New directories to queue in one tree; beyond that, the whole tree is swept."""
SWEEP_SECONDS = 3600.0
"""Interval between sweeps of a tree that isn't watched completely."""
CANDIDATES_MAX = 1000
"""Files to read in one tree and look; the others wait for the next."""
_EVENTS = inotify.APPEARED | inotify.CLOSE_WRITE | inotify.ATTRIB

Walk = Generator[None, None, None]
"""Work that yields after each entry."""


class DirectoryWatch:
    """Watches one of an app's writable directory trees for new executables.

    :ivar directories: the watched directories by the number of their watch.
    :ivar changed: files that the kernel has reported.
    :ivar candidates: files that may be programs.
    :ivar is_complete: whether all its directories are watched.
    :ivar is_stale: whether it needs a sweep once the present one has ended.
    """

    def __init__(self, place: WritableDirectory, account: SystemUser, watcher: FileWatcher) -> None:
        self.place = place
        self.account = account
        self.directories: dict[int, str] = {}
        self.changed: set[str] = set()
        self.candidates: set[str] = set()
        self.is_complete = self.is_stale = True
        self.walks: deque[Walk] = deque()
        self._watcher = watcher
        self._sweep: Walk | None = None
        self._swept_at = 0.0
        self._identity: tuple[int, int] | None = None

    def tree(self) -> UserTree:
        """Open the watched directory tree.

        :raises OSError: the directory is missing.
        """
        return UserTree(self.place.path, self.account)

    def take_event(self, event: InotifyEvent) -> None:
        path = posixpath.join(self.directories[event.watch], event.name)
        if not event.mask & inotify.IS_DIRECTORY:
            self.changed.add(path)
        elif event.mask & inotify.APPEARED and not is_skipped(path):
            if len(self.walks) < WALKS_MAX:
                self.walks.appendleft(self._walk(path))
            else:
                self.is_stale = True

    def refresh(self, now: float) -> None:
        """Examine the files that have changed, and begin a sweep if one is due."""
        changed, self.changed = self.changed, set()
        try:
            status = self.place.path.lstat()
        except OSError:
            return
        if self._identity != (status.st_dev, status.st_ino):  # it is new, or was replaced
            self.close()
            self._identity, self.is_stale = (status.st_dev, status.st_ino), True
        is_due = self.is_stale or (not self.is_complete and now - self._swept_at > SWEEP_SECONDS)
        if is_due and self._sweep not in self.walks:
            self.is_stale, self.is_complete, self._swept_at = False, True, now
            self._sweep = self._walk("")
            self.walks.append(self._sweep)
        if changed:
            with suppress(OSError), self.tree() as tree:
                for path in changed:
                    with suppress(OSError):
                        self._consider(path, tree.status(path))

    def advance(self) -> int:
        """Give the first walk a turn; return the number of entries that it has examined."""
        walk = self.walks.popleft()
        steps = sum(1 for _ in islice(walk, ENTRIES_PER_TURN))
        if steps == ENTRIES_PER_TURN:
            self.walks.append(walk)
        return steps + 1

    def take_candidates(self) -> list[str]:
        return [self.candidates.pop() for _ in range(min(len(self.candidates), CANDIDATES_MAX))]

    def close(self) -> None:
        while self.walks:
            self.walks.pop().close()
        for watch in list(self.directories):
            self._watcher.unwatch(watch, self)

    def _consider(self, path: str, status: os.stat_result | None) -> None:
        if status is not None and has_execute_bit(status) and status.st_uid == self.account.uid:
            self.candidates.add(path)

    def _walk(self, top: str) -> Walk:
        """Watch a directory and those below it, and then examine their files: none is missed."""
        with suppress(OSError), self.tree() as tree:
            yield from self._watch_below(tree, top)
            yield from self._examine(tree, top)

    def _watch_below(self, tree: UserTree, top: str) -> Walk:
        queue, room = deque([top]), WATCHES_MAX  # one more than fits, so that it shows
        while queue:
            directory = queue.popleft()
            with suppress(OSError), _opened(tree, directory) as (handle, _):
                if not self._watcher.watch(handle, directory, self):
                    self.is_complete = False
                    return
                yield
                if os.fstat(handle).st_nlink == 2:  # it has no subdirectories
                    continue
                with os.scandir(handle) as entries:
                    for position, entry in enumerate(entries, 1):
                        if position % NAMES_PER_ENTRY == 0:
                            yield
                        if room and (inner := _subdirectory(directory, entry)):
                            queue.append(inner)
                            room -= 1

    def _examine(self, tree: UserTree, directory: str) -> Walk:
        with (
            suppress(OSError),
            _opened(tree, directory) as (handle, _),
            os.scandir(handle) as entries,
        ):
            for entry in entries:
                yield
                if inner := _subdirectory(directory, entry):
                    yield from self._examine(tree, inner)
                elif entry.is_file(follow_symlinks=False):
                    with suppress(OSError):
                        status = entry.stat(follow_symlinks=False)
                        self._consider(posixpath.join(directory, entry.name), status)


def _opened(tree: UserTree, directory: str) -> AbstractContextManager[tuple[int, str]]:
    return tree.parent(f"{directory}/" if directory else "")


def _subdirectory(directory: str, entry: os.DirEntry[str]) -> str:
    """Return the path of an entry if it is a directory to enter, or else an empty string."""
    if not entry.is_dir(follow_symlinks=False):
        return ""
    path = posixpath.join(directory, entry.name)
    return "" if is_skipped(path) or path.count("/") >= DEPTH_MAX else path


class FileWatcher:
    """Drives every :class:`DirectoryWatch` from a single inotify instance.

    A user may have only 128 instances.
    """

    def __init__(self) -> None:
        self._inotify: Inotify | None = None
        self._places: dict[int, set[DirectoryWatch]] = {}
        self._watches_max = 0
        self._overflowed = False
        self._turns: deque[DirectoryWatch] = deque()

    def look(self, places: Collection[DirectoryWatch], now: float) -> None:
        """Add the files that have appeared since the last call to each watch's ``candidates``."""
        if self._inotify is not None:
            self._inotify.read_all()
        for place in places:
            place.is_stale |= self._overflowed
            place.refresh(now)
        self._overflowed = False
        waiting = set(self._turns)
        self._turns += (place for place in places if place.walks and place not in waiting)
        budget = ENTRIES_PER_LOOK
        for place in self._in_turn():
            budget -= place.advance()
            if budget <= 0:
                return

    def _in_turn(self) -> Iterator[DirectoryWatch]:
        """Yield the watches with work, again and again; one with a backlog has to wait."""
        while self._turns:
            place = self._turns.popleft()
            if place.walks and len(place.candidates) < CANDIDATES_MAX:
                self._turns.append(place)
                yield place

    def watch(self, handle: int, directory: str, place: DirectoryWatch) -> bool:
        """Watch an open directory; return False if there is no room."""
        try:
            if self._inotify is None:
                self._watches_max = int(WATCHES_LIMIT.read_text("ascii")) // 2
                self._inotify = Inotify(None, self._take_event)
            watch = self._inotify.add(f"/proc/self/fd/{handle}", _EVENTS, follow=True)
        except OSError:
            return False
        is_new = watch not in place.directories
        place.directories[watch] = directory  # it may have been renamed
        self._places.setdefault(watch, set()).add(place)
        is_full = len(place.directories) > WATCHES_MAX or len(self._places) > self._watches_max
        if is_new and is_full and directory:
            self.unwatch(watch, place)
            return False
        return True

    def unwatch(self, watch: int, place: DirectoryWatch) -> None:
        del place.directories[watch]
        self._places[watch].remove(place)
        if not self._places[watch] and self._inotify is not None:
            del self._places[watch]
            self._inotify.remove(watch)

    def close(self) -> None:
        if self._inotify is not None:
            self._inotify.close()
            self._inotify = None

    def _take_event(self, event: InotifyEvent) -> None:
        self._overflowed |= bool(event.mask & inotify.OVERFLOW)
        for place in list(self._places.get(event.watch, ())):
            if event.mask & inotify.IGNORED:
                self.unwatch(event.watch, place)
            else:
                place.take_event(event)
