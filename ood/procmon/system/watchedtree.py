"""Watches directory trees, including directories that are created later."""

from __future__ import annotations

import errno
import os
import stat
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path

from twisted.internet.interfaces import IDelayedCall, IReactorFDSet, IReactorTime

from ood.common.userfiles import Identity, acting_as, user_of
from ood.procmon.core.watching import Ignored
from ood.procmon.system import inotify
from ood.procmon.system.inotify import Happening, Inotify

DIRECTORIES_MAX = 8192
"""Maximum number of directories for one app: usual projects have several hundred. Each takes a
kilobyte of the kernel's memory, and counts towards fs.inotify.max_user_watches.
"""
ENTRIES_PER_TURN = 256
"""Directory entries to process in one turn of the reactor, so that requests aren't delayed."""
LIMITS = Path("/proc/sys/fs/inotify")

_GONE = frozenset((errno.ENOENT, errno.ENOTDIR, errno.ELOOP))
_ADVICE = "add directories that don't need watching to ignoreWatch"


@dataclass
class _Place:
    """A watched directory.

    :ivar relative: its path relative to ``cwd``.
    :ivar root: the root above it.
    :ivar whole: whether all entries are watched, not only roots.
    :ivar names: roots in this directory by name; the value is the root's path in the settings.
    """

    path: str
    relative: str
    root: str
    whole: bool = False
    names: dict[str, str] = field(default_factory=dict)


def limit(name: str) -> str:
    """Return a kernel limit, or ``unknown``."""
    try:
        return (LIMITS / name).read_text("ascii").strip()
    except OSError:
        return "unknown"


