"""Finds the paths at which a written file would change what a release loads.

Only the first name that the release lacks is judged. A directory without shipped code, such as
one for uploads, can hold anything: neither Node nor a package manager looks there by itself.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterable
from functools import cached_property

from ood.model.data.persistent_files import MANIFESTS, PACKAGES
from ood.persistent_files.core.file_changes import Files, directories_with_files, outermost_new

MODULES = frozenset(
    {".js", ".mjs", ".cjs", ".ts", ".mts", ".cts", ".jsx", ".tsx", ".coffee", ".node", ".wasm"}
)
"""Suffixes that Node or a loader for it may try, as they do ``.json``."""
LOADABLE = MODULES | {
    ".vue", ".svelte", ".astro", ".ejs", ".pug", ".jade", ".hbs", ".handlebars", ".njk", ".sh",
}  # fmt: skip
"""Suffixes of files that run as code on the server."""
ASSETS = frozenset({"assets", "media", "public", "static", "upload", "uploads"})
"""Usual directories of files for visitors; no framework loads all the scripts in them."""
SETTINGS = "config"
"""Directory from which frameworks load scripts, even if the release has none there."""

_REQUIRED = LOADABLE | {".json"}
_INDEXES = MODULES | {".json"}
_CONFIGURATION = re.compile(
    "|".join(
        (
            *map(re.escape, (PACKAGES, *MANIFESTS)),
            r"\.(\w+rc|env|pnp)(\..*)?",
            r"\.(config|corepack\.env|node-version|tool-versions|yarn)",
            r"(angular|deno|lerna|nest-cli|nodemon|nx|package|turbo)\.(json[5c]?|ya?ml)",
            r"(babel|ecosystem|node)\.config\.json|[jt]sconfig(\..*)?\.json",
            r"Procfile|binding\.gyp|bun\.lockb|bunfig\.toml|pnpm-workspace\.yaml",
        )
    )
)
"""Names that Node, package managers and frameworks look for, other than those of scripts."""
_PACKAGE_DIRECTORY = re.compile(rf"(^|/){PACKAGES}(/@[^/]+)?\Z")
"""Matches a directory whose entries are packages."""


def is_script(path: str) -> bool:
    return posixpath.splitext(path)[1] in LOADABLE


def is_configuration(path: str) -> bool:
    return _CONFIGURATION.fullmatch(posixpath.basename(path)) is not None


class CodeLoadPaths:
    """The set of paths at which a new file could change the code that a release loads.

    :param shipped: the files that the release came with.
    """

    def __init__(self, shipped: Files) -> None:
        self._shipped = shipped

    @cached_property
    def _held(self) -> set[str]:
        return directories_with_files(self._shipped)

    @cached_property
    def _with_code(self) -> set[str]:
        """The directories above scripts and package manifests."""
        ends = (*LOADABLE, "/package.json")
        return directories_with_files(path for path in self._shipped if path.endswith(ends))

    def _has(self, stem: str, suffixes: Iterable[str]) -> bool:
        return any(stem + suffix in self._shipped for suffix in suffixes)

    def _is_package(self, path: str, suffixes: Iterable[str]) -> bool:
        """Whether ``path`` is a directory with a manifest, or an index with one of ``suffixes``."""
        if path not in self._held:
            return False
        return f"{path}/package.json" in self._shipped or self._has(f"{path}/index", suffixes)

    def _is_module(self, path: str) -> bool:
        """Whether ``require`` finds something at a path without a suffix."""
        return self._has(path, _REQUIRED) or self._is_package(path, _REQUIRED)

    def _is_behind_json(self, stem: str) -> bool:
        """Whether ``require`` would try ``.json`` before what it finds at ``stem`` now."""
        is_index = posixpath.basename(stem) == "index" and self._has(stem, _INDEXES)
        is_found = is_index or f"{stem}.node" in self._shipped or self._is_package(stem, _INDEXES)
        return is_found and f"{stem}.js" not in self._shipped

    def __contains__(self, path: object) -> bool:
        """Whether a file at ``path`` could be loaded as code or package settings.

        :param path: ends with a slash if it is a directory.
        """
        if not isinstance(path, str):
            return False
        entry = path if path in self._shipped else outermost_new(path, self._held)
        directory, _, name = entry.rpartition("/")
        has_code = directory in self._with_code or posixpath.basename(directory) == SETTINGS
        if has_code and _CONFIGURATION.fullmatch(name):
            return True
        if entry in self._shipped or entry in self._held:
            return False
        if _PACKAGE_DIRECTORY.search(directory):
            return True
        if entry != path or not name:  # Node prefers any shipped file to a directory
            return False
        stem, suffix = posixpath.splitext(entry)
        if self._is_module(entry):
            return True
        if suffix == ".json":
            return self._is_behind_json(stem)
        is_scanned = has_code and ASSETS.isdisjoint(directory.split("/"))
        return suffix in LOADABLE and (is_scanned or self._is_module(stem))
