"""Parks persistent paths in the data directory during a switch of releases.

Persistent files are real files in the current release, and the next one gets hard links to them.
That won't do for a directory that is large or in use. It is *parked*: moved to the only place that
the sandboxes of both releases reach, with a symlink from each. Otherwise the data directory has a
*shortcut* in its place, a symlink into the release, so both paths lead to the files at all times.
"""

from __future__ import annotations

import fcntl
import os
import posixpath
import re
import stat
from collections.abc import Collection, Container, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from pathlib import Path

from ood.common import userfiles
from ood.model.data.persistent_files import DATABASES, SQLITE_HEADER
from ood.model.values.placeholders import DATA
from ood.persistent_files.core.file_changes import SQLITE_SIDECARS, is_within, parents
from ood.persistent_files.release_tree import AppFiles, ReleaseTree, path_below
from ood.system.usertree import BLOCKED, UserTree

LINKED_ENTRIES_MAX = 2_000
"""Entries of a directory to hard-link one by one, which takes about half a second."""
LINKED_BYTES_MAX = 256 << 20
"""Likewise its size: a new link changes a file's ctime, so the next snapshot reads it again."""


# -- what is parked


def is_sqlite_database(tree: UserTree, path: str) -> bool:
    """Whether a file is an SQLite database, judging by name, header or sidecar files.

    Such a file must not be hard-linked: SQLite would keep a separate log for each link.
    """
    return not tree.is_directory(path) and (
        path.endswith(DATABASES)
        or tree.head(path, len(SQLITE_HEADER)) == SQLITE_HEADER
        or any(tree.is_real(path + end) for end in SQLITE_SIDECARS)
    )


def is_large_directory(tree: UserTree, directory: str) -> bool:
    """Whether a directory has too many entries to hard-link them one by one."""
    with suppress(OSError), UserTree(tree.path, tree.owner, directory) as inner:
        return any(islice(inner.scan(), LINKED_ENTRIES_MAX, None))
    return False


def large_directories(release: ReleaseTree) -> set[str]:
    """Return the persistent directories that a switch moves without listing, each with a slash."""
    places = release.handover.shortcuts.values()
    return {f"{place}/" for place in places if is_large_directory(release.tree, place)}


def can_hard_link(
    tree: UserTree, path: str, since_ns: float, held: Container[tuple[int, int]]
) -> bool:
    """Whether a persistent path can be passed to the next release as hard links.

    SQLite databases can't, nor can directories that are large, are in use, or contain one.

    :param since_ns: a directory that was modified since this time counts as in use.
    :param held: device and inode of the files that are open for writing.
    """
    if not tree.is_directory(path):
        return not is_sqlite_database(tree, path)
    if is_large_directory(tree, path):
        return False
    size = 0
    for inner, _, _, status in tree.entries(path):
        size += status.st_size
        if stat.S_ISDIR(status.st_mode):
            if status.st_mtime_ns >= since_ns:
                return False
        elif (status.st_dev, status.st_ino) in held or is_sqlite_database(tree, inner):
            return False
    return size <= LINKED_BYTES_MAX


def paths_named_in_settings(home: Path, own: str, others: str) -> frozenset[str]:
    """Return the relative paths in an app's data directory that any settings refer to.

    The directory itself is the empty string.

    :param home: the app's directory in the state directory, ``apps/APP``.
    :param own: the app's settings as JSON; ``others`` has those of all apps.
    """
    data = str(home / "data")
    paths = re.findall(rf"{re.escape(data)}\b([^\s\"'\\,;:?]*)", own.replace(DATA, data) + others)
    return frozenset(path.strip("/") for path in paths)


def stays_parked(app_files: AppFiles, key: str) -> bool:
    """Whether a persistent path must stay in the data directory, outside the release.

    It must if settings refer to it there, or if it is on a disk of its own.

    :param key: the path, relative to the app's data directory.
    """
    return (
        posixpath.dirname(key) in app_files.named
        or "" in app_files.mounted
        or any(
            is_within(key, [path]) or is_within(path, [key])
            for path in (*app_files.named, *app_files.mounted)
        )
    )


# -- moving


@contextmanager
def lock_parked_files(home: Path, mode: int = fcntl.LOCK_SH) -> Iterator[None]:
    """Hold the lock that keeps files from moving from the data directory to a release.

    A snapshot reads the release before the data directory, and would miss files that moved between.

    :param home: the app's directory in the state directory, ``apps/APP``.
    :param mode: for ``flock``: shared to read the files, exclusive to move them.
    """
    if not home.is_dir():
        yield
        return
    handle = os.open(home, userfiles.DIRECTORY_FLAGS)
    try:
        fcntl.flock(handle, mode)
        yield
    finally:
        fcntl.flock(handle, fcntl.LOCK_UN)  # a child process may have the descriptor too
        os.close(handle)


