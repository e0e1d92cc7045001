"""Finds out from the disk and the kernel where an app keeps its data. All of this blocks.

If an app has no database, its files are its database.
"""

from __future__ import annotations

import os
from collections.abc import Collection, Iterable, Iterator
from contextlib import suppress
from itertools import islice
from pathlib import Path

from ood.common.userfiles import acting_as
from ood.detect.core.file_roles import is_cache, is_log, may_be_data
from ood.model.data.engines import PORTS
from ood.model.data.persistent_files import (
    DATABASES,
    SQLITE_HEADER,
    UNWATCHED,
    Storage,
    WorkerFiles,
)
from ood.model.deployment.release import temporary_directory
from ood.model.document import App
from ood.persistent_files import parking
from ood.persistent_files.core.file_changes import (
    PLACEHOLDERS,
    SQLITE_SIDECARS,
    is_below,
    parents,
)
from ood.persistent_files.release_tree import CACHE_SIGNATURE, CACHE_TAG, AppFiles, path_below
from ood.system.accounts import find_account
from ood.system.open_files import is_connected_to, writable_files
from ood.system.redaction import is_env_file
from ood.system.usertree import UserTree

ENTRIES_MAX = 20_000
"""Entries of a release, and of the data directory, to look at: about half a second each."""
HEADERS_MAX = 200
"""Files to open in search of an SQLite database, the likeliest first."""
UNLISTED = frozenset({*UNWATCHED, "cache", ".cache", ".npm"})
"""Directories whose many entries would crowd out the data."""
TEMPORARY = ("/tmp", "/var/tmp", "/run", "/dev", "/proc", "/sys")  # noqa: S108


def find_storage(home: Path, app: App, workers: WorkerFiles, *, has_server: bool) -> Storage:
    """Find a file that two workers of an app must not use at once.

    :param home: the directory ``apps/APP``.
    :param has_server: whether the app is known to have a database server.
    """
    identity, held = find_account(app.user, app.group).identity, writable_files(workers.pids)
    with acting_as(identity):
        places = _Places(home, app, workers.records)
        held = {path: flags for path, flags in held.items() if places.lasting_name(path)}
        databases = set(filter(_is_sqlite, held))
        for path in sorted(held.keys() - databases):
            name, flags = places.lasting_name(path), held[path]
            is_output = flags & os.O_APPEND or is_log(name) or path not in workers.held_at_start
            if flags & os.O_RDWR or not is_output:
                return Storage(held=name)
    if has_server or databases:
        return Storage(has_database=True)
    paths = [*{*_persistent_files(home, app, workers), *places.records}]
    with acting_as(identity):
        paths.sort(key=lambda path: (not path.endswith(DATABASES), path.count("/"), path))
        data = [*islice(filter(places.is_data, paths), HEADERS_MAX)]
        # SQLite itself doesn't write through Node.js, but sql.js does, and locks nothing.
        reported = {os.path.join(places.root, path) for path in workers.written}
        has_sqlite = any(_is_sqlite(path) for path in data if path not in reported)
        name = places.lasting_name(data[0]) if data else ""
    if has_sqlite or (name and is_connected_to(workers.pids, PORTS.values())):
        return Storage(has_database=True)
    return Storage(file=name)


def find_data_file(home: Path, app: App) -> str:
    """Name a file that an app has in its release or data directory, and that is no log or cache."""
    paths = sorted(_persistent_files(home, app, WorkerFiles()))
    with acting_as(find_account(app.user, app.group).identity):
        places = _Places(home, app, ())
        return next(map(places.lasting_name, filter(places.is_data, paths)), "")


def _persistent_files(home: Path, app: App, workers: WorkerFiles) -> Iterator[str]:
    """Yield absolute paths. Outside a release and the data directory, only workers know them."""
    relative = {path for path in workers.written if not os.path.isabs(path)}
    yield from workers.written - relative
    with AppFiles.of(home, app) as app_files:
        linked: set[str] = set()
        if app.release is None:
            yield from (os.path.join(app.cwd, path) for path in relative)
        elif app_files.has_release(app.release):
            release = app_files.current(app)
            large = parking.large_directories(release)
            for directory in large:  # all in it is data, so names are enough
                if UNLISTED.isdisjoint(directory.split("/")):
                    yield from _files_below(release.tree, directory, UNLISTED)
            listed = (path for path, _ in islice(release.tree.scan(UNLISTED | large), ENTRIES_MAX))
            release.limit_to({*listed, *(path for path in relative if ".." not in path.split("/"))})
            linked = {key.partition("/")[0] for key in release.links.values()}
            yield from (f"{release.tree.path}/{path}" for path in release.changes.data)
        if (home / "data").is_dir():
            # It is the app's home, where tools and ood itself have hidden files.
            hidden = {name for name in app_files.data.names(".") if name.startswith(".")} - linked
            own = {f"{app_files.data.path}/{name}" for name in hidden}
            yield from {*_files_below(app_files.data, "", UNLISTED | hidden)} - own


def _files_below(tree: UserTree, directory: str, unlisted: Collection[str]) -> Iterator[str]:
    with (
        suppress(FileNotFoundError, NotADirectoryError),
        UserTree(tree.path, tree.owner, directory) as inner,
    ):
        top = str(inner.path)
        for path, entry in islice(inner.scan(unlisted), ENTRIES_MAX):
            if entry.is_file(follow_symlinks=False):
                yield f"{top}/{path}"


class _Places:
    """Judges absolute paths by where they are. Use it with the permissions of the app's user."""

    def __init__(self, home: Path, app: App, records: Iterable[str]) -> None:
        self.root = app.cwd if app.release is None else str(home / "releases" / app.release)
        self.records = {os.path.join(self.root, path) for path in records}
        own = (self.root, str(home / "data"))
        self._own = (*own, *map(os.path.realpath, own))
        self._allowed = app.allow_write
        self._temporary = (*TEMPORARY, temporary_directory(str(home.parent), home.name))

    def lasting_name(self, path: str) -> str:
        """Return a file's name for the administrator; empty if it is temporary or in a cache."""
        name = next(filter(None, (path_below(path, top) for top in self._own)), path)
        is_temporary = is_below(name, self._temporary) and not is_below(name, self._allowed)
        inner = islice(parents(path), name.count("/"))
        tags = (_head(f"{directory}/{CACHE_TAG}", len(CACHE_SIGNATURE)) for directory in inner)
        if is_temporary or (is_cache(name) and path not in self.records) or CACHE_SIGNATURE in tags:
            return ""
        return name if name.isprintable() else ascii(name)

    def is_data(self, path: str) -> bool:
        is_passive = os.path.basename(path) in PLACEHOLDERS or is_env_file(path)
        name = "" if is_passive else self.lasting_name(path)
        return bool(name) and (may_be_data(name) or path in self.records) and os.path.isfile(path)


def _is_sqlite(path: str) -> bool:
    """Whether a file is an SQLite database, or one's auxiliary file."""
    database = path.rpartition("-")[0] if path.endswith(SQLITE_SIDECARS) else path
    head = _head(database, len(SQLITE_HEADER))
    return head == SQLITE_HEADER or (not head and ".sqlite" in os.path.basename(database))


def _head(path: str, size: int) -> bytes:
    with suppress(OSError):
        file = os.open(path, os.O_RDONLY | os.O_NONBLOCK | os.O_NOCTTY)
        try:
            return os.pread(file, size, 0)
        finally:
            os.close(file)
    return b""
