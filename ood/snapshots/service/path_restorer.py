"""Restores one file or directory of an app from a backup."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from shlex import quote

from ood import actions
from ood.common import userfiles
from ood.common.atomic import write_error_remedy
from ood.common.locks import check_locks_held
from ood.errors import ConflictError, NotFoundError, OodError, Remedy
from ood.model.data.app_files import HOME
from ood.model.data.env_references import is_within
from ood.model.data.persistent_files import ASIDE, STAGING
from ood.model.data.snapshots import DataGap, ReplacementResult
from ood.model.document import App
from ood.model.values import placeholders
from ood.persistent_files.release_tree import AppFiles, format_paths, path_below
from ood.snapshots.copying import sqlite
from ood.snapshots.copying.directory_entries import is_multifile_database
from ood.snapshots.copying.tree_copier import quote_path
from ood.snapshots.inventory import CWD, DATA, RELEASE, app_trees
from ood.snapshots.restoring.path_swap import PathSwap
from ood.snapshots.saved_app import OwnerMap, SavedAppDirectory
from ood.snapshots.service.backup_saver import BackupSaver
from ood.snapshots.service.base import shielded
from ood.system.accounts import find_account
from ood.system.mounts import mounts_below


@dataclass(frozen=True)
class _PathLocation:
    """The location of a path in a live app, and its possible locations in a backup.

    :ivar real: where a path leads now.
    :ivar trees: the real paths of the app's trees.
    :ivar saved: where a saved app may have it, the likeliest first. It may have been in a release
        before an update moved it to the data directory.
    """

    real: str
    trees: Mapping[str, str]
    saved: Sequence[str]


class PathRestorer(BackupSaver):
    """The layer of the snapshot service that restores one file or directory from a backup."""

    @shielded
    async def saved_paths(self, name: str, path: str) -> Sequence[str]:
        place = await self._place(name, path)
        return [saved + end for saved in place.saved for end in ("", *sqlite.SIDECAR_SUFFIXES)]

    @shielded
    async def saved_file(self, name: str, path: str, directory: Path) -> Path:
        place = await self._place(name, path)
        return directory / _find(name, path, SavedAppDirectory(directory), place)

    @contextmanager
    def opened_snapshot(self, name: str, snapshot: str) -> Iterator[Path]:
        directory = self._snapshots.find(name, snapshot)
        with self._snapshots.using(directory):
            yield directory

    async def _place(self, name: str, path: str) -> _PathLocation:
        app = self._store.document.app(name)
        place: _PathLocation = await self._in_thread(_locate, self._files, name, app, path)
        await self._in_thread(self._check_replaceable, name, place.real)
        return place

    def _check_replaceable(self, name: str, real: str) -> None:
        parent, entry = os.path.split(real)
        if entry.endswith(sqlite.SIDECAR_SUFFIXES) and userfiles.is_file(
            database := real.rpartition("-")[0]
        ):
            raise ConflictError(f"{real} is part of a database", f"restore {database} instead")
        with suppress(OSError):
            if not os.path.isdir(real) and is_multifile_database(userfiles.names_in(parent)):
                raise ConflictError(f"{real} is part of a database", f"restore {parent} instead")
        claims = self._deps.ownership
        others = (
            *mounts_below(parent),
            *claims.backup_location(),
            *claims.inner_app_directories(parent, self._store.document.apps.keys() - {name}),
            os.path.realpath(self._files),
        )
        for other in (other for other in others if is_within(other, real)):
            raise ConflictError(
                f"{other} is a mount point, or belongs to another app or to ood",
                "restore a path that doesn't contain it",
            )

    @shielded
    async def load_path(self, name: str, path: str, directory: Path) -> ReplacementResult:
        place, saved = await self._place(name, path), SavedAppDirectory(directory)
        source = _find(name, path, saved, place)
        swap = await self._in_thread(self._swap, name, place, saved, source)
        pause = await self._in_thread(_has_database, saved, source)
        gaps = await self._in_thread(_linked_data_gaps, name, path, saved, source, place)
        try:
            prepare = partial(self._prepare, swap)
            is_at_home = Path(swap.aside).parents[1].stat().st_dev == directory.stat().st_dev
            prepared = await (self._snapshots.with_room(prepare) if is_at_home else prepare())
            try:
                is_kept = await self._put(name, swap, pause=pause or os.path.lexists(place.real))
            finally:
                await self._in_thread(swap.discard, prepared)
        except OSError as error:
            hint = write_error_remedy(
                error, Remedy("to copy it yourself", f"ood restore {quote(name)} --files DIR")
            )
            raise ConflictError(
                f"{name} can't write {place.real}: {error.strerror}", hint
            ) from None
        if not is_kept:
            return ReplacementResult(gaps=gaps)
        note = f"The previous version is in {swap.aside}; remove it when you no longer need it."
        inner = path_below(swap.aside, place.trees[DATA])
        return ReplacementResult(
            notes=(note,), gaps=gaps, set_aside=f"{HOME}/{inner}" if inner else ""
        )

    def _swap(
        self, name: str, place: _PathLocation, saved: SavedAppDirectory, source: str
    ) -> PathSwap:
        app, (tree, _, inner) = self._store.document.app(name), source.partition("/")
        account = find_account(app.user, app.group)
        user = account.identity
        if user.uid == 0:  # as for static files in somebody's directory
            parent = next(filter(userfiles.is_directory, Path(place.real).parents))
            user = userfiles.identity_of(userfiles.owner_of(parent))
        excluded = saved.read_info().excluded.get(tree, ())
        acls = saved.acls(tree, OwnerMap(saved.read_info(), (account.uid, account.gid))) or {}
        return PathSwap(
            acls={str(saved.tree(tree) / path): found for path, found in acls.items()},
            source=str(saved.path / source),
            target=place.real,
            aside=f"{_keeper(place, user.uid)}/{ASIDE}/restore-{self._snapshots.next_name()}",
            user=user,
            spared=[path[len(inner) + 1 :] for path in excluded if path.startswith(f"{inner}/")],
        )

    async def _prepare(self, swap: PathSwap) -> int:
        try:
            return await self._in_child("writing files", swap.prepare)
        except (OodError, OSError):
            await self._in_thread(swap.discard)
            raise

    async def _put(self, name: str, swap: PathSwap, *, pause: bool) -> bool:
        """Swap the restored path in; return whether there was a previous version.

        :param pause: whether to stop the programs that could have the path open, or cached.
        """
        async with AsyncExitStack() as stack:
            for program in await self._programs(name) if pause else ():
                await self._pause(program)
                stack.push_async_callback(self._release, program)
            if not pause:
                await stack.enter_async_context(self._locked(name))
            check_locks_held()
            is_kept: bool = await self._in_thread(swap.swap)  # a child could be interrupted
        return is_kept

    async def _programs(self, name: str) -> list[str]:
        """Return an app, and the other programs that use its files."""
        apps = self._store.document.apps
        others = await self._sharing_files(name)
        return sorted(
            {name, *(other for other in apps if other in others and apps[other].is_program)}
        )

    async def _sharing_files(self, name: str) -> dict[str, str]:
        """Return the other apps that use an app's files, and what they use."""
        app, claims = self._store.document.app(name), self._deps.ownership
        directory = "" if app.release else app.own_directory
        neighbours = claims.neighbours(name, directory) if directory else ()
        shared = {**await self._in_thread(claims.users, name, directory)}
        return shared | dict.fromkeys((*neighbours, *claims.tenants(name)), "a directory")