def park(release: ReleaseTree, place: str, key: str) -> None:
    """Move a path from a release to the app's data directory, and leave a symlink.

    An SQLite database takes its -wal, -shm and -journal files along.

    :param place: the path in the release.
    :param key: the destination in the data directory. It must be free, or a symlink into the
        release.
    """
    data = release.app_files.data
    sidecars = [end for end in SQLITE_SIDECARS if release.tree.is_real(place + end)]
    for end in sidecars:  # first, so that the database is never without them
        data.hard_link(release.tree, place + end, key + end)
    data.move_and_link(release.tree, place, key)
    for end in sidecars:
        release.tree.remove(place + end)
    release.handover.linked[place] = data.version(key)


def park_all(release: ReleaseTree, *, only_large: bool = False) -> None:
    """Move a release's persistent paths to the data directory, and leave symlinks.

    Call this before using ``release.files``, which is cached.

    :param only_large: whether to move only directories with too many entries to hard-link.
    """
    for key, place in release.handover.shortcuts.items():
        is_due = (
            is_large_directory(release.tree, place) if only_large else release.tree.is_real(place)
        )
        if is_due and shortcut_release(release.app_files, key) == release.name:
            park(release, place, key)
            release.save()


def unpark(release: ReleaseTree) -> None:
    """Move persistent files from the data directory into a release, replacing its symlinks.

    No other release may be using them. SQLite databases, mount points and paths that settings refer
    to stay in the data directory.
    """
    app_files, data, handover = release.app_files, release.app_files.data, release.handover
    places: dict[str, str] = {}
    for place in (*handover.linked, *handover.shortcuts.values()):
        key = release.linked_key(place)
        if (
            key
            and data.is_real(key)
            and not (is_sqlite_database(data, key) or stays_parked(app_files, key))
        ):
            places[key] = max(place, places.get(key, ""), key=len)  # the server's is the deepest
    handover.shortcuts |= places
    release.save()
    for key, place in places.items():
        if not data.is_real(key) or release.linked_key(place) != key:  # the app is running
            continue
        try:
            parked = data.status(key)
            release.tree.move_and_link(data, key, place)
            if not release.tree.swap_back(place, data, key, parked):
                handover.linked.pop(place, None)
        except FileExistsError:  # the app has just replaced its link
            continue
        except OSError as error:
            app_files.add_note(f"still symlinks to {data.path} ({error.strerror})", place)
    release.save()


# -- shortcuts


def shortcut_release(app_files: AppFiles, key: str) -> str | None:
    """Return the name of the release that holds a persistent path.

    While a release holds the files, the data directory has a symlink to them, called a shortcut.
    Return None if there is no such symlink.

    :param key: the path, relative to the app's data directory.
    """
    text = app_files.data.link_text(key)
    target = os.path.normpath(app_files.data.path / posixpath.dirname(key) / (text or "/"))
    inner = path_below(target, os.path.normpath(app_files.home / "releases"))
    return inner and inner.partition("/")[0]


def is_parked(app_files: AppFiles, key: str) -> bool:
    """Whether a persistent path is stored in the data directory, rather than in a release.

    :param key: the path, relative to the app's data directory.
    """
    return app_files.data.status(key) is not None and shortcut_release(app_files, key) is None


def update_shortcuts(release: ReleaseTree) -> None:
    """Point the data directory's symlinks at ``release``, and finish interrupted moves.

    For each persistent path that the release holds, the data directory gets a symlink (a shortcut),
    so that the files can be reached from both.
    """
    app_files, tree = release.app_files, release.tree
    for key, place in release.handover.shortcuts.items():
        try:
            tree.finish_move(place)
            app_files.data.finish_move(key)
            text = app_files.data.relative(key, tree.path / place)
            if not tree.is_real(place):
                remove_shortcuts(app_files, [key])
            elif not is_parked(app_files, key) and app_files.data.link_text(key) != text:
                app_files.data.replace_link(key, text)
        except OSError as error:
            if error.errno not in BLOCKED:
                raise
    for key, place in release.handover.shortcuts.items():
        tree.forget_move(place)
        app_files.data.forget_move(key)


def remove_shortcuts(app_files: AppFiles, keys: Collection[str]) -> None:
    """Remove symlinks that lead from the app's data directory into a release.

    Parent directories that become empty are removed, too.

    :param keys: paths in the data directory; any that isn't such a symlink is left alone.
    """
    for key in keys:
        if shortcut_release(app_files, key) is not None:
            app_files.data.remove(key)
            app_files.data.remove_empty(parents(key))