class WatchedTree:
    """The watched files of one app.

    :param cwd: the app's directory.
    :param roots: paths to watch, relative to ``cwd``; the empty one is ``cwd`` itself.
    :param changed: called with the path, relative to ``cwd``, of a changed file.
    :param trouble: called with a path that can't be watched, and the reason.
    """

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        cwd: str,
        *,
        roots: Sequence[str],
        ignored: Ignored,
        changed: Callable[[str], None],
        trouble: Callable[[str], None],
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._cwd = cwd
        self._roots = roots
        self._ignored = ignored
        self._changed = changed
        self._trouble = trouble
        self._inotify: Inotify | None = None
        self._places: dict[int, _Place] = {}
        self._jobs: deque[Iterator[None]] = deque()
        self._turn: IDelayedCall | None = None
        self._full = False
        self._owner: Identity | None = None

    def __len__(self) -> int:
        return len(self._places)

    def start(self) -> None:
        """Start watching; existing directories are searched in several turns of the reactor."""
        try:
            self._inotify = Inotify(self._reactor, self._happened)
        except OSError as error:
            name = "max_user_instances"
            self._trouble(f"can't watch: {error.strerror}; fs.inotify.{name} is {limit(name)}")
            return
        for root in self._roots:
            self._anchor(root)
            self._look_through(root, tell=False)

    def stop(self) -> None:
        if self._turn is not None:
            self._turn.cancel()
            self._turn = None
        if self._inotify is not None:
            self._inotify.close()
            self._inotify = None
        self._places.clear()
        self._jobs.clear()

    # -- present state

    def _anchor(self, root: str) -> None:
        """Watch the entry ``root`` in its parent directory: a file, or a link or directory that may
        be replaced.
        """
        path = os.path.normpath(os.path.join(self._cwd, root))
        self._owner = _owner(self._cwd)
        with self._rights():
            exists, is_directory = os.path.lexists(path), os.path.isdir(path)
        if not exists:
            self._trouble(f"watch: {path} doesn't exist")
        above, name = os.path.split(path)
        # Other files that are written beside it may be many, and don't matter.
        events = inotify.APPEARED if is_directory else inotify.CHANGED
        place = self._add(_Place(above, os.path.dirname(root), root), events, follow=True)
        if place is not None and name:
            place.names[name] = root

    def _rights(self) -> AbstractContextManager[None]:
        """Use the rights of the directory's owner, who could have placed a link there."""
        return nullcontext() if self._owner is None else acting_as(self._owner)

    def _add(self, place: _Place, events: int, *, follow: bool) -> _Place | None:
        """Watch one directory; return None if that fails."""
        if self._inotify is None or self._full:
            return None
        if len(self._places) >= DIRECTORIES_MAX:
            self._stop_adding(f"there are more than {DIRECTORIES_MAX} directories")
            return None
        try:
            with self._rights():
                watch = self._inotify.add(place.path, events, follow=follow)
        except OSError as error:
            self._not_added(place.path, error)
            return None
        return self._places.setdefault(watch, place)

    def _not_added(self, path: str, error: OSError) -> None:
        if error.errno == errno.ENOSPC:
            name = "max_user_watches"
            why = f"the limit fs.inotify.{name} ({limit(name)}) is reached"
            self._stop_adding(f"{why}; raise it with sysctl, or")
        elif error.errno not in _GONE:
            self._trouble(f"watch: can't watch {path}: {error.strerror}")

    def _stop_adding(self, why: str) -> None:
        self._full = True
        count = len(self._places)
        joint = " " if why.endswith("or") else "; "
        self._trouble(f"watch: only {count} directories are watched: {why}{joint}{_ADVICE}")

    def _look_through(self, root: str, *, tell: bool) -> None:
        self._owner = _owner(self._cwd)
        with self._rights():
            path = os.path.realpath(os.path.join(self._cwd, root))
            is_directory = os.path.isdir(path)
        if is_directory:
            self._begin(_Place(path, root, root), tell=tell)

    def _begin(self, place: _Place, *, tell: bool) -> None:
        """Search a directory in several turns of the reactor.

        :param tell: whether to report files in it as changes.
        """
        self._jobs.append(self._walk(place, tell))
        if self._turn is None:
            self._turn = self._clock.callLater(0, self._take_turn)

    def _take_turn(self) -> None:
        self._turn = None
        for _ in range(ENTRIES_PER_TURN):
            if not self._jobs:
                return
            if next(self._jobs[0], self) is self:
                self._jobs.popleft()
        self._turn = self._clock.callLater(0, self._take_turn)

    def _walk(self, start: _Place, tell: bool) -> Iterator[None]:
        """Add ``start`` and all directories below it; each entry is one step."""
        waiting = deque([start])
        while waiting:
            here = waiting.popleft()
            place = self._add(here, inotify.CHANGED, follow=False)
            yield
            if place is None:
                continue
            place.whole = True
            try:
                with self._rights():
                    entries = os.scandir(here.path)
            except OSError:
                continue  # removed already
            with entries:
                for entry in entries:
                    yield
                    found = _Place(entry.path, _join(here.relative, entry.name), here.root)
                    if self._ignored.covers(found.relative, here.root):
                        continue
                    if entry.is_dir(follow_symlinks=False):
                        waiting.append(found)
                    elif tell:
                        self._changed(found.relative)

    # -- events

    def _happened(self, event: Happening) -> None:
        if event.mask & inotify.OVERFLOW:
            self._changed("(too many changes at once)")
            for root in self._roots:
                self._look_through(root, tell=False)
            return
        place = self._places.get(event.watch)
        if place is None:
            return
        if event.mask & inotify.IGNORED:
            del self._places[event.watch]
            self._full = False
        elif event.name in place.names:
            self._root_happened(place.names[event.name], event.mask)
        elif place.whole:
            self._inside(place, event)

    def _root_happened(self, root: str, mask: int) -> None:
        """Handle a root that was written or replaced."""
        if mask & (inotify.CREATE | inotify.MOVED_TO | inotify.CLOSE_WRITE):
            self._forget(lambda place: place.root == root)
            self._look_through(root, tell=True)
            if not mask & inotify.IS_DIRECTORY:
                self._changed(root or ".")

    def _inside(self, place: _Place, event: Happening) -> None:
        relative = _join(place.relative, event.name)
        if self._ignored.covers(relative, place.root):
            return
        path = os.path.join(place.path, event.name)
        if event.mask & inotify.IS_DIRECTORY:
            self._directory(_Place(path, relative, place.root), event.mask)
        elif not event.mask & inotify.CREATE or not _will_be_written(path):
            self._changed(relative)

    def _directory(self, found: _Place, mask: int) -> None:
        if mask & inotify.MOVED_FROM:
            below = found.path + os.sep
            self._forget(lambda one: one.path == found.path or one.path.startswith(below))
            self._changed(found.relative)
        elif mask & (inotify.CREATE | inotify.MOVED_TO):
            self._begin(found, tell=True)

    def _forget(self, meant: Callable[[_Place], bool]) -> None:
        """Stop watching the moved or replaced directories for which ``meant`` is true."""
        for watch, place in list(self._places.items()):
            if not meant(place) or self._inotify is None:
                continue
            place.whole = False
            if not place.names:
                self._inotify.remove(watch)
                del self._places[watch]
                self._full = False


def _owner(directory: str) -> Identity | None:
    try:
        return user_of(directory)
    except OSError:
        return None  # it doesn't exist yet


def _join(relative: str, name: str) -> str:
    return f"{relative}/{name}" if relative else name


def _will_be_written(path: str) -> bool:
    """Whether the writer of a new file will close it later, which causes another event."""
    try:
        status = os.lstat(path)
    except OSError:
        return True  # removed already, which causes another event
    return stat.S_ISREG(status.st_mode) and status.st_nlink == 1
