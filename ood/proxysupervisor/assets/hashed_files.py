"""Finds the hashed files in a release. It blocks, and follows no link in the release."""

from __future__ import annotations

import os
import posixpath
import re
import stat
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import NamedTuple

import msgspec

from ood.common import userfiles
from ood.proxy.core.assets.names import select_hashed
from ood.proxy.core.assets.releases import HashedFiles

ENTRIES_MAX = 50_000
"""Maximum number of files and directories to look at: about a second's work."""
HASHED_MAX = 10_000
"""Maximum number of a release's hashed files; large applications have two or three thousand."""
DEPTH_MAX = 12
"""Deepest directory to enter: Next.js repeats the nesting of its pages."""
SETTINGS_BYTES_MAX = 1 << 20
"""Longest file with the settings of Next.js, which has a few kilobytes."""

PUBLIC_DIRECTORIES = frozenset(("public", "client", "browser", "dist", "build"))
"""Names of the directories that servers publish."""
COPIED_FROM = ("", "public", "static", "src")
"""Where a project has the files that a build copies unchanged."""
NEXT_SETTINGS = "required-server-files.json"

_SKIPPED = frozenset(("node_modules", "src", "server", "cache", "standalone"))
_BUILD_DIRECTORIES = frozenset((".output", ".next"))
_BASE = re.compile(r"(?:/[\w.~-]+)*", re.ASCII)


class AssetTree(NamedTuple):
    """The content-hashed assets found in one directory tree, with their sizes.

    :ivar sizes: each file's size in bytes, by its path within the tree.
    """

    files: HashedFiles
    sizes: Mapping[str, int]


class _NextConfig(msgspec.Struct, rename="camel"):
    base_path: str = ""
    asset_prefix: str = ""


class _NextSettings(msgspec.Struct):
    config: _NextConfig


def find_static_assets(root: str, release: str) -> list[AssetTree]:
    """Find the content-hashed assets below a static site's ``root``.

    The search skips hidden directories and ``node_modules``, and stops early in a huge tree.

    :param release: the release's directory, which contains ``root``.
    """
    sizes = _files(root, lambda _, name: not name.startswith(".") and name != "node_modules")
    return _hashed(root, "/", sizes, release)


def find_program_assets(cwd: str) -> list[AssetTree]:
    """Find the content-hashed assets in an app's build output, which it may or may not serve.

    Only usual output directories count, such as ``dist``, ``public`` and Next.js's. The search
    stops early in a huge tree.
    """
    trees: defaultdict[tuple[str, str], dict[str, int]] = defaultdict(dict)
    sizes = _files(cwd, _is_searched)
    builds = [posixpath.dirname(path) for path in sizes if path.endswith(f"/{NEXT_SETTINGS}")]
    bases = {f"{build}/static/": _next_base(f"{cwd}/{build}") for build in builds[:1]}
    for path, size in sizes.items():
        names = path.split("/")
        root = next((static for static in bases if path.startswith(static)), "")
        if root:
            trees[root.rstrip("/"), bases[root]][path.removeprefix(root)] = size
        elif ends := [at for at, name in enumerate(names[:-2], 1) if name in PUBLIC_DIRECTORIES]:
            root, top = "/".join(names[: ends[-1] + 1]), names[ends[-1]]
            trees[root, f"/{top}/"]["/".join(names[ends[-1] + 1 :])] = size
    return [
        found
        for (root, base), files in trees.items()
        for found in _hashed(f"{cwd}/{root}", base, files, cwd)
    ]


def _is_searched(parent: str, name: str) -> bool:
    if name.startswith("."):
        return name in _BUILD_DIRECTORIES
    return name not in _SKIPPED or "/static/" in f"{parent}/"


def _next_base(build: str) -> str:
    """Return the path at which Next.js serves its hashed files."""
    config = _NextConfig()
    with suppress(OSError, msgspec.DecodeError):
        text = userfiles.read_file(f"{build}/{NEXT_SETTINGS}", SETTINGS_BYTES_MAX)
        config = msgspec.json.decode(text, type=_NextSettings).config  # noqa: TID251 - no user's
    paths = (config.asset_prefix.rstrip("/"), config.base_path)
    return next((path for path in paths if path and _BASE.fullmatch(path)), "") + "/_next/static/"


def _hashed(root: str, base: str, sizes: Mapping[str, int], top: str) -> list[AssetTree]:
    """Select the hashed files that aren't copies of the project's own, which lie below ``top``."""
    paths = select_hashed([base[1:] + name for name in sizes])[:HASHED_MAX]
    originals = [path for path in _source_directories(root, top) if userfiles.is_directory(path)]
    names = [
        path.removeprefix(base[1:])
        for path in sorted(paths)
        if not any(_is_other(f"{directory}/{path}", root) for directory in originals)
    ]
    return [AssetTree(HashedFiles(root, base, tuple(names)), sizes)] if names else []


def _is_other(path: str, root: str) -> bool:
    return not path.startswith(f"{root}/") and userfiles.is_file(path)


def _source_directories(root: str, top: str) -> list[str]:
    found: list[str] = []
    while root.startswith(f"{top}/"):
        root = posixpath.dirname(root)
        found += (posixpath.join(root, name).rstrip("/") for name in COPIED_FROM)
    return found


def _files(root: str, enters: Callable[[str, str], bool]) -> dict[str, int]:
    """Return the sizes of the regular files below ``root``, by their paths.

    :param enters: ``enters(parent, name)`` tells whether to search a directory.
    """
    sizes: dict[str, int] = {}
    seen = 0
    with suppress(OSError), userfiles.open_directory(root) as top:
        for parent, directories, names, descriptor in os.fwalk(".", dir_fd=top):
            seen += len(directories) + len(names)
            if seen > ENTRIES_MAX:
                break
            is_deep = parent.count("/") >= DEPTH_MAX
            directories[:] = [name for name in directories if not is_deep and enters(parent, name)]
            for name in names:
                with suppress(OSError):
                    status = os.stat(name, dir_fd=descriptor, follow_symlinks=False)
                    if stat.S_ISREG(status.st_mode):
                        sizes[f"{parent}/{name}"[2:]] = status.st_size
    return sizes
