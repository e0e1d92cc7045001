"""Versions of Node.js: npm's ranges, names of LTS lines, and the version for an app.

A range is a union of half-open intervals, so ``^20 || ^22`` is ``20.0.0 <= v < 21.0.0 or
22.0.0 <= v < 23.0.0``.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from datetime import date, timedelta
from typing import Any

import msgspec

from ood.model.values import kinds

Version = tuple[int, int, int]
"""Major, minor, patch."""

SYSTEM = "system"
"""The machine's own Node."""
RANGE_LENGTH_MAX = 256
"""Maximum length of a range; real ones are about twenty characters."""
MAJOR_MAX = 10**6
"""Larger than any real major version."""
PRELOAD_MAJOR_MIN = 18
"""The oldest major in which the preload module works."""
SUPPORTED_YEARS = 3
"""Years for which a release line of Node is supported."""
SUPPORT_LEFT_MIN = timedelta(days=90)
"""Support that a line must have left to be chosen for a new app."""
LTS_NAMES = (
    "argon", "boron", "carbon", "dubnium", "erbium", "fermium", "gallium", "hydrogen", "iron",
    "jod", "krypton", "lithium",
)  # fmt: skip
"""Names of the LTS lines 4, 6, 8 and so on."""

_UNBOUNDED: Version = (MAJOR_MAX, 0, 0)
_NUMBER = r"(?:\d{1,9}|[xX*])"
_PARTIAL = rf"[vV=\s]*{_NUMBER}?(?:\.{_NUMBER}){{0,2}}(?:[-+][\w.+-]*)?"
_COMPARATOR = re.compile(rf"(?P<sign>>=|<=|>|<|=|~>?|\^)?\s*(?P<version>{_PARTIAL})")
_HYPHEN = re.compile(rf"\s*({_PARTIAL})\s+-\s+({_PARTIAL})\s*")
_VERSION = re.compile(r"v?(\d{1,9})\.(\d{1,9})\.(\d{1,9})")


class NodeChoice(msgspec.Struct, frozen=True, kw_only=True, rename="camel", omit_defaults=True):
    """The version of Node for an app.

    :ivar version: such as ``22.20.0``; ``system`` is the machine's own.
    :ivar because: the reason, such as ``engines.node in package.json: ^22``.
    :ivar lacking: what was required but isn't available; usually empty.
    """

    version: str
    because: str = ""
    lacking: str = ""

    def __str__(self) -> str:
        which = "the system's Node.js" if self.version == SYSTEM else f"Node.js {self.version}"
        return f"{which} ({self.lacking or self.because})"


