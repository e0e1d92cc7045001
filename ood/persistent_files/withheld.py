"""Finds what an app has written and its next release won't get, unless somebody decides so.

That is configuration or code that an intruder may have written, and data in the way of new code.
Whatever a tool or the next start generates again isn't worth a question.
"""

from __future__ import annotations

import posixpath
from collections.abc import Iterable, Iterator
from functools import cached_property
from pathlib import Path

from ood.detect.core.file_roles import may_be_data
from ood.model.data.persistent_files import ASIDE, DroppedFiles
from ood.model.document import App
from ood.persistent_files import edits, records
from ood.persistent_files.checkout import Checkout
from ood.persistent_files.core.file_changes import (
    UNFINISHED,
    database_of_sidecar,
    is_below,
    is_build_output,
    is_content,
    is_link,
    is_text,
    is_within,
    outermost_new,
)
from ood.persistent_files.core.generated_settings import loses_values
from ood.persistent_files.core.load_paths import ASSETS, is_script
from ood.persistent_files.late_files import LateFiles, late_keys
from ood.persistent_files.records import is_installed_file
from ood.persistent_files.release_tree import (
    COMPARED_BYTES_MAX,
    NAMED_MAX,
    AppFiles,
    ReleaseTree,
    format_paths,
)

ADDED = "the app has written this among its code, as an installer or an intruder would"
CHANGED = "the app or its user has changed this file of the release"
IN_THE_WAY = "the new version has its own files there"
TOO_MANY = "the app has written these among its code; paths in the setting shared are kept"
STYLE_SOURCES = (".scss", ".sass", ".less", ".styl")
"""Suffixes of the files from which a middleware compiles a style sheet on request."""


