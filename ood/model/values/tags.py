"""Release tags, such as ``v2.5.4`` or ``n8n@1.9.0``, and the patterns that select them."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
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
_DATE = re.compile(r"[0-9]{4}[-_][0-9]{2}[-_][0-9]{2}")
_DATE_AS_VERSION = re.compile(r"20[0-9]{6}")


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


def _numbers(tag: str) -> tuple[int, ...]:
    return tuple(map(int, re.findall("[0-9]+", tag)))


def _is_named_like(tag: str, other: str) -> bool:
    """Whether a tag differs from another, or from a pattern, only in its version or date."""
    version = r"v?[0-9*]|[._-]" if _DATE.search(tag) else r"v?[0-9*]|\."
    is_numbered = bool(REF.fullmatch(tag) and _numbers(tag))
    return is_numbered and re.sub(version, "", tag) == re.sub(version, "", other)


def _has_prefix_of(pattern: str, tag: str) -> bool:
    return is_release(tag) and pattern.removeprefix(TAGS).startswith(_split(tag)[0])


def matches(pattern: str, tag: str) -> bool:
    """Whether a pattern selects a tag. ``*`` stands only for a version or date, or part of one."""
    pattern = pattern.removeprefix(TAGS)
    return fnmatchcase(tag, pattern) and (
        _has_prefix_of(pattern, tag) or _is_named_like(tag, pattern)
    )


def highest(pattern: str, tags: Iterable[str]) -> str:
    """Return the highest tag that a pattern selects; empty if there is none."""
    return next(iter(selected(pattern, tags)), "")


def selected(pattern: str, tags: Iterable[str]) -> list[str]:
    """Return the tags that a pattern selects, highest first.

    Releases whose prefix it spells out win, so that ``*.*`` stays with 2.5.4 beside v3.0.0.
    Dates like v20190101 would beat every version, so they count only if they are the majority.
    """
    found = [tag for tag in tags if matches(pattern, tag)]
    found = [tag for tag in found if _has_prefix_of(pattern, tag)] or found
    versions = [tag for tag in found if not _DATE_AS_VERSION.match(tag, len(_split(tag)[0]))]
    found = versions if 2 * len(versions) >= len(found) else found

    def rank(tag: str) -> tuple[tuple[int, ...], str]:
        return _split(tag)[1] if _has_prefix_of(pattern, tag) else _numbers(tag), tag

    return sorted(found, key=rank, reverse=True)


def nearest_release(pattern: str, tags: Collection[str]) -> str:
    """Return the release that a pattern without matches most likely means; may be empty."""
    pattern, latest = pattern.removeprefix(TAGS).lower(), latest_release(tags)

    def rank(tag: str) -> tuple[int, bool, tuple[int, ...]]:
        shared = sum(pattern.startswith(tag[: end + 1].lower()) for end in range(len(tag)))
        return shared, tag == latest, _numbers(tag)

    nearest = max(filter(is_release, tags), key=rank, default="")
    return nearest if rank(nearest)[0] else latest


def pattern_for(tag: str) -> str:
    """Return the pattern for all releases that are named like ``tag``."""
    if date := _DATE.search(tag):
        return f"{tag[: date.start()]}*"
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
    if _is_named_like(version, other) and _is_named_like(other, version):
        return _numbers(version) > _numbers(other)
    return _split(version)[1] > _split(other)[1] > ()
