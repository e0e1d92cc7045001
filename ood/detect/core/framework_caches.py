"""Finds the working directory and the caches of a framework in a running release.

This is read from the release's files, so it also holds for releases that an earlier ood built.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection

NEXT_OUT = ".next"
NEXT_CACHES = (
    r"(cache|dev|diagnostics|types)/.*",
    r"trace(-build)?",
    r"server/(app|pages|route-cache)/.*\.(body|html|meta|rsc)",  # pages that it has rendered again
    r"server/(pages|route-cache)/.*\.json",
)
"""Caches of Next.js, as patterns below its output directory."""
CACHES = (
    r"\.angular/cache/.*",
    r"\.git/(index|FETCH_HEAD)",
    r"\.npm/(_cacache/|_logs/|_npx/|_update-notifier).*",
    r"\.yarn/(cache/.*|install-state\.gz)",
    r"__pycache__/.*\.pyc",
    r"node_modules/\.(astro|cache|vite|vite-temp)/.*",
    r"node_modules/\.(bin/[^/]*|package-lock\.json)",
)
"""Caches of common tools, as patterns in any directory."""
PACKAGE_CACHES = {
    "@sveltejs/kit": ".svelte-kit",
    "astro": ".astro",
    "gatsby": ".cache",
    "nuxt": ".nuxt",
    "parcel": ".parcel-cache",
    "turbo": ".turbo",
}
"""Directories that are caches if this package is installed."""

_STANDALONE_SERVER = re.compile(r"(.*?)/standalone/(?:.*/)?server\.js")


def cache_predicate(shipped: Collection[str]) -> Callable[[str], bool]:
    """Return a predicate for the paths of known caches in a release with the files ``shipped``."""
    outs = "|".join(map(re.escape, _next_outs(shipped)))
    patterns = [*CACHES, *(f"(?:{outs})/{pattern}" for pattern in NEXT_CACHES)]
    manifests = [path for path in shipped if path.endswith("/package.json")]
    for package, directory in PACKAGE_CACHES.items():
        installed = f"node_modules/{package}/package.json"
        if any(path.endswith(installed) for path in manifests):
            patterns.append(f"{re.escape(directory)}/.*")
    cache = re.compile(rf"(?:^|/)(?:{'|'.join(patterns)})\Z", re.DOTALL)
    return lambda path: cache.search(path) is not None


def working_directory(shipped: Collection[str], directory: str) -> str:
    """Return the directory in which the server of the app in ``directory`` really runs.

    The two differ for a standalone Next.js build, whose server changes to its own directory.

    :param shipped: the paths of the release's files.
    """
    outs, prefix = _next_outs(shipped), f"{directory}/" if directory else ""
    servers = [
        path
        for path in shipped
        if path.endswith("/server.js")
        and path.startswith(prefix)
        and "node_modules/" not in path
        and (found := _STANDALONE_SERVER.fullmatch(path))
        and posixpath.basename(found[1]) in outs
    ]
    return posixpath.dirname(min(servers, key=len)) if servers else directory


def _next_outs(shipped: Collection[str]) -> set[str]:
    """Return the names of Next.js's output directories, which its configuration can choose."""
    built = (posixpath.dirname(path) for path in shipped if path.endswith("/BUILD_ID"))
    return {NEXT_OUT, *map(posixpath.basename, built)}