class WithheldFiles:
    """Compares what an app has written in the release ``old`` with its next one.

    :param shared: the setting for the next release.
    """

    def __init__(self, old: ReleaseTree, new: ReleaseTree, shared: Iterable[str]) -> None:
        self._old, self._new = old, new
        found = map(new.key, old.app_files.found_paths.with_new(()))
        self._declared = {path.rstrip("/") for path in shared}.difference(found)
        self._unasked = late_keys(old)

    def before_start(self, *, will_start: bool) -> list[DroppedFiles]:
        """Return the files that need a decision, and those that the next start may write again."""
        old, reasons = self._old, dict(self._undecided())
        regenerated = {path for path in reasons if self._is_written_at_start(path)}
        if will_start:
            certain = {path: reasons[path] for path in reasons.keys() - regenerated}
            doubtful = {path: reasons[path] for path in regenerated}
            return [*self._dropped(certain), *self._dropped(doubtful, is_certain=False)]
        harmless = {path for path in regenerated if not edits.is_local_settings(old.key(path))}
        return [*self._dropped({path: reasons[path] for path in reasons.keys() - harmless})]

    def after_start(self) -> list[DroppedFiles]:
        """Return the files that need a decision, now that a worker of the next release is up."""
        reasons = {path: why for path, why in self._undecided() if not self._is_regenerated(path)}
        return [*self._dropped(reasons)]

    def is_missed(self, path: str) -> bool:
        """Whether the app would need a file that is set aside, and nobody was asked about it."""
        is_asked = self._is_decided(path) or self._is_written_at_start(path)
        return not is_asked and self._reason(path) is not None

    def _dropped(
        self, reasons: dict[str, str], *, is_certain: bool = True
    ) -> Iterator[DroppedFiles]:
        """Yield a few files singly, the likeliest settings first, and all others together."""
        where = str(self._old.tree.path)
        by_key = {self._key(path, why): (path, why) for path, why in reasons.items()}
        keys = sorted(by_key, key=lambda key: (not edits.is_local_settings(key), key))
        for key in keys[:NAMED_MAX]:
            path, why = by_key[key]
            can_keep = is_text(key) and not self._would_hide_code(path)
            can_carry = can_keep and why == ADDED and self._is_added_only_in_old(path)
            names = format_paths([key])
            yield DroppedFiles(names, why, where, (key,), can_keep, is_certain, can_carry)
        if rest := tuple(keys[NAMED_MAX:]):
            yield DroppedFiles(format_paths(rest), TOO_MANY, where, rest, False, is_certain)

    def _is_added_only_in_old(self, path: str) -> bool:
        old, new = self._old, self._new
        return path in old.changes.planted and new.counterpart(path, old) not in new.shipped

    def _key(self, path: str, why: str) -> str:
        """Return the entry for ``shared`` that keeps a file."""
        old = self._old
        if why == ADDED:
            held = old.shipped_directories | self._new.shipped_directories
            path = outermost_new(path, held)
        return old.key(path)

    def _undecided(self) -> Iterator[tuple[str, str]]:
        old, late = self._old, LateFiles(self._old, self._new)
        for path in sorted({*old.changes.aside, *old.changes.data, *self._parked}):
            why = self._reason(path)
            if why is not None and not (self._is_decided(path) or late.has_arrived(path)):
                yield path, why

    def _is_decided(self, path: str) -> bool:
        key = self._old.key(path)
        return is_within(key, self._declared) or is_within(key, self._old.handover.unwanted)

    def _reason(self, path: str) -> str | None:
        """Return why a written file doesn't reach the next release; None if that is no loss."""
        old, new = self._old, self._new
        is_aside, place = path in old.changes.aside, new.counterpart(path, old)
        if is_aside and path in old.shipped:
            why = CHANGED if self._is_changed_by_hand(path) else None
        elif is_aside:
            why = ADDED if path in old.changes.planted else None
        elif new.has_code_at(place) or is_below(place, new.shipped):
            why = None if old.is_declared(path) and place in new.shipped else IN_THE_WAY
        else:
            why = ADDED if place in new.code_paths else None
        if why is None or self._is_made_by_tool(path) or (is_aside and old.is_admins_edit(path)):
            return None
        # A rollback would also take an added file out of the earlier release.
        is_there = (place in new.shipped or why != ADDED) and self._has_same_content(path)
        return None if is_there else why

    @cached_property
    def _parked(self) -> list[str]:
        """The app's files in the data directory, as far as the next release has any beside them."""
        old, new, data = self._old, self._new, self._old.app_files.data
        waiting, paths = [*old.links.items()], []
        while waiting:
            path, key = waiting.pop()
            if not data.is_directory(key):
                paths += [path] if data.is_real(key) else []
            elif new.counterpart(path, old) in new.shipped_directories:
                waiting += [(f"{path}/{name}", f"{key}/{name}") for name in data.names(key)]
            elif new.counterpart(path, old) in new.shipped and new.has_code_at(path):
                paths.append(path)
        return paths

    def _is_made_by_tool(self, path: str) -> bool:
        old = self._old
        if is_build_output(path):
            return is_below(path, old.changes.rebuilt) or not edits.is_local_settings(path)
        return (
            path.endswith(("/", *UNFINISHED))
            or is_installed_file(path)
            or posixpath.basename(path) in edits.LOCK_FILES
            or database_of_sidecar(path, old.files) is not None
            or not may_be_data(path)
        )

    def _is_changed_by_hand(self, path: str) -> bool:
        """Whether a change of a shipped file looks like a person's, rather than a generator's."""
        old = self._old
        if is_link(old.files[path]):
            return True
        stem, suffix = posixpath.splitext(path)
        is_style = suffix == ".css" and not any(stem + end in old.shipped for end in STYLE_SOURCES)
        is_server_code = is_script(path) and ASSETS.isdisjoint(path.split("/"))
        if not (is_style or is_server_code or is_content(path) or edits.is_local_settings(path)):
            return False
        original = edits.original_digest(old, self._source, path, self._new)
        if original is None:  # a copy by tar has lost the fractions of seconds
            time_ns, size = old.shipped[path]
            return old.files[path] != (time_ns - time_ns % 10**9, size)
        return self._source.digest(path) != original

    @cached_property
    def _source(self) -> Checkout:
        return Checkout.of(self._old)

    def _would_hide_code(self, path: str) -> bool:
        new, place = self._new, self._new.counterpart(path, self._old)
        return place in new.shipped_directories or is_below(place, new.shipped)

    def _has_same_content(self, path: str) -> bool:
        tree, inner = self._old.resolve(path)
        return tree.has_same_content(inner, self._new.tree, self._new.counterpart(path, self._old))

    def _is_written_at_start(self, path: str) -> bool:
        old = self._old
        if is_within(old.key(path), self._unasked):  # a start has already failed to reproduce it
            return False
        return path in old.changes.aside and old.is_written_at_start(path)

    def _is_regenerated(self, path: str) -> bool:
        old, new, place = self._old, self._new, self._new.counterpart(path, self._old)
        if not self._is_written_at_start(path) or new.tree.status(place) is None:
            return False
        return not loses_values(
            path,
            old.tree.head(path, COMPARED_BYTES_MAX),
            new.tree.head(place, COMPARED_BYTES_MAX),
            is_settings=edits.is_local_settings(path),
        )


def note_unasked_files(app_files: AppFiles, app: App) -> None:
    """Raise a problem for configuration that ood 1.1 has set aside without asking."""
    current, recorded = app_files.current(app), records.read_set_aside(app_files.home)
    for directory in filter(Path.is_dir, sorted((app_files.home / "releases").iterdir())):
        old = app_files.release(directory.name, current.directory)
        if old.name == current.name or old.handover.restored_ns:
            continue
        kept = {path: f"{ASIDE}/{old.name}/{path}" for path in old.handover.aside}
        paths = [
            path
            for path in kept
            if kept[path] not in recorded and not current.tree.status(path)
            if app_files.data.is_real(kept[path])
        ]
        old.limit_to(paths)
        withheld = WithheldFiles(old, current, ())
        for path in paths:
            if path in old.changes.planted and withheld.is_missed(path):
                app_files.note_missed(kept[path], old.key(path))
