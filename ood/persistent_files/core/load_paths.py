"""Finds the paths at which a written file would change what a release loads.

Only the first name that the release lacks is judged. A directory without shipped code, such as
one for uploads, can hold anything: neither Node nor a package manager looks there by itself.
"""

from __future__ import annotations

import posixpath
import re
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
    def _index(self) -> _Index:
        """The index of the release's modules.

        Built on demand: it covers all packages, and most releases have nothing to judge.
        """
        return _Index(self._shipped)

    def __contains__(self, path: object) -> bool:
        return isinstance(path, str) and self._index.includes(path)


class _Index:
    def __init__(self, shipped: Files) -> None:
        self._shipped = shipped
        self._held = directories_with_files(shipped)
        self._modules: set[str] = set()  # paths as ``require`` takes them, without a suffix
        self._behind_json: set[str] = set()  # those for which it tries ``.json`` first
        code = []
        for path in shipped:
            stem, suffix = posixpath.splitext(path)
            directory, _, name = stem.rpartition("/")
            if suffix not in LOADABLE and suffix != ".json":
                continue
            is_manifest = name + suffix == "package.json"
            is_index = name == "index" and (suffix in MODULES or suffix == ".json")
            self._modules.add(stem)
            if is_manifest or name == "index":
                self._modules.add(directory)
            if is_manifest or is_index:
                self._behind_json.add(directory)
            if suffix == ".node" or is_index:
                self._behind_json.add(stem)
            if is_manifest or suffix in LOADABLE:
                code.append(path)
        self._code = directories_with_files(code)

    def includes(self, path: str) -> bool:
        """Whether a file at ``path`` could be loaded as code or package settings.

        :param path: ends with a slash if it is a directory.
        """
        entry = path if path in self._shipped else outermost_new(path, self._held)
        directory, _, name = entry.rpartition("/")
        has_code = directory in self._code or posixpath.basename(directory) == SETTINGS
        if has_code and _CONFIGURATION.fullmatch(name):
            return True
        if entry in self._shipped or entry in self._held:
            return False
        if _PACKAGE_DIRECTORY.search(directory):
            return True
        if entry != path or not name:  # Node prefers any shipped file to a directory
            return False
        stem, suffix = posixpath.splitext(entry)
        if entry in self._modules:
            return True
        if suffix == ".json":
            return stem in self._behind_json and f"{stem}.js" not in self._shipped
        is_scanned = has_code and ASSETS.isdisjoint(directory.split("/"))
        return suffix in LOADABLE and (is_scanned or stem in self._modules)
