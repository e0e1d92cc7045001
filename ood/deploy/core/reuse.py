"""Decides which packages and caches a build may reuse from an earlier one."""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable, Collection, Iterable
from typing import NamedTuple

from ood.detect.building.managers import LIFECYCLE, LOCK_FILES

_INPUT = re.compile(
    r"(?:^|/)(?:package\.(?:json5?|yaml)|pnpm-workspace\.yaml|bunfig\.toml|binding\.gyp"
    r"|Procfile|app\.json"
    r"|\.(?:npmrc|yarnrc|pnpmfile|puppeteerrc|env)[^/]*|(?:prisma|puppeteer)\.config\.[^/]*"
    rf"|{'|'.join(map(re.escape, LOCK_FILES))}|[^/]*\.(?:patch|diff|prisma)"
    r"|\.yarn/(?:releases|plugins|patches)/.*[^/])\Z",
    re.DOTALL,
)
"""Files that package managers read, or the install scripts of well-known packages. A
release command counts too, because it may write among the packages.
"""
_COPIES_SOURCES = re.compile(
    rb'"(?:file|exec):|"injected"|inject-?workspace|install-links'
    rb'|"(?:\w*dependencies|resolutions|overrides)"\s*:\s*\{[^}]*:\s*"[./]',
    re.IGNORECASE,
)
"""Shows that a manager copies parts of the project into the packages; a bare path may, too."""
_OWN_SCRIPT = re.compile(rf'"(?:{"|".join(LIFECYCLE)}|prepublish)"\s*:\s*"'.encode())
_PROGRAMS = re.compile(rb'"bin"\s*:')
"""Installing makes the programs of a workspace's packages executable."""
_BOOKKEEPING = re.compile(r"(?:^|/)\.yarn/(?:cache/.*|install-state\.gz)\Z", re.DOTALL)
_REFUSED = re.compile(r"EACCES|EPERM|permission denied|operation not permitted", re.IGNORECASE)

BUILD_CACHES = (
    ".next/cache/turbopack",
    ".next/cache/swc",
    ".next/cache/eslint",
    ".next/cache/.tsbuildinfo",
    ".angular/cache",
    ".parcel-cache",
    "node_modules/.astro/assets",
    "node_modules/.cache/imagetools",
)
"""Caches that their tools check against the sources, and that no server needs.

Those of fetched content are missing on purpose: people deploy in order to renew it.
"""
WEBPACK_CACHES = (
    ".next/cache/webpack",
    "node_modules/.cache/webpack",
    "node_modules/.cache/default-production",
)
"""Caches with absolute paths, which take a package for unchanged as long as its version is."""


class InstallInputs(NamedTuple):
    """The cache key of a package installation, and the traits that limit its reuse.

    :ivar key: equal keys lead to equal packages.
    :ivar has_scripts: whether its package.json has install scripts, which may read anything.
    :ivar runs_sources: whether installing does more with the sources, which can't be done apart.
    :ivar has_tools: whether it has development dependencies.
    """

    key: str = ""
    has_scripts: bool = False
    runs_sources: bool = False
    has_tools: bool = False


def install_inputs(
    paths: Collection[str],
    read: Callable[[str], bytes],
    manifest: str,
    facts: Iterable[str],
    sources: str,
) -> InstallInputs:
    """Compute the cache key of a package installation from the files that affect it.

    :param paths: the project's files.
    :param manifest: the path of the package.json that is installed.
    :param facts: its command and programs.
    :param sources: identifies all sources, and the release that they follow. It counts only if the
        packages depend on more than the usual files, or if no lock file pins their versions.
    """
    key, is_pinned, settings = hashlib.sha256(), False, {}
    for path in sorted(filter(_INPUT.search, paths)):
        content = read(path)
        key.update(ascii(path).encode() + hashlib.sha256(content).digest())
        if path.rpartition("/")[2] in LOCK_FILES:
            is_pinned = True
        else:
            settings[path] = content
    copies_sources = any(map(_COPIES_SOURCES.search, settings.values()))
    key.update(ascii([*facts, sources if copies_sources or not is_pinned else ""]).encode())
    is_native = any(path.rpartition("/")[2] == "binding.gyp" for path in paths)
    others = (content for path, content in settings.items() if path != manifest)
    has_active_members = any(_OWN_SCRIPT.search(text) or _PROGRAMS.search(text) for text in others)
    return InstallInputs(
        key.hexdigest(),
        has_scripts=_OWN_SCRIPT.search(settings.get(manifest, b"")) is not None,
        runs_sources=is_native or has_active_members,
        has_tools=any(b"devDependencies" in content for content in settings.values()),
    )


def is_refused_write(line: str) -> bool:
    """Whether a line of build output reports a permission error in ``node_modules``."""
    return "node_modules" in line and _REFUSED.search(line) is not None


def is_manager_metadata(path: str) -> bool:
    """Whether a path is a lock file or Yarn's own state, which builds don't need."""
    return path.rpartition("/")[2] in LOCK_FILES or _BOOKKEEPING.search(path) is not None
