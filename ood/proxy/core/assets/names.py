"""Recognises assets by their names.

A file that is wrongly taken for hashed stays in browsers for a year, and is still served after its
deletion. One that is overlooked only costs a revalidation. So a doubtful name doesn't count.
"""

from __future__ import annotations

import posixpath
import re
from collections.abc import Collection
from urllib.parse import quote

ASSET_TARGET = re.compile(
    rb"[^?]*\.(?:m?js|css|woff2?|[ot]tf|wasm|svg|png|jpe?g|gif|webp|avif|ico)(?:\?|\Z)"
)
"""Matches the targets whose responses may be kept in memory."""

_PLAIN_PATH = re.compile(r"(?:[\w@~+$()\[\]-][\w@~+$()\[\].-]*/)*\w[\w@~+$()\[\].-]*", re.ASCII)
_NEVER = re.compile(
    r"\.(?:x?html?|map|txt|gz|br|zst)\Z|/(?:latest|manifest)\.json\Z", re.IGNORECASE
)
"""Pages, source maps, compressed twins, and the files in which Nuxt names its current build."""
_FRAMEWORK_DIRECTORY = re.compile(r"(?:\A|/)(?:_next/static|_app/immutable|_nuxt|_astro)/")
"""Directories that only a framework's build fills."""
_BUNDLER_DIRECTORY = re.compile(r"(?:\A|/)(?:assets|static)/")
"""Directories that bundlers share with files made by hand."""
_HASH = re.compile(r"[-.]([0-9a-f]{8,32}|[\w-]{8})(?:\.chunk|\.min)?\.\w+\Z", re.ASCII)
_CODE = (".js", ".mjs", ".css", ".wasm")
_HEXADECIMAL = re.compile(r"(?=.*[a-f])(?=.*[0-9])[0-9a-f]+")
_WORDS = re.compile(r"[A-Z]?[a-z0-9_-]+|[A-Z0-9_-]+|.*[a-z]{4}.*|(?:[A-Z][a-z]{2,})+")
"""Matches what a person may have written, and an eighth of all hashes."""
_PLAIN_WORD = re.compile(r"[A-Z]?[a-z-]{4,}[0-9]*")
"""Matches what a person has almost certainly written, and one hash in 300."""
_SIGNATURE = re.compile(
    r"(?:\A|/)(?:assets/index-(?![a-z]+\.)[\w-]{8}|(?:main|chunk|polyfills|styles)-[A-Z2-7]{8})"
    r"\.(?:js|css)\Z",
    re.ASCII,
)
"""Names that Vite and Angular give."""


def is_hashed(path: str) -> bool:
    """Whether a file's path shows that it is content-hashed, so that it never changes."""
    if not _is_eligible(path):
        return False
    if _FRAMEWORK_DIRECTORY.search(path) or _SIGNATURE.search(path):
        return True
    found = _hash_in(path) if path.endswith(_CODE) else ""
    is_hexadecimal = _HEXADECIMAL.fullmatch(found) is not None
    return _is_random(found) and (is_hexadecimal or _BUNDLER_DIRECTORY.search(path) is not None)


def select_hashed(built: Collection[str]) -> list[str]:
    """Return the files of a build that have a content hash in their name.

    A hash that reads like a word only counts if a neighbouring file clearly comes from a bundler.
    """
    certain = {path for path in built if is_hashed(path)}
    bundled = {posixpath.dirname(path) for path in certain}
    bundled |= {
        posixpath.dirname(directory) + "/media" for directory in bundled
    }  # Create React App's
    return [
        path
        for path in built
        if path in certain or (posixpath.dirname(path) in bundled and _is_bundled(path))
    ]


def _is_bundled(path: str) -> bool:
    found = _hash_in(path)
    if not (found and _is_eligible(path) and _BUNDLER_DIRECTORY.search(path)):
        return False
    return _is_random(found) or (path.endswith(_CODE) and not _PLAIN_WORD.fullmatch(found))


def _is_eligible(path: str) -> bool:
    return _PLAIN_PATH.fullmatch(path) is not None and _NEVER.search(path) is None


def _hash_in(path: str) -> str:
    found = _HASH.search(path)
    return "" if found is None else found[1]


def _is_random(text: str) -> bool:
    if _HEXADECIMAL.fullmatch(text):
        return True
    return bool(text) and _WORDS.fullmatch(text) is None


def without_hash(path: str) -> str:
    """Return an asset's path without its content hash, which is the same for all versions."""
    directory, name = posixpath.split(path)
    found = _HASH.search(name)
    stem = "" if found is None else name[: found.start()]
    return f"{directory}/{stem}{posixpath.splitext(name)[1]}"


def url_spellings(path: str) -> set[bytes]:
    """Return the URL encodings by which pages may refer to a path; only some escape brackets."""
    return {quote(path, safe=safe).encode("ascii") for safe in ("/", "/@+$()", "/@+$()[]")}
