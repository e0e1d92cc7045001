"""Release tags, such as ``v2.5.4`` or ``n8n@1.9.0``, and the patterns that select them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from fnmatch import fnmatchcase

from ood.model.values import semver

REF = re.compile(
    r"(?:[A-Za-z0-9*]|@[A-Za-z0-9])[A-Za-z0-9._/@+*-]{0,199}|refs/heads/[\w./@+#-]{1,200}"
)
"""A branch, tag, tag pattern or commit."""
TAGS = "refs/tags/"

_RELEASE = re.compile(r"(|.*?[^0-9])([0-9]{1,16}(?:\.[0-9]{1,16})*)(?:\+[0-9A-Za-z.-]+)?")
_HAS_VERSION = re.compile(r"[0-9]\.[0-9]|^v?[0-9]+[.-]")
"""Matches what precedes the last number of a prerelease, as in ``v2.0.0-rc.1``."""


def is_pattern(ref: str | None) -> bool:
    return "*" in (ref or "")


def _split(tag: str) -> tuple[str, tuple[int, ...]]:
    """Return the prefix and numbers of a stable release; no numbers for any other tag."""
    found = _RELEASE.fullmatch(tag) if REF.fullmatch(tag) and not is_pattern(tag) else None
    if found is None or _HAS_VERSION.search(found[1]):
        return "", ()
    return found[1], tuple(map(int, found[2].split(".")))


def is_release(tag: str) -> bool:
    """Whether a tag ends in a stable version."""
    return bool(_split(tag)[1])


def matches(pattern: str, tag: str) -> bool:
    """Whether a pattern selects a tag. ``*`` stands only for a part of the version."""
    pattern, (prefix, numbers) = pattern.removeprefix(TAGS), _split(tag)
    return bool(numbers) and pattern.startswith(prefix) and fnmatchcase(tag, pattern)


def highest(pattern: str, tags: Iterable[str]) -> str:
    """Return the highest release that a pattern selects; empty if there is none."""
    selected = (tag for tag in tags if matches(pattern, tag))
    return max(selected, key=lambda tag: (_split(tag)[1], tag), default="")


def pattern_for(tag: str) -> str:
    """Return the pattern for all releases that are named like ``tag``."""
    prefix, numbers = _split(tag)
    return f"{prefix}*" if prefix or len(numbers) == 1 else "*.*"  # not dates or build numbers


def latest_release(tags: Iterable[str]) -> str:
    """Return a repository's highest release; empty if it has none, or those of several packages."""
    releases = [(numbers, prefix, tag) for tag in tags for prefix, numbers in [_split(tag)]]
    dotted = [release for release in releases if len(release[0]) > 1]
    if len({prefix for _, prefix, _ in dotted}) > 1:
        dotted = [release for release in dotted if release[1] in {"", "v"}]
    return max(dotted)[2] if dotted else ""


def is_higher(version: str, other: str) -> bool:
    """Compare two release tags or npm versions; false if either is something else."""
    if semver.is_version(version) and semver.is_version(other):
        return semver.sort_key(version) > semver.sort_key(other)
    return _split(version)[1] > _split(other)[1] > ()