def _locate(apps: Path, name: str, app: App, path: str) -> _PathLocation:
    """Find a path as the app sees it; blocks on the disk."""
    trees = {tree: os.path.realpath(top) for tree, top in app_trees(apps, name, app).items()}
    path, data = os.path.normpath(path), trees[DATA]
    if path.startswith((f"{placeholders.DATA}/", "~/")):
        path = f"{data}/{path.partition('/')[2]}"
    homes, shortcuts = [os.path.realpath(app.cwd) if CWD in trees else data], []
    if RELEASE in trees:
        with AppFiles.opened(apps / name, find_account(app.user, app.group)) as app_files:
            release = app_files.current(app)
            homes = [
                f"{trees[RELEASE]}/{top}" for top in (release.working_directory, release.directory)
            ]
            shortcuts = [
                f"{data}/{key}"
                for key, inner in release.handover.shortcuts.items()
                if release.resolve(inner)[0] is release.tree
            ]
    named = [os.path.join(home, path) for home in homes]
    # An app's manual may name a path below its home, which is the data directory.
    candidates = [*named, os.path.join(data, path)] if RELEASE in trees else named
    real = os.path.realpath(max(candidates, key=partial(_existing_parts, path)))
    if not _in_trees(real, trees) or STAGING in real.split("/") or real.endswith(f"/{ASIDE}"):
        raise NotFoundError(
            f"{path} isn't a file or directory inside the directories of {name}",
            "use a path relative to the app's directory, or one that begins with "
            f"{placeholders.DATA}/",
        )
    if any(shortcut.startswith(f"{real}/") for shortcut in shortcuts):
        raise ConflictError(
            f"{real} has symlinks in place of files that are in the release",
            f"use the path in the app's directory (--path): {quote(os.path.relpath(real, data))}",
        )
    named += (os.path.join(home, real.removeprefix(f"{data}/")) for home in homes)
    same = (os.path.normpath(other) for other in named if os.path.realpath(other) == real)
    saved = (_in_trees(other, trees) for other in (real, *same))
    return _PathLocation(real, trees, list(dict.fromkeys(filter(None, saved))))


