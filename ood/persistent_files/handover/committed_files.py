"""Reports committed changes to files that the app has overwritten.

The app's version stays in use, since it may be data. The committed one waits in the data directory
until the administrator moves it into place or deletes it.
"""

from __future__ import annotations

from shlex import join

from ood.deploy.core.releases import build_start_ns
from ood.model.data.persistent_files import DATABASES
from ood.persistent_files.checkout import Checkout
from ood.persistent_files.core.file_changes import belongs_to_release, is_build_output, is_link
from ood.persistent_files.records import is_installed_file
from ood.persistent_files.release_tree import (
    COMPARED_BYTES_MAX,
    NAMED_MAX,
    ReleaseTree,
    format_paths,
)
from ood.system.filecopy import copy_content

COMMITTED = ".committed"
"""Directory in the data directory for the versions that wait."""
HIDDEN = "committed, but hidden by the app's own version"
KEPT = "a commit deleted these files, but they stay because the app changed them"
DIGESTS_MAX = 5_000
"""Files to remember for each release, the smallest first; others are compared by size."""


class CommittedFiles:
    """Saves and reports committed files of a new release that the app's own versions hide."""

    def __init__(self, new: ReleaseTree) -> None:
        self._new, self._data = new, new.app_files.data
        self._checkout = Checkout.of(new)
        self._waiting: list[str] = []

    def compare(self, old: ReleaseTree | None) -> None:
        """Record the digests of shipped files, and save changed ones that will be hidden."""
        new = self._new
        sizes = {
            path: version[1]
            for path, version in new.shipped.items()
            if not (is_link(version) or is_installed_file(path) or path.endswith(("/", *DATABASES)))
        }
        hidden = {path for path in sizes if old is not None and self._is_written(path, old)}
        others = (path for path in sizes if not belongs_to_release(path, new.shipped[path]))
        likeliest = sorted(others, key=lambda path: (is_build_output(path), sizes[path]))
        for path in {*hidden, *likeliest[:DIGESTS_MAX]}:
            key = new.key(path)
            if path != next((place for place in new.places(key) if place in sizes), path):
                continue  # a copy that the server doesn't use
            if sizes[path] <= COMPARED_BYTES_MAX:
                new.handover.committed[key] = new.digest(path)
            kept = f"{COMMITTED}/{key}"
            if old is None or path not in hidden or self._is_untracked(path):
                continue
            if new.has_newer(path, old) or self._data.is_real(kept):
                self._keep(path, kept)
        self._data.sync(f"{COMMITTED}/{new.key(path)}" for path in self._waiting)
        if old is not None:
            for path in (old.changes.data & old.shipped.keys()) - {*old.handover.created}:
                if not old.is_declared(path) and new.counterpart(path, old) not in new.shipped:
                    new.app_files.add_note(KEPT, path)

    def _keep(self, path: str, kept: str) -> None:
        try:
            self._data.remove(kept)
            with self._new.tree.opened(path) as source, self._data.created(kept) as copy:
                if source is not None:
                    copy_content(source, copy.fileno(), self._new.shipped[path][1])
        except OSError:
            self._new.app_files.add_note(HIDDEN, path)
        else:
            self._waiting.append(path)

    def _is_untracked(self, path: str) -> bool:
        """Whether a file is from neither a commit nor the build, like old data in a checkout."""
        if self._new.shipped[path][0] >= build_start_ns(self._new.name):
            return False
        return bool(self._checkout.tracked) and not self._checkout.is_tracked(path)

    def _is_written(self, path: str, old: ReleaseTree) -> bool:
        place = old.counterpart(path, self._new)
        tree, inner = old.resolve(place)
        return place in old.changes.data or (tree is self._data and tree.version(inner) is not None)

    def report(self) -> None:
        """Report committed files that differ from those in use, with commands to choose one."""
        app_files, notes = self._new.app_files, dict[str, str]()
        run = ("ood", "run", app_files.home.name, "--")
        for path in sorted(self._waiting):
            key, (tree, inner) = self._new.key(path), self._new.resolve(path)
            kept = f"{COMMITTED}/{key}"
            if tree.has_same_content(inner, self._data, kept):
                self._data.remove(kept)
                continue
            committed, own = str(self._data.path / kept), str(self._new.tree.path / path)
            replace = (
                (*run, "cp", "--backup=numbered", own, f"{committed}.replaced"),
                (*run, "mv", committed, own),
                ("ood", "restart", app_files.home.name),
            )
            notes[key] = (
                f"the committed {format_paths([key])} isn't in use, because the app has "
                "its own version. To use the committed version: "
                f"{' && '.join(map(join, replace))}. To "
                f"keep the app's version: {join((*run, 'rm', committed))}"
            )
        app_files.pending.notes += [*notes.values()][:NAMED_MAX]
        for key in [*notes][NAMED_MAX:]:
            app_files.add_note(
                f"more unused committed files are in {self._data.path / COMMITTED}", key
            )
        if notes:
            app_files.save()
