"""Versions of npm packages, and the ranges in advisories and in package.json."""

from __future__ import annotations

import operator
import re
from functools import lru_cache

from ood.model.values.node_versions import Version, comparator_interval

SortKey = tuple[Version, bool, tuple[tuple[bool, int, str], ...]]
"""Sorts as versions do: the numbers, whether it is stable, and the parts of a pre-release."""

TEXT_CHARACTERS_MAX = 1024
"""Longest version or range: npm allows 256 characters for a version."""
PARSED_KEPT = 4096
"""Parsed texts to keep: each range is compared with all versions of its package."""

_SUFFIX = r"(?:-([0-9A-Za-z.-]+))?(?:\+[0-9A-Za-z.-]+)?"
_VERSION = re.compile(rf"v?([0-9]{{1,16}})\.([0-9]{{1,16}})\.([0-9]{{1,16}}){_SUFFIX}")
_NUMBER = r"(?:[0-9]{1,16}|[xX*])"
_COMPARATOR = re.compile(rf"(>=|<=|>|<|=|~>?|\^)?(v?{_NUMBER}(?:\.{_NUMBER}){{0,2}}{_SUFFIX})")
_SIGN_AND_SPACE = re.compile(r"(?<=[<>=~^])\s+")
_EXACT = {
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
    "=": operator.eq,
    "": operator.eq,
}


def is_version(text: str) -> bool:
    """Whether ``text`` is a complete semantic version, such as ``1.2.3``."""
    return len(text) <= TEXT_CHARACTERS_MAX and _VERSION.fullmatch(text) is not None


@lru_cache(PARSED_KEPT)
def sort_key(version: str) -> SortKey:
    """Return the key by which a version sorts.

    :raises ValueError: it is no version.
    """
    found = _VERSION.fullmatch(version)
    if found is None:
        raise ValueError(f"{version!r} is not a valid version")
    parts = found[4].split(".") if found[4] else ()
    labels = tuple((False, int(part), "") if part.isdigit() else (True, 0, part) for part in parts)
    return (int(found[1]), int(found[2]), int(found[3])), not labels, labels


def is_stable(version: str) -> bool:
    """Whether a semantic version has no pre-release suffix."""
    return sort_key(version)[1]


def release_line(version: str) -> str:
    """Return the part of a version that compatible ones share: ``15``, but ``0.21`` below 1."""
    major, minor, _ = sort_key(version)[0]
    return str(major) if major else f"0.{minor}"


def satisfies(version: str, allowed: str) -> bool:
    """Whether a range includes a version; pre-releases count, as in ``npm audit``.

    :raises ValueError: ``allowed`` is no range.
    """
    return any(
        all(_holds(sort_key(version), sign, bound) for sign, bound in comparators)
        for comparators in _alternatives(allowed)
    )


def allows(allowed: str, version: str) -> bool:
    """Whether a dependency's version range includes a version; false for a tag, path or URL."""
    try:
        return satisfies(version, allowed)
    except ValueError:
        return False


def selects(allowed: str, version: str) -> bool:
    """Like :func:`allows`, but as npm installs: a pre-release needs a bound with its numbers."""
    numbers = re.escape(version.partition("-")[0])
    is_eligible = is_stable(version) or re.search(rf"(?<![0-9]){numbers}-", allowed)
    return bool(is_eligible) and allows(allowed, version)


@lru_cache(PARSED_KEPT)
def _alternatives(allowed: str) -> tuple[tuple[tuple[str, str], ...], ...]:
    if len(allowed) > TEXT_CHARACTERS_MAX:
        raise ValueError("the range is too long")
    alternatives = []
    for part in allowed.split("||"):
        words = _SIGN_AND_SPACE.sub("", part.replace(",", " ")).split()
        if len(words) == 3 and words[1] == "-":
            words = [f">={words[0]}", f"<={words[2]}"]
        matches = [found for found in map(_COMPARATOR.fullmatch, words) if found]
        if len(matches) < len(words):
            raise ValueError(f"{allowed!r} is not a valid range")
        alternatives.append(tuple((found[1] or "", found[2]) for found in matches))
    return tuple(alternatives)


def _holds(version: SortKey, sign: str, bound: str) -> bool:
    whole = is_version(bound)
    if whole and sign in _EXACT:
        return bool(_EXACT[sign](version, sort_key(bound)))
    low, high = comparator_interval(sign, bound)
    return low <= version[0] < high and (not whole or version >= sort_key(bound))
