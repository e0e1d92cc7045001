"""Reads answers of the bulk advisory endpoint, and matches them with a package's versions."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from itertools import groupby

import msgspec

from ood.audit.core.scan import Advisory, AffectedPackage, VersionSpan
from ood.model.security.vulnerabilities import ADVISORY_ID, CRITICAL, SEVERITIES
from ood.model.values import semver

TEXT_CHARACTERS_MAX = 200
"""Longest title or URL: usual titles have 80 characters."""
UNRATED = "high"
"""The severity that npm assumes if there is none."""

MALICIOUS_CODE = "CWE-506"
_GITHUB = re.compile(r"GHSA(?:-[a-z0-9]{4}){3}")
_EFFECTS = {
    "an attacker can run programs on this server": {77, 78, 94, 95, 502},
    "an attacker can bypass the app's authentication": {285, 287, 288, 306, 862, 863},
    "an attacker can access the app's files": {22, 23},
    "an attacker can access the app's database": {89},
}
"""The worst case in plain words, by the numbers of the Common Weakness Enumeration."""


class _Score(msgspec.Struct, rename="camel"):
    vector_string: str | None = None


class AdvisoryRange(msgspec.Struct):
    """A security advisory for one range of a package's versions, as a registry sends it."""

    id: int | str
    vulnerable_versions: str | None = None
    severity: str | None = None
    title: str | None = None
    url: str | None = None
    cwe: list[str] | str | None = None
    cvss: _Score | None = None

    @property
    def name(self) -> str:
        """GitHub's name, which all ranges of an advisory share; otherwise the registry's."""
        found = _GITHUB.search(self.url or "") or ADVISORY_ID.search(str(self.id))
        return found[0] if found else "unnamed"

    @property
    def is_malware(self) -> bool:
        return MALICIOUS_CODE in (self.cwe or ()) or (self.title or "").startswith("Malware in ")

    def applies_to(self, version: str) -> bool:
        try:
            return semver.satisfies(version, self.vulnerable_versions or "*")
        except ValueError:
            return True  # the registry has sent it for one of our versions

    def advisory(self) -> Advisory:
        severity = (self.severity or "").lower().replace("medium", "moderate")
        severity = CRITICAL if self.is_malware else severity
        title = printable(self.title or self.name).rstrip(".")
        return Advisory(
            severity=severity if severity in SEVERITIES else UNRATED,
            title=title,
            effect=self._effect() or title,
            url=printable(self.url or ""),
            malware=self.is_malware,
        )

    def _effect(self) -> str:
        vector = (self.cvss.vector_string if self.cvss else None) or ""
        if not {"AV:N", "PR:N"} <= {*vector.split("/")} or not isinstance(self.cwe, list):
            return ""  # it takes more than a visitor has
        effects = (
            effect
            for effect, numbers in _EFFECTS.items()
            if any(f"CWE-{number}" in self.cwe for number in numbers)
        )
        return next(effects, "")


AdvisoriesByPackage = Mapping[str, Sequence[AdvisoryRange]]
"""Advisories by package."""


def printable(text: str) -> str:
    """Shorten a registry's text to one line without control characters."""
    shown = (letter if letter.isprintable() else " " for letter in text[:TEXT_CHARACTERS_MAX])
    return " ".join("".join(shown).split())


def matching_advisories(entries: Iterable[AdvisoryRange], version: str) -> frozenset[str]:
    """Return the names of the advisories that apply to a version of a package."""
    return frozenset(entry.name for entry in entries if entry.applies_to(version))


def describe_affected(
    package: str,
    version: str,
    entries: Sequence[AdvisoryRange],
    published: Sequence[str],
    *,
    development: bool,
) -> AffectedPackage:
    """Match a package's advisories against its installed and published versions.

    :param entries: the advisories for ``version`` and for all of ``published``.
    :param published: its stable versions; empty if they aren't known.
    """
    versions = sorted({version, *published}, key=semver.sort_key) if published else ()
    groups = groupby(
        versions, lambda other: (semver.release_line(other), matching_advisories(entries, other))
    )
    return AffectedPackage(
        package=package,
        version=version,
        development=development,
        advisories={entry.name: entry.advisory() for entry in entries},
        own=matching_advisories(entries, version),
        stretches=tuple(VersionSpan(next(group), names) for (_, names), group in groups),
        older=_before_malware(entries, versions, version) if versions else "",
    )


def _before_malware(entries: Sequence[AdvisoryRange], versions: Sequence[str], version: str) -> str:
    """Return the newest safe, compatible version before a malicious one; otherwise empty.

    A registry removes malware at once, but a newer version may take days.
    """
    if not any(entry.is_malware and entry.applies_to(version) for entry in entries):
        return ""
    critical = [entry for entry in entries if entry.advisory().severity == CRITICAL]
    older = reversed(versions[: versions.index(version)])
    compatible = (
        other for other in older if semver.release_line(other) == semver.release_line(version)
    )
    return next((other for other in compatible if not matching_advisories(critical, other)), "")
