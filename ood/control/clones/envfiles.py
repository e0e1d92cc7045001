"""Leaves a clone its own env files when it is refreshed. All of this blocks."""

from __future__ import annotations

from functools import partial
from pathlib import Path

from msgspec.structs import replace

from ood.data.appdata import offloading
from ood.data.appdata.release import SiteFiles
from ood.data.contents.excluded import Layout
from ood.data.contents.saved import SavedDirectory
from ood.data.inventory import DATA, RELEASE
from ood.model.data.persistent_files import UNWATCHED
from ood.model.document import App
from ood.system.accounts import find
from ood.system.redaction import TEXT_BYTES_MAX, entries, is_env_file
from ood.text.dotenv import parse_dotenv


def keep_env_files(saved: SavedDirectory, home: Path, clone: App) -> set[str]:
    """Exclude env files from a saved original; return the names of the variables in them.

    Only those remain that are in its release, and that nobody has changed in the clone.

    :param home: the directory with the clone's files.
    """
    return offloading.run(partial(_exclude, saved, home, clone), [saved.path, home])


def _exclude(saved: SavedDirectory, home: Path, clone: App) -> set[str]:
    site, kept = saved.site(), _own_files(saved, home, clone)
    excluded, variables = dict(site.excluded), set[str]()
    for tree, paths in kept.items():
        for path in entries(saved.tree(tree)):
            inner = str(path.relative_to(saved.tree(tree)))
            if (inner in paths or (tree == DATA and is_env_file(inner))) and not path.is_dir():
                variables.update(_variables(path))
                path.unlink()
                paths.add(inner)
        excluded[tree] = tuple(sorted({*excluded.get(tree, ()), *paths}))
    saved.write(replace(site, excluded=excluded), saved.app(site.name))
    return variables


def _own_files(saved: SavedDirectory, home: Path, clone: App) -> dict[str, set[str]]:
    """Return the clone's shared and edited env files by tree, where the saved release has them."""
    with SiteFiles.opened(home, find(clone.user, clone.group)) as files:
        shared = {path for path, _ in files.data.scan(UNWATCHED) if is_env_file(path)}
        own = {DATA: shared, RELEASE: set[str]()}
        if not files.has(clone.release):
            return own
        release = files.current(clone)
        linked = (place for key in shared for place in release.places(key))
        used = [place for place in linked if release.resolve(place)[0] is files.data]
        trees = {RELEASE: str(release.tree.path), DATA: str(files.data.path)}
        for place in (*used, *filter(is_env_file, release.changes.files)):
            top, path = Layout(trees, clone.directory).resolve(place, str(saved.tree(RELEASE)))
            own[DATA if top == trees[DATA] else RELEASE].add(path)
        return own


def _variables(path: Path) -> dict[str, str]:
    if path.is_symlink() or not path.is_file():
        return {}
    with path.open(encoding="utf-8", errors="replace") as file:
        return parse_dotenv(file.read(TEXT_BYTES_MAX))
