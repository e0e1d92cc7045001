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

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.common.userfiles import UserIdentity, acting_as, user_of
from ood.system import inotify
from ood.system.inotify import Inotify, InotifyEvent, Subscription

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
class _Directory:
    """A watched directory.

    :ivar relative: its path relative to ``cwd``.
    :ivar root: the root above it.
    :ivar all_entries: whether all entries are watched, not only roots.
    :ivar names: roots in this directory by name; the value is the root's path in the settings.
    """

    path: str
    relative: str
    root: str
    all_entries: bool = False
    names: dict[str, str] = field(default_factory=dict)


def inotify_limit(name: str) -> str:
    """Return the value of the sysctl ``fs.inotify.NAME``, or ``unknown``."""
    try:
        return (LIMITS / name).read_text("ascii").strip()
    except OSError:
        return "unknown"


class WatchedTree:
    """Watches an app's directories recursively with inotify, and reports changed files.

    :param open_inotify: returns an inotify instance that calls its argument with each event.
    :param cwd: the app's directory.
    :param roots: paths to watch, relative to ``cwd``; the empty one is ``cwd`` itself.
    :param is_ignored: called with a path and the root above it, both relative to ``cwd``.
    :param changed: called with the path, relative to ``cwd``, of a changed file.
    :param on_problem: called with a path that can't be watched, and the reason.
    """

    def __init__(
        self,
        open_inotify: Callable[[Callable[[InotifyEvent], None]], Inotify | Subscription],
        clock: IReactorTime,
        cwd: str,
        *,
        roots: Sequence[str],
        is_ignored: Callable[[str, str], bool],
        changed: Callable[[str], None],
        on_problem: Callable[[str], None],
    ) -> None:
        self._open_inotify = open_inotify
        self._clock = clock
        self._cwd = cwd
        self._roots = roots
        self._is_ignored = is_ignored
        self._changed = changed
        self._on_problem = on_problem
        self._inotify: Inotify | Subscription | None = None
        self._directories: dict[int, _Directory] = {}
        self._scans: deque[Iterator[None]] = deque()
        self._timer: IDelayedCall | None = None
        self._full = False
        self._owner: UserIdentity | None = None

    def __len__(self) -> int:
        return len(self._directories)

    def start(self) -> None:
        """Start watching; existing directories are searched in several turns of the reactor."""
        try:
            self._inotify = self._open_inotify(self._on_event)
        except OSError as error:
            name = "max_user_instances"
            self._on_problem(
                f"can't watch: {error.strerror}; fs.inotify.{name} is {inotify_limit(name)}"
            )
            return
        for root in self._roots:
            self._anchor(root)
            self._scan_root(root, report_files=False)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        if self._inotify is not None:
            self._inotify.close()
            self._inotify = None
        self._directories.clear()
        self._scans.clear()

    # -- present state

    def _anchor(self, root: str) -> None:
        """Watch the entry ``root`` in its parent directory: a file, or a link or directory that may
        be replaced.
        """
        path = os.path.normpath(os.path.join(self._cwd, root))
        self._owner = _owner(self._cwd)
        with self._as_owner():
            exists, is_directory = os.path.lexists(path), os.path.isdir(path)
        if not exists:
            self._on_problem(f"watch: {path} doesn't exist")
        parent, name = os.path.split(path)
        # Other files that are written beside it may be many, and don't matter.
        events = inotify.APPEARED if is_directory else inotify.CHANGED
        directory = self._add(_Directory(parent, os.path.dirname(root), root), events, follow=True)
        if directory is not None and name:
            directory.names[name] = root

    def _as_owner(self) -> AbstractContextManager[None]:
        """Use the permissions of the directory's owner, who could have placed a link there."""
        return nullcontext() if self._owner is None else acting_as(self._owner)

    def _add(self, directory: _Directory, events: int, *, follow: bool) -> _Directory | None:
        """Watch one directory; return None if that fails."""
        if self._inotify is None or self._full:
            return None
        if len(self._directories) >= DIRECTORIES_MAX:
            self._stop_adding(f"there are more than {DIRECTORIES_MAX} directories")
            return None
        try:
            with self._as_owner():
                watch = self._inotify.add(directory.path, events, follow=follow)
        except OSError as error:
            self._not_added(directory.path, error)
            return None
        return self._directories.setdefault(watch, directory)

    def _not_added(self, path: str, error: OSError) -> None:
        if error.errno == errno.ENOSPC:
            name = "max_user_watches"
            why = f"the limit fs.inotify.{name} ({inotify_limit(name)}) is reached"
            self._stop_adding(f"{why}; raise it with sysctl, or")
        elif error.errno not in _GONE:
            self._on_problem(f"watch: can't watch {path}: {error.strerror}")

    def _stop_adding(self, why: str) -> None:
        self._full = True
        count = len(self._directories)
        separator = " " if why.endswith("or") else "; "
        self._on_problem(f"watch: only {count} directories are watched: {why}{separator}{_ADVICE}")

    def _scan_root(self, root: str, *, report_files: bool) -> None:
        self._owner = _owner(self._cwd)
        with self._as_owner():
            path = os.path.realpath(os.path.join(self._cwd, root))
            is_directory = os.path.isdir(path)
        if is_directory:
            self._schedule_scan(_Directory(path, root, root), report_files=report_files)

    def _schedule_scan(self, directory: _Directory, *, report_files: bool) -> None:
        """Search a directory in several turns of the reactor.

        :param report_files: whether to report files in it as changes.
        """
        self._scans.append(self._walk(directory, report_files))
        if self._timer is None:
            self._timer = self._clock.callLater(0, self._scan_batch)

    def _scan_batch(self) -> None:
        self._timer = None
        for _ in range(ENTRIES_PER_TURN):
            if not self._scans:
                return
            if next(self._scans[0], self) is self:
                self._scans.popleft()
        self._timer = self._clock.callLater(0, self._scan_batch)

    def _walk(self, start: _Directory, report_files: bool) -> Iterator[None]:
        """Add ``start`` and all directories below it; each entry is one step."""
        queue = deque([start])
        while queue:
            current = queue.popleft()
            directory = self._add(current, inotify.CHANGED, follow=False)
            yield
            if directory is None:
                continue
            directory.all_entries = True
            try:
                with self._as_owner():
                    entries = os.scandir(current.path)
            except OSError:
                continue  # removed already
            with entries:
                for entry in entries:
                    yield
                    found = _Directory(
                        entry.path, _join(current.relative, entry.name), current.root
                    )
                    if self._is_ignored(found.relative, current.root):
                        continue
                    if entry.is_dir(follow_symlinks=False):
                        queue.append(found)
                    elif report_files:
                        self._changed(found.relative)

    # -- events

    def _on_event(self, event: InotifyEvent) -> None:
        if event.mask & inotify.OVERFLOW:
            self._changed("(too many changes at once)")
            for root in self._roots:
                self._scan_root(root, report_files=False)
            return
        directory = self._directories.get(event.watch)
        if directory is None:
            return
        if event.mask & inotify.IGNORED:
            del self._directories[event.watch]
            self._full = False
        elif event.name in directory.names:
            self._on_root_event(directory.names[event.name], event.mask)
        elif directory.all_entries:
            self._on_entry_event(directory, event)

    def _on_root_event(self, root: str, mask: int) -> None:
        """Handle a root that was written or replaced."""
        if mask & (inotify.CREATE | inotify.MOVED_TO | inotify.CLOSE_WRITE):
            self._forget(lambda directory: directory.root == root)
            self._scan_root(root, report_files=True)
            if not mask & inotify.IS_DIRECTORY:
                self._changed(root or ".")

    def _on_entry_event(self, directory: _Directory, event: InotifyEvent) -> None:
        relative = _join(directory.relative, event.name)
        if self._is_ignored(relative, directory.root):
            return
        path = os.path.join(directory.path, event.name)
        if event.mask & inotify.IS_DIRECTORY:
            self._on_directory_event(_Directory(path, relative, directory.root), event.mask)
        elif not event.mask & inotify.CREATE or not _will_be_written(path):
            self._changed(relative)

    def _on_directory_event(self, found: _Directory, mask: int) -> None:
        if mask & inotify.MOVED_FROM:
            below = found.path + os.sep
            self._forget(lambda other: other.path == found.path or other.path.startswith(below))
            self._changed(found.relative)
        elif mask & (inotify.CREATE | inotify.MOVED_TO):
            self._schedule_scan(found, report_files=True)

    def _forget(self, predicate: Callable[[_Directory], bool]) -> None:
        """Stop watching the moved or replaced directories for which ``predicate`` is true."""
        for watch, directory in list(self._directories.items()):
            if not predicate(directory) or self._inotify is None:
                continue
            directory.all_entries = False
            if not directory.names:
                self._inotify.remove(watch)
                del self._directories[watch]
                self._full = False


def _owner(directory: str) -> UserIdentity | None:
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