def _existing_parts(relative: str, path: str) -> int:
    """Count the parts of ``relative``, with which ``path`` ends, that exist."""
    ends = (Path(path), *Path(path).parents)[: len(Path(relative).parts)]
    return sum(map(os.path.lexists, ends))


def _in_trees(path: str, trees: Mapping[str, str]) -> str:
    """Return the path in a saved app for a live one; empty if there is none."""
    found = (tree + path[len(top) :] for tree, top in trees.items() if path.startswith(f"{top}/"))
    return next(found, "")


def _find(name: str, path: str, saved: SavedAppDirectory, place: _PathLocation) -> str:
    """Return where a saved app has a path. Its links would lead to this machine's files."""
    top = os.path.realpath(saved.path)
    for source in place.saved:
        if os.path.realpath(found := f"{top}/{source}") == found and os.path.exists(found):
            return source
    excluded = (
        f"{tree}/{path}" for tree, paths in saved.read_info().excluded.items() for path in paths
    )
    is_excluded = any(is_within(source, left) for left in excluded for source in place.saved)
    raise NotFoundError(
        f"this backup of {name} has no {path}"
        + (", because of backupExclude" if is_excluded else ""),
        Remedy("choose an earlier backup (--at); to list them", actions.show_server("backups")),
    )


def _linked_data_gaps(
    name: str, path: str, saved: SavedAppDirectory, source: str, place: _PathLocation
) -> tuple[DataGap, ...]:
    """Name the symlinks between release and data directory in a saved directory."""
    tree, _, inner = source.partition("/")
    if RELEASE not in place.trees:
        return ()
    other = place.trees[DATA] if tree == RELEASE else os.path.dirname(place.trees[RELEASE])
    top, links = saved.path / source, []
    for parent, directories, files in os.walk(top):
        for link in filter(Path.is_symlink, map(Path(parent).joinpath, (*directories, *files))):
            below = link.relative_to(top)
            target = Path(place.trees[tree], inner, below.parent, link.readlink())
            if is_within(os.path.normpath(target), other):
                links.append(os.path.join(path, below))
    text = f"the data behind the symlinks {format_paths(links)}; restore each by itself (--path)"
    return (DataGap(app=name, text=text),) if links else ()


def _has_database(saved: SavedAppDirectory, source: str) -> bool:
    """Whether a path has an SQLite database, which an app can go on using after its deletion."""
    tree, _, inner = source.partition("/")
    copied = saved.tree_summary(tree)
    return any(is_within(key, quote_path(inner)) for key in (*copied.databases, *copied.digests))


def _keeper(place: _PathLocation, uid: int) -> str:
    """Return the data directory if a path can be moved there; otherwise the top of its mount."""
    points, data = ("/", *mounts_below("/")), place.trees[DATA]

    def innermost(tops: Sequence[str], path: str) -> str:
        return max((top for top in tops if Path(path).is_relative_to(top)), key=len)

    tree = innermost([*points, *place.trees.values()], place.real)
    with suppress(OSError):
        own = os.stat(data)
        is_near = innermost(points, data) == innermost(points, place.real)
        if is_near and (own.st_uid, own.st_dev) == (uid, os.stat(tree).st_dev):
            return data
    return tree