class NodeUse(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An installed version of Node.

    :ivar version: such as ``22.20.0``; ``system`` is the machine's own.
    :ivar apps: the apps that use it.
    :ivar shortcoming: why it isn't safe; empty if nothing is known.
    """

    version: str
    apps: tuple[str, ...]
    shortcoming: str = ""


class NodeUpdate(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The result of updating an app's Node.

    :ivar before: the previous version, or ``system``.
    :ivar after: the present version.
    """

    app: str
    before: str
    after: str


@dataclass(frozen=True)
class VersionRange:
    """A set of versions.

    :ivar intervals: half-open.
    """

    intervals: tuple[tuple[Version, Version], ...]

    def __contains__(self, version: Version) -> bool:
        return any(low <= version < high for low, high in self.intervals)

    def __and__(self, other: VersionRange) -> VersionRange:
        """Return the intersection."""
        pairs = ((one, two) for one in self.intervals for two in other.intervals)
        both = ((max(one[0], two[0]), min(one[1], two[1])) for one, two in pairs)
        joined: list[tuple[Version, Version]] = []
        for low, high in sorted((low, high) for low, high in both if low < high):
            if joined and low <= joined[-1][1]:
                joined[-1] = (joined[-1][0], max(high, joined[-1][1]))
            else:
                joined.append((low, high))
        return VersionRange(tuple(joined))

    def widened(self) -> VersionRange:
        """Extend each interval to the end of its major version, because minor versions are
        compatible.
        """
        return VersionRange(
            tuple((low, max(high, (low[0] + 1, 0, 0))) for low, high in self.intervals)
        )

    def majors(self) -> VersionRange:
        """Extend each interval to whole major versions."""
        ends = ((high[0] + any(high[1:]), 0, 0) for _, high in self.intervals)
        return VersionRange(
            tuple(((low[0], 0, 0), end) for (low, _), end in zip(self.intervals, ends, strict=True))
        )

    def distance(self, version: Version) -> int:
        """Return by how many major versions ``version`` misses the range."""
        return min(
            (
                max(low[0] - version[0], version[0] - high[0] + 1, 0)
                for low, high in self.majors().intervals
            ),
            default=MAJOR_MAX,
        )

    def and_newer(self) -> VersionRange:
        """Add all newer versions."""
        *older, newest = sorted(self.intervals)
        return VersionRange((*older, (newest[0], _UNBOUNDED)))


def parse_version(text: str) -> Version | None:
    """Parse the version at the start of ``text``, as ``node --version`` prints it."""
    match = _VERSION.match(text.strip())
    return (int(match[1]), int(match[2]), int(match[3])) if match else None


def format_version(version: Version) -> str:
    return ".".join(map(str, version))


# -- lines


def _first_year(major: int) -> int:
    """Return the year of a line's first release, which is in April for LTS lines."""
    return 2000 + major if major >= 27 else 2013 + major // 2


def is_lts(major: int, today: date) -> bool:
    """Whether a major version of Node.js has become an LTS line by ``today``.

    Up to 26 the even ones do, and from 27 on all of them, starting in October.
    """
    return (major % 2 == 0 or major >= 27) and today >= date(_first_year(major), 11, 1)


def end_of_life(major: int) -> date:
    """Return the day from which a major version of Node.js gets no security fixes."""
    if major % 2 and major < 27:  # it began in October
        return date(_first_year(major) + 1, 6, 1)
    return date(_first_year(major) + SUPPORTED_YEARS, 5, 1)


def security_warning(version: Version, safer: Version | None, today: date) -> str:
    """Return why a version isn't safe for an app; empty if nothing is known.

    :param safer: the newest version of the same major, if upgrading brings security fixes.
    """
    end = end_of_life(version[0])
    if today >= end:
        return f"no security fixes since {end:%B %Y}"
    return "" if safer is None else f"has vulnerabilities that are fixed in {format_version(safer)}"


def supported_lts(today: date) -> VersionRange:
    """Return all LTS lines that are still supported."""
    majors = (
        major
        for major in range(4, today.year - 2000 + 2)
        if is_lts(major, today) and today < end_of_life(major)
    )
    return VersionRange(tuple(((major, 0, 0), (major + 1, 0, 0)) for major in majors))


def best_version(wanted: VersionRange, versions: Iterable[Version], today: date) -> Version | None:
    """Return the newest version in ``wanted``, preferably an LTS version."""
    fitting = [version for version in versions if version in wanted]
    return max(fitting, key=lambda one: (is_lts(one[0], today), one), default=None)


def preferred_lts_majors(wanted: VersionRange, today: date) -> list[int]:
    """Return the LTS lines in ``wanted`` that stay supported for a while, the oldest first.

    This is the preference order for an app that doesn't pin a version: each new line removes APIs
    that packages in older lock files use, and those packages lack prebuilt native modules for it.
    """
    lasting = supported_lts(today) & supported_lts(today + SUPPORT_LEFT_MIN)
    return sorted(
        {
            major
            for low, high in (wanted & lasting).majors().intervals
            for major in range(low[0], high[0])
        }
    )


# -- ranges


def parse_range(text: str, today: date) -> VersionRange:
    """Parse an npm version range or an nvm alias.

    :raises ValueError: the text is neither.
    """
    text = text.strip()
    if len(text) > RANGE_LENGTH_MAX:
        raise ValueError("is too long")
    word = text.lower()
    if word in {"lts", "lts/*", "lts-*", "--lts", "stable"}:
        return supported_lts(today)
    if word in {"node", "latest", "current"}:
        return range_of_majors(*_newest_major(today))
    if word.startswith(("lts/", "lts-")):
        return _of_lts(word[4:], today)
    return VersionRange(tuple(filter(None, (_interval(part) for part in text.split("||")))))


def _newest_major(today: date) -> Collection[int]:
    """Return the candidates for the newest major version, allowing for a lagging mirror."""
    newest = max(major for major in range(4, 1000) if date(_first_year(major), 5, 1) <= today)
    return range(newest - 2, newest + 2)


def range_of_majors(*majors: int) -> VersionRange:
    """Return the range that covers the given major versions."""
    return VersionRange(tuple(((major, 0, 0), (major + 1, 0, 0)) for major in majors))


def _of_lts(name: str, today: date) -> VersionRange:
    """Return the range of ``lts/NAME``, or for ``lts/-1`` of the line before the newest."""
    if name in LTS_NAMES:
        return range_of_majors(4 + 2 * LTS_NAMES.index(name))
    lines = supported_lts(today).intervals
    if re.fullmatch(r"-\d", name) and int(name[1:]) < len(lines):
        return VersionRange((lines[-1 - int(name[1:])],))
    raise ValueError(f"has an unknown LTS name: {name}; known: {', '.join(LTS_NAMES)}")


def _interval(text: str) -> tuple[Version, Version] | None:
    """Return the interval that satisfies all comparators of ``text``; None if it is empty."""
    hyphen = _HYPHEN.fullmatch(text)
    if hyphen:
        low, high = _floor(_parts(hyphen[1])), _after(_parts(hyphen[2]))
        return (low, high) if low < high else None
    low, high, position = (0, 0, 0), _UNBOUNDED, 0
    text = text.strip().replace(",", " ")
    while position < len(text):
        match = _COMPARATOR.match(text, position)
        if match is None or match.end() == position:
            raise ValueError(f"{kinds.show_value(text)} isn't a Node.js version")
        one_low, one_high = comparator_interval(match["sign"] or "", match["version"])
        low, high = max(low, one_low), min(high, one_high)
        position = match.end()
        rest = text[position:]
        if rest and not rest[0].isspace() and rest[0] not in "<>=~^":
            raise ValueError(f"{kinds.show_value(text)} isn't a Node.js version")
        position += len(rest) - len(rest.lstrip())
    return (low, high) if low < high else None


def _parts(text: str) -> tuple[int, ...]:
    """Return a version's numbers up to the first wildcard."""
    numbers: list[int] = []
    for part in re.split(r"[-+]", text.strip("vV= \t"), maxsplit=1)[0].split("."):
        if not part.isdigit():
            break
        numbers.append(int(part))
    return tuple(numbers)


def _floor(parts: tuple[int, ...]) -> Version:
    major, minor, patch = (*parts, 0, 0, 0)[:3]
    return major, minor, patch


def _after(parts: tuple[int, ...]) -> Version:
    """Return the first version after those that begin with ``parts``."""
    return _floor((*parts[:-1], parts[-1] + 1)) if parts else _UNBOUNDED


def comparator_interval(sign: str, version: str) -> tuple[Version, Version]:
    """Return the half-open version interval for a semver comparator; ignore pre-releases."""
    parts = _parts(version)
    match sign:
        case ">":
            return _after(parts), _UNBOUNDED
        case ">=":
            return _floor(parts), _UNBOUNDED
        case "<":
            return (0, 0, 0), _floor(parts)
        case "<=":
            return (0, 0, 0), _after(parts)
        case "~" | "~>":
            return _floor(parts), _after(parts[:2])
        case "^":
            first = next((at for at, number in enumerate(parts) if number), len(parts) - 1)
            return _floor(parts), _after(parts[: first + 1])
        case _:
            return _floor(parts), _after(parts)


def _node(value: Any) -> str:
    if isinstance(value, int) and not isinstance(value, bool):
        value = str(value)
    text: str = kinds.TEXT.parse(value).strip()
    if text != SYSTEM and not parse_range(text, date(2100, 1, 1)).intervals:
        raise ValueError(f"{kinds.show_value(text)} matches no Node.js version")
    return text


NODE_VERSION = kinds.ValueType(
    _node,
    "versions such as 22, >=20 <23 or lts, or system for the system's Node.js",
    {"type": "string", "maxLength": RANGE_LENGTH_MAX},
)


def _choice(value: Any) -> NodeChoice:
    try:
        return msgspec.convert(value, NodeChoice)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None


NODE_CHOICE = kinds.ValueType(_choice, "the version that ood chose", {"type": "object"})
