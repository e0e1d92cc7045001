"""Tells data from the project's files in a directory that mixes both, given the next release.

In a git checkout, data is what git doesn't have. Elsewhere, it is what the next release lacks.
"""

from __future__ import annotations

import posixpath
from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass
from functools import cached_property

from ood.detect.core.file_roles import may_be_data
from ood.model.data.persistent_files import DATABASES
from ood.persistent_files.core.file_changes import (
    PLACEHOLDERS,
    SQLITE_SIDECARS,
    Files,
    database_of_sidecar,
    directories_with_files,
    is_build_output,
    is_code,
    is_lock,
    outermost_new,
    parents,
)
from ood.persistent_files.core.load_paths import is_configuration, is_script

UPLOADS = frozenset({"media", "upload", "uploads"})
"""Usual directories in which even scripts are data."""
FILES_PER_SCRIPT_MAX = 4
"""A directory with more files than this for each script holds data rather than code."""
COPY_NS = 10**9
"""How much newer than the code a file can be that was copied along with it."""


@dataclass(frozen=True, kw_only=True)
class MixedDirectory:
    """An app's own directory, or a release that was copied from a directory or archive.

    :ivar files: its entries, without packages and caches.
    :ivar tracked: the ``files`` that git knows; empty unless it is a checkout.
    :ivar following: the files of the next release, by their paths here.
    :ivar is_edited: whether a tracked file differs from git's version.
    :ivar differs: whether a file differs from the next release's.
    :ivar is_built: whether the next release's build has created a file.
    """

    files: Files
    tracked: Collection[str]
    following: Collection[str]
    is_edited: Callable[[str], bool]
    differs: Callable[[str], bool]
    is_built: Callable[[str], bool]

    @cached_property
    def missing(self) -> set[str]:
        """The data that the next release lacks."""
        lacking = (path for path in self._candidates if path not in self.following)
        return {path for path in lacking if self._is_data(path)}

    @cached_property
    def replaced(self) -> set[str]:
        """The data of which the next release has another version, such as an empty one."""
        return {path for path in self._differing if self._is_own_version(path)}

    @property
    def unclear(self) -> set[str]:
        """The other files that differ: they may be data, or the project's older versions."""
        others = filter(may_be_data, self._differing - self.replaced)
        return {path for path in others if not is_build_output(path)}

    def is_database(self, path: str) -> bool:
        return path.endswith(DATABASES) or any(path + end in self.files for end in SQLITE_SIDECARS)

    def is_newer_than_code(self, path: str) -> bool:
        return self.files[path][0] > self._code_ns + COPY_NS

    @cached_property
    def _candidates(self) -> list[str]:
        return [
            path
            for path in self.files
            if not (
                is_lock(path)
                or path.endswith(".tsbuildinfo")
                or database_of_sidecar(path, self.files)
            )
            if path not in self.tracked or (not _is_project_file(path) and self.is_edited(path))
        ]

    @cached_property
    def _differing(self) -> set[str]:
        both = (path for path in self._candidates if path in self.following)
        files = (path for path in both if not (_is_project_file(path) or path.endswith("/")))
        return {path for path in files if not self._is_rebuilt(path) and self.differs(path)}

    def _is_own_version(self, path: str) -> bool:
        if self.is_database(path):
            return True
        if self.is_built(path) or is_build_output(path):
            return False
        return bool(self.tracked) or self.is_newer_than_code(path)

    def _is_rebuilt(self, path: str) -> bool:
        """Whether a file is among scripts that the next release's build has created again."""
        return not self.is_database(path) and posixpath.dirname(path) in self._rebuilt

    @cached_property
    def _rebuilt(self) -> set[str]:
        scripts = {path for path in self.following if is_script(path)}
        built = set(filter(self.is_built, scripts))
        return directories_with_files(built) - directories_with_files(scripts - built)

    def _is_data(self, path: str) -> bool:
        if self.is_database(path):
            return True
        top = outermost_new(path, self._held)
        is_output = is_build_output(path) or self._is_rebuilt(path)
        if top != path:
            is_certain = (self.tracked and not is_output) or not UPLOADS.isdisjoint(path.split("/"))
            if is_certain or top not in self._code_directories:
                return True
        elif not is_output and not _is_project_file(path):
            return True
        is_content = not _is_project_file(path.removesuffix(".html"))
        return is_content and not path.endswith("/") and self.is_newer_than_code(path)

    @cached_property
    def _held(self) -> set[str]:
        return directories_with_files((*self.following, *self.tracked))

    @cached_property
    def _code_directories(self) -> set[str]:
        scripts = Counter(top for path in self.files if is_script(path) for top in parents(path))
        files = Counter(top for path in self.files for top in parents(path))
        return {
            top
            for top, count in scripts.items()
            if count * FILES_PER_SCRIPT_MAX >= files[top] or is_build_output(f"{top}/")
        }

    @cached_property
    def _code_ns(self) -> int:
        scripts = (path for path in self.files if is_script(path))
        times = (self.files[path][0] for path in scripts if UPLOADS.isdisjoint(path.split("/")))
        return max(times, default=0)


def _is_project_file(path: str) -> bool:
    return is_code(path) or is_configuration(path) or posixpath.basename(path) in PLACEHOLDERS
