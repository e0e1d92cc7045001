"""Finds the registry mirrors that a lock file names, and takes them out of it.

A developer's package manager records the mirror of a company or a country with each package. Only
packages with a checksum are moved to another registry, which therefore can't substitute its own.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Any
from urllib.parse import unquote

import msgspec

from ood.deploy.core.lockfiles import NPM
from ood.deploy.core.pnpmlock import PNPM, all_packages, without_locations

YARN = "yarn.lock"
YARN_REGISTRY = "https://registry.yarnpkg.com"
"""Yarn's default, which is a mirror of npm's registry."""
NPM_REGISTRY = re.compile(r"https?://registry\.npmjs\.(?:org|com)")
"""All managers but Yarn 1 take this in a lock file for the configured registry."""
URL_LENGTH_MAX = 2000
"""Longest URL to examine, in characters; those of registries have about a hundred."""

_URL = re.compile(r"https?://[^\s\"',}#]+")
_TARBALL = re.compile(
    r"(?P<mirror>https?://[^?]+?)/(?P<package>(?:@[^/]+/)?(?P<name>[^/@]+))/(?:-|download)/"
    r"(?:@[^/]+/)?(?P<file>(?P=name)-\d[^/?]*\.tgz)(?:\?.*)?"
)
_CHECKSUM = re.compile(r"\bsha(?:1|256|384|512)-[\w+/]{20}|#[0-9a-f]{40}\b")
_ARCHIVE = re.compile(r'::__archiveUrl=(http[^"&]+)(?="\r?\n(?:  .*\n)*?  checksum: )')
"""A package's URL in the lock file of Yarn 2 or later, which otherwise names no registry."""


def mirrors_in(file: str, text: str) -> dict[str, str]:
    """Return the registry mirrors in a lock file, each with the URL of one of its packages."""
    if file in NPM:
        urls = [entry["resolved"] for entry in _npm_entries(_decoded(text))]
    elif file == PNPM:
        urls = [package.checked_url for package in all_packages(text)] if "tarball" in text else []
    else:
        urls = [_checked_url(entry) for entry in _text_entries(file, text)]
    found = {mirror: url for url in reversed(urls) if (mirror := _mirror_of(url))}
    if file == YARN and "\n__metadata:" not in text:
        return found
    return {mirror: url for mirror, url in found.items() if not NPM_REGISTRY.fullmatch(mirror)}


def is_public(mirror: str) -> bool:
    """Whether a registry URL is npm's or Yarn's public registry."""
    return mirror == YARN_REGISTRY or NPM_REGISTRY.fullmatch(mirror) is not None


def without_mirrors(file: str, text: str, mirrors: Collection[str], registry: str) -> str:
    """Return a lock file whose packages come from the configured registry instead of ``mirrors``.

    :param registry: its URL; only Yarn 1 can't do without one.
    """
    if file in NPM:
        lock = _decoded(text)
        for package in _npm_entries(lock):
            if _mirror_of(package["resolved"]) in mirrors:
                del package["resolved"]
        return msgspec.json.format(msgspec.json.encode(lock)).decode() + "\n"
    if file == PNPM:
        mirrored = (one for one in all_packages(text) if _mirror_of(one.checked_url) in mirrors)
        return without_locations(text, mirrored)

    def moved(entry: str) -> str:
        url = _checked_url(entry)
        found = _TARBALL.fullmatch(unquote(url)) if _mirror_of(url) in mirrors else None
        if found is None:
            return entry
        if _ARCHIVE.search(entry):
            return _ARCHIVE.sub("", entry)
        elsewhere = f"{registry.rstrip('/')}/{found['package']}/-/{found['file']}"
        return entry.replace(url, elsewhere if file == YARN else "")

    return "".join(map(moved, _text_entries(file, text)))


def _mirror_of(url: str) -> str:
    found = _TARBALL.fullmatch(unquote(url)) if len(url) <= URL_LENGTH_MAX else None
    return "" if found is None else found["mirror"]


def _text_entries(file: str, text: str) -> list[str]:
    """Split a lock file into pieces with one package each: Yarn's paragraphs, or lines."""
    return re.split(r"(?<=\n)(?=\S)", text) if file == YARN else text.splitlines(keepends=True)


def _checked_url(entry: str) -> str:
    if archive := _ARCHIVE.search(entry):
        return unquote(archive[1])
    urls = _URL.findall(entry) if _CHECKSUM.search(entry) else ()
    return urls[-1] if urls else ""


def _decoded(text: str) -> Any:
    try:
        return msgspec.json.decode(text.lstrip("\ufeff"))  # noqa: TID251 - npm's file
    except (msgspec.DecodeError, RecursionError):
        return None


def _npm_entries(lock: Any) -> Iterator[dict[str, Any]]:
    """Yield the packages with a URL and a checksum, in any version of npm's format."""
    waiting = [lock]
    while waiting:
        table = waiting.pop()
        if isinstance(table, dict):
            waiting += table.values()
            if all(isinstance(table.get(key), str) for key in ("resolved", "integrity")):
                yield table
