"""Known vulnerabilities in apps' packages, and the updates that patch them."""

from __future__ import annotations

import re
from collections.abc import Iterable
from shlex import quote

import msgspec

from ood.errors import Remedy
from ood.model.values import kinds, semver

CRITICAL = "critical"
SEVERITIES = (CRITICAL, "high", "moderate", "low", "info")
"""The gravest first."""
ADVISORY_ID = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,63}")
PACKAGE_NAME = re.compile(r"(?:@[\w~-][\w.~-]{0,99}/)?[\w~-][\w.~-]{0,213}", re.ASCII)

_ADVISORY = kinds.checked_text(ADVISORY_ID.fullmatch, "is not an advisory ID", "")
ADVISORIES = kinds.list_of(_ADVISORY.parse, "advisories such as GHSA-9qr9-h5gf-34mp")


class Vulnerability(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An advisory that applies to an installed package.

    :ivar advisory: its name, such as ``GHSA-9qr9-h5gf-34mp``.
    :ivar severity: ``critical``, ``high``, ``moderate``, ``low`` or ``info``.
    :ivar effect: what the vulnerability allows, in plain words; otherwise the title.
    :ivar fixed_in: the smallest update within the major version that patches it; for malware
        without one, the newest clean version before it. May be empty.
    :ivar remedy: why there is no such update; empty if there is one.
    :ivar development: whether only development tools use the package; never set for malware,
        which runs during the build.
    :ivar acknowledged: whether an admin has accepted it.
    :ivar since: when it was first found, RFC 3339 in UTC.
    :ivar malware: whether the package itself is malicious.
    """

    package: str
    version: str
    advisory: str
    severity: str
    title: str
    effect: str = ""
    url: str = ""
    fixed_in: str = ""
    remedy: str = ""
    development: bool = False
    acknowledged: bool = False
    since: str = ""
    malware: bool = False

    @property
    def is_open(self) -> bool:
        """Whether it concerns the running app, and nobody has accepted it."""
        return not (self.development or self.acknowledged)

    @property
    def is_urgent(self) -> bool:
        return self.is_open and self.severity == CRITICAL

    @property
    def key(self) -> str:
        """An identifier that stays the same across versions of the package."""
        return f"{self.package} {self.advisory}"


class PackageFix(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """A security update: replaces a package's versions from ``first`` up to ``version``.

    If ``version`` is older than ``first``, it replaces only that.

    :ivar advisories: the vulnerabilities that this patches.
    """

    package: str
    first: str
    version: str
    advisories: tuple[str, ...] = ()


class AuditReport(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app's known vulnerabilities.

    :ivar checked: time of the last complete check, RFC 3339 in UTC; absent if there was none.
    :ivar fault: why the last check failed, so that vulnerabilities may be missing; empty if it
        didn't.
    :ivar pending: whether the fault is only that the current packages await their scan.
    :ivar unsupported: whether the fault is a registry without advisories, so that no retry helps.
    :ivar packages: number of packages that were found.
    :ivar skipped: scopes whose own registry has no advisories.
    :ivar holes: the vulnerabilities, the gravest first.
    :ivar fixes: the changes that a security update would make.
    """

    app: str
    checked: str | None = None
    fault: str = ""
    packages: int = 0
    skipped: tuple[str, ...] = ()
    holes: tuple[Vulnerability, ...] = ()
    fixes: tuple[PackageFix, ...] = ()
    pending: bool = False
    unsupported: bool = False

    @property
    def unchecked(self) -> str:
        """A sentence that says since when the result is incomplete, and why."""
        since = f"since {self.checked[:16].replace('T', ' ')} UTC" if self.checked else "yet"
        return f"not scanned for vulnerabilities {since}: {self.fault}"


def fixed_version(fixes: Iterable[PackageFix], package: str, version: str) -> str:
    """Return a package's version after applying ``fixes``; unchanged if none applies."""
    own = [fix for fix in fixes if fix.package == package]
    for fix in sorted(own, key=lambda fix: semver.sort_key(fix.version)):
        if semver.sort_key(fix.first) <= semver.sort_key(version) < semver.sort_key(fix.version):
            version = fix.version
    return next((fix.version for fix in own if fix.first == version), version)


def malware_advice(app: str) -> Remedy:
    """Return what to do once malware is removed."""
    return Remedy(
        "rotate the secrets that it could read: by hand, external ones such as registry tokens "
        "and deploy keys, and the app's own with",
        f"ood rotate-secrets {quote(app)}",
    )
