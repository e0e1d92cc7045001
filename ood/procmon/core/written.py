"""Selects the files that an app wrote into its release and that have to outlive it."""

from __future__ import annotations

import posixpath
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping

from ood.model.written import Written

Version = tuple[int, int]
"""Modification time in ns, and size."""
Files = Mapping[str, Version]
"""Files by path relative to the app's directory."""

SIBLINGS_MAX = 32
"""Maximum number of new entries in an existing directory to share individually. A larger number
suggests pictures and the like rather than settings or databases, so they are copied.
"""

UNWATCHED = frozenset({"node_modules", ".git"})
"""Directories to ignore: they are large, and each release reinstalls them."""
GENERATED = frozenset(
    {
        ".angular", ".astro", ".cache", ".next", ".npm", ".nuxt", ".output", ".parcel-cache",
        ".svelte-kit", ".turbo", ".vite", ".yarn", "__pycache__", "build", "cache", "coverage",
        "dist", "out", "temp", "tmp",
    }
)  # fmt: skip
"""Directories with generated content."""
TRANSIENT = (".pid", ".sock", ".lock", ".tmp", ".swp", "~")
"""Suffixes of transient files, which mean nothing to the next process."""
CODE = (
    ".js", ".mjs", ".cjs", ".ts", ".mts", ".cts", ".jsx", ".tsx", ".vue", ".svelte", ".astro",
    ".css", ".scss", ".html", ".ejs", ".pug", ".hbs", ".md", ".map", ".sh", ".patch",
)  # fmt: skip
"""Suffixes of source files; the next release's version replaces a modified one."""
MANIFESTS = frozenset(
    {
        "package.json", "package-lock.json", "npm-shrinkwrap.json", "pnpm-lock.yaml", "yarn.lock",
        "bun.lock", "tsconfig.json", "ood.json",
    }
)  # fmt: skip
"""Other files that count as sources."""
PLACEHOLDERS = frozenset({".gitkeep", ".keep", ".gitignore", ".placeholder"})
"""Files that only keep a directory in a repository."""
SQLITE_SIDECARS = ("-wal", "-shm", "-journal")
"""Suffixes of SQLite's auxiliary files, which belong with their database."""


def written(before: Files, now: Files) -> Written:
    """:param before: the release's files at the time it was completed."""
    changed = (path for path, version in now.items() if before.get(path) != version)
    held = _directories(path for path in before if posixpath.basename(path) not in PLACEHOLDERS)
    entries: dict[str, list[str]] = defaultdict(list)
    for path in changed:
        if _matters(path, in_release=path in before):
            entries[path if path in before else _outermost_new(path, held)].append(path)
    siblings: dict[str, list[str]] = defaultdict(list)
    for entry in entries:
        siblings[posixpath.dirname(entry)].append(entry)
    shared: list[str] = []
    along: list[str] = []
    for directory, found in siblings.items():
        if directory and len(found) > SIBLINGS_MAX:
            along += (path for entry in found for path in entries[entry])
        else:
            shared += found
    return Written(tuple(sorted(shared)), tuple(sorted(along)))


def _matters(path: str, *, in_release: bool) -> bool:
    """Whether the loss of a written file would matter.

    :param in_release: whether it is part of the release.
    """
    *directories, name = path.split("/")
    if not GENERATED.isdisjoint(directories) or name.endswith(TRANSIENT):
        return False
    if name.endswith(SQLITE_SIDECARS):
        return False  # they are moved with their database
    return not in_release or not (name.endswith(CODE) or name in MANIFESTS)


def _directories(paths: Iterator[str]) -> Collection[str]:
    """Return all directories above ``paths``, including the app's own as an empty string."""
    found = {""}
    for path in paths:
        directory = posixpath.dirname(path)
        while directory not in found:
            found.add(directory)
            directory = posixpath.dirname(directory)
    return found


def _outermost_new(path: str, held: Collection[str]) -> str:
    """Return the topmost directory of ``path`` that had no files before, or else ``path``."""
    found, directory = path, posixpath.dirname(path)
    while directory not in held:
        found, directory = directory, posixpath.dirname(directory)
    return found


def outermost(paths: Collection[str]) -> tuple[str, ...]:
    """Return the ``paths`` that aren't nested in another one."""
    plain = {path.rstrip("/") for path in paths}

    def covered(path: str) -> bool:
        above = posixpath.dirname(path.rstrip("/"))
        while above:
            if above in plain:
                return True
            above = posixpath.dirname(above)
        return False

    return tuple(dict.fromkeys(path for path in paths if not covered(path)))
