"""Tells a release's code from the files that its app may change."""

from __future__ import annotations

import re
from collections.abc import Collection
from typing import NamedTuple

from ood.detect.core.framework_caches import cache_predicate
from ood.model.data.persistent_files import CODE, DATABASES, MANIFESTS, PACKAGES

PACKAGES_CACHE = f"{PACKAGES}/.cache"
"""The only place among the packages where an app can create files."""
EDITABLE_SUFFIXES = (".md", ".css")
"""Suffixes of sources that apps rewrite: a wiki's pages, style sheets that Sass compiles."""
READ_ONLY_SUFFIXES = (
    *(suffix for suffix in CODE if suffix not in EDITABLE_SUFFIXES),
    ".node",
    ".wasm",
    ".so",
)

_PACKAGES_CACHES = re.compile(rf"/{PACKAGES}/\.(?:astro|cache|vite|vite-temp)/")
_GENERATED = re.compile(r"(?:^|/)\.(?:next|nuxt|output|svelte-kit)/.*\.(?:json|css)\Z", re.DOTALL)
"""Other build output of frameworks, which their servers read as settings or send."""


class ReleaseLayout(NamedTuple):
    """A release's files, divided into read-only code and files that the app may change.

    :ivar code: the paths that a sandboxed app can't change.
    :ivar others: paths that it can change, unless they are programs.
    """

    code: frozenset[str]
    others: frozenset[str]


def layout_of(shipped: Collection[str], *, static: bool) -> ReleaseLayout:
    """Divide a release's files into read-only code and files that the app may change.

    In ``shipped``, empty directories end with a slash.

    :param static: whether nothing runs in the release, and so nothing writes to it.
    """
    if static:
        return ReleaseLayout(frozenset(shipped), frozenset())
    is_cache = cache_predicate(shipped)
    code, others = set[str](), set[str]()
    for path in shipped:
        if f"/{PACKAGES}/" in f"/{path}":
            if is_package_code(path):
                code.add(path)
        elif not is_cache(path):
            (code if _is_code(path) else others).add(path)
    return ReleaseLayout(frozenset(code), frozenset(others))


def is_package_code(path: str) -> bool:
    """Whether a file in ``node_modules`` is code, as opposed to a cache or a database."""
    return not _PACKAGES_CACHES.search(f"/{path}") and not path.endswith(DATABASES)


def _is_code(path: str) -> bool:
    if path.startswith(".git/"):
        return path.startswith(".git/objects/") and not path.endswith("/")
    own = path.rpartition("/standalone/")[2]  # Next.js copies the project's files there
    is_manifest = path.rpartition("/")[2] in MANIFESTS
    return path.endswith(READ_ONLY_SUFFIXES) or is_manifest or _GENERATED.search(own) is not None


def package_directories(paths: Collection[str]) -> set[str]:
    """Return the outermost ``node_modules`` directories that occur in ``paths``."""
    parts = (f"/{path}".partition(f"/{PACKAGES}/") for path in paths)
    return {f"{above}/{PACKAGES}"[1:] for above, found, _ in parts if found}
