"""Derives vulnerabilities, findings and the smallest patches from affected packages."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import groupby
from shlex import quote

from ood.audit.core.scan import Affected
from ood.model.security.findings import HOLE, UNCHECKED, Finding
from ood.model.security.vulnerabilities import (
    CRITICAL,
    SEVERITIES,
    AuditReport,
    Fix,
    Hole,
    after_malware,
    fixed_version,
)
from ood.model.values import semver

FINDINGS_MAX = 10
"""Packages to show in the status of one app; ``ood audit`` has all."""


def holes(
    packages: Iterable[Affected], acknowledged: Collection[str], since: Mapping[str, str]
) -> tuple[Hole, ...]:
    """Return all holes, the gravest first.

    :param since: when holes were first found, by their key.
    """
    found = []
    for package in packages:
        for name in package.own:
            advisory = package.advisories[name]
            updates = list(_updates(package, package.version, {name}))
            older = package.older if advisory.malware else ""
            fixed_in = _within_line(updates, package.version) or older
            hole = Hole(
                package=package.package,
                version=package.version,
                advisory=name,
                severity=advisory.severity,
                title=advisory.title,
                effect=advisory.effect,
                url=advisory.url,
                fixed_in=fixed_in,
                remedy="" if fixed_in else _remedy(package, updates),
                development=package.development and not advisory.malware,
                malware=advisory.malware,
                acknowledged=name in acknowledged,
                since=since.get(f"{package.package} {name}", ""),
            )
            found.append(hole)
    return tuple(sorted(found, key=_rank))


def _rank(hole: Hole) -> tuple[bool, int, str, str, str]:
    severity = SEVERITIES.index(hole.severity)
    return not hole.is_open, severity, hole.package, hole.version, hole.advisory


def _updates(package: Affected, version: str, closing: Collection[str]) -> Iterator[str]:
    """Yield newer versions that close the given holes and bring no new critical one."""
    new = package.advisories.keys() - package.own
    avoided = {*closing, *(name for name in new if package.advisories[name].severity == CRITICAL)}
    for stretch in package.stretches:
        is_newer = semver.order(stretch.first) > semver.order(version)
        if is_newer and avoided.isdisjoint(stretch.advisories):
            yield stretch.first


def _within_line(updates: Iterable[str], version: str) -> str:
    smallest = next(iter(updates), "")
    return smallest if smallest and semver.line(smallest) == semver.line(version) else ""


def _remedy(package: Affected, updates: Sequence[str]) -> str:
    if updates:
        return (
            f"No {semver.line(package.version)}.x version has a patch: a developer has to upgrade "
            f"to {updates[0]}"
        )
    if package.stretches:
        return "No patch is available yet"
    return "No patched version is known"


def fixes(packages: Iterable[Affected], found: Sequence[Hole]) -> tuple[Fix, ...]:
    """Return the updates for the critical holes; if none has one, for the other open holes.

    An urgent update shouldn't fail because of a package that could have waited.
    """
    closable = [hole for hole in found if hole.is_open and hole.fixed_in]
    wanted: dict[tuple[str, str], list[str]] = {}
    for hole in [hole for hole in closable if hole.is_urgent] or closable:
        wanted.setdefault((hole.package, hole.version), []).append(hole.advisory)
    made = (
        fix
        for package in packages
        for fix in _fixes(package, wanted.get((package.package, package.version), ()))
    )
    return tuple(dict.fromkeys(made))


def _fixes(package: Affected, wanted: Sequence[str]) -> Iterator[Fix]:
    """Yield a fix for each affected stretch of the line: a repository may move to any of them."""
    closing: set[str] = set()
    for name in wanted:  # there may be no version that closes all
        if _within_line(_updates(package, package.version, {*closing, name}), package.version):
            closing.add(name)
    left = (name for name in wanted if name not in closing and package.advisories[name].malware)
    if package.older and (names := tuple(left)):
        first, older = package.version, package.older
        yield Fix(package=package.package, first=first, version=older, advisories=names)
        return
    last = ""
    for stretch in package.stretches:
        in_line = semver.line(stretch.first) == semver.line(package.version)
        if in_line and closing & stretch.advisories:
            version = _within_line(_updates(package, stretch.first, closing), stretch.first)
            if version and version != last:
                last = version
                yield Fix(
                    package=package.package,
                    first=stretch.first,
                    version=version,
                    advisories=tuple(sorted(closing)),
                )


def findings(report: AuditReport, failing_since: str, *, running: bool) -> tuple[Finding, ...]:
    """Return a finding for each package with critical holes, and one if the check has failed."""
    urgent = (hole for hole in report.holes if hole.is_urgent)
    packages = groupby(urgent, lambda hole: (hole.package, hole.version))
    found = [finding(report, list(group), running=running) for _, group in packages][:FINDINGS_MAX]
    if report.fault:
        unchecked = Finding(
            kind=UNCHECKED,
            subject="packages",
            since=report.checked or failing_since,
            cause=f"{report.unchecked}.",
            command=f"ood audit {quote(report.app)}",
            urgent=False,
        )
        found.append(unchecked)
    return tuple(found)


def finding(report: AuditReport, group: Sequence[Hole], *, running: bool = True) -> Finding:
    """Describe the critical holes of one version of a package."""
    hole = min(
        group, key=lambda hole: (not hole.malware, not hole.fixed_in, hole.effect == hole.title)
    )
    version = fixed_version(report.fixes, hole.package, hole.version) if hole.fixed_in else ""
    number = (
        "a critical vulnerability:"
        if len(group) == 1
        else f"{len(group)} critical vulnerabilities, including:"
    )
    remedy = f"Fixed in {version}" if version else hole.remedy
    quoted, cause = quote(report.app), f"has {number} {hole.effect}. {remedy}"
    if hole.malware:
        remedy = f"Replace it with {version}" if version else "Have a developer replace it"
        cause = f"is malware. {remedy}, then {after_malware(report.app)}"
    return Finding(
        kind=HOLE,
        subject=hole.package,
        since=min(other.since for other in group),
        cause=f"{hole.package} {hole.version} {cause}.",
        command=f"ood update {quoted} --security" if version else f"ood audit {quoted}",
        urgent=running or hole.malware,
    )
