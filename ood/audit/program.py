"""The helper program that scans an app's packages as its user, and runs none of its code."""

from __future__ import annotations

import resource
import time
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress

from ood.audit.core import advisories
from ood.audit.core.npmrc import Registry, registry_of
from ood.audit.core.scan import AffectedPackage, ScanError, ScanRequest, ScanResult
from ood.audit.packages import Package, installed_packages, locked_packages
from ood.audit.registries import NoAdvisoriesError, RegistryClient, npm_settings
from ood.model.security.vulnerabilities import SEVERITIES
from ood.system.programs.protocol import HelperProgramError

MEMORY_BYTES_MAX = 1 << 30
"""Memory limit: twice the largest answer of a registry, with room to spare."""
VERSIONS_SECONDS_MAX = 60.0
"""Time for looking up fixed versions; the gravest vulnerabilities come first."""


def main(request: ScanRequest) -> ScanResult:
    """Scan an app's packages for vulnerabilities, under a memory limit."""
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    try:
        return scan(request)
    except ScanError as error:
        raise HelperProgramError(str(error)) from None


def scan(order: ScanRequest) -> ScanResult:
    """Look up an app's packages in their registries' security advisories.

    Each registry learns only of the packages that come from it.

    :raises ScanError: its packages or registries are unknown.
    """
    present = {} if order.is_static else installed_packages(order)
    packages = dict.fromkeys(locked_packages(order), True) | present
    if not packages:
        return ScanResult()
    settings = npm_settings(order)
    client, main_registry = RegistryClient(settings, order.env), registry_of(settings, "")
    by_registry: dict[Registry, dict[Package, bool]] = {}
    for package, development in packages.items():
        by_registry.setdefault(registry_of(settings, package[0]), {})[package] = development
    affected: list[AffectedPackage] = []
    skipped: set[str] = set()
    unanswered: set[str] = set()
    fault, is_unsupported = "", False
    for registry, own in by_registry.items():
        try:
            found, failure = _check(client, registry, own, present)
            affected, fault = affected + found, fault or failure
        except ScanError as error:
            if isinstance(error, NoAdvisoriesError) and registry != main_registry:
                skipped |= {name.partition("/")[0] for name, _ in own}
            else:
                fault, is_unsupported = str(error), isinstance(error, NoAdvisoriesError)
                unanswered |= {"@".join(package) for package in own}
    return ScanResult(
        packages=len(present or packages),
        affected=tuple(affected),
        unanswered=frozenset(unanswered),
        skipped=tuple(sorted(skipped)),
        fault=fault,
        is_unsupported=is_unsupported,
    )


def _check(
    client: RegistryClient,
    registry: Registry,
    packages: Mapping[Package, bool],
    present: Collection[Package],
) -> tuple[list[AffectedPackage], str]:
    """Return the affected ones among a registry's packages, and why their fixes are unknown.

    :param present: the packages on disk; for the others, only malware counts.
    """
    versions: dict[str, set[str]] = {}
    for name, version in packages:
        versions.setdefault(name, set()).add(version)
    answer = client.advisories(registry, versions)
    hit = [package for package in packages if _applies(answer, package, present)]
    hit.sort(key=lambda package: _urgency(answer[package[0]], development=packages[package]))
    deadline, fault = time.monotonic() + VERSIONS_SECONDS_MAX, ""
    published: dict[str, list[str]] = {}
    for name in dict.fromkeys(name for name, _ in hit):
        if time.monotonic() < deadline:
            with suppress(ScanError):  # the vulnerability is reported without its fix
                published[name] = client.versions(registry, name)
    try:  # an update may have vulnerabilities of its own, which the first answer omits
        more = client.advisories(registry, published) if published else {}
    except ScanError as error:
        more, published, fault = {}, {}, str(error)
    return [
        advisories.describe_affected(
            name,
            version,
            (*answer[name], *more.get(name, ())),
            published.get(name, ()),
            development=packages[name, version],
        )
        for name, version in hit
    ], fault


def _applies(
    answer: advisories.AdvisoriesByPackage, package: Package, present: Collection[Package]
) -> bool:
    entries = answer.get(package[0], ())
    relevant = (entry for entry in entries if entry.is_malware or package in present)
    return bool(advisories.matching_advisories(relevant, package[1]))


def _urgency(entries: Sequence[advisories.AdvisoryRange], *, development: bool) -> tuple[bool, int]:
    return min(
        (development and not entry.is_malware, SEVERITIES.index(entry.advisory().severity))
        for entry in entries
    )
