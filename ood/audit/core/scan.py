"""The request and the result of a vulnerability scan."""

from __future__ import annotations

from collections.abc import Mapping

import msgspec


class ScanError(Exception):
    """A vulnerability scan can't be completed; the message says why, without secrets."""


class ScanRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request to scan one app's packages for vulnerabilities.

    :ivar top: the release's directory; empty for an app in its own directory.
    :ivar directory: the app's working directory.
    :ivar script: its file, or its script in package.json.
    :ivar arguments: the other words of its command.
    :ivar imported: the packages that its code loads.
    :ivar package_directories: those with its code that have their own package.json.
    :ivar env: the variables with which its packages are installed.
    :ivar node: the path of its Node, beside which are npm's global settings.
    :ivar is_static: whether only its build has used packages.
    """

    top: str = ""
    directory: str
    script: str = ""
    arguments: tuple[str, ...] = ()
    imported: tuple[str, ...] = ()
    package_directories: tuple[str, ...] = ()
    env: Mapping[str, str] = {}
    node: str = ""
    is_static: bool = False


class Advisory(msgspec.Struct, frozen=True, kw_only=True):
    """The description of a published vulnerability."""

    severity: str
    title: str
    effect: str = ""
    url: str = ""
    malware: bool = False


class VersionSpan(msgspec.Struct, frozen=True, array_like=True):
    """A run of compatible package versions to which the same security advisories apply."""

    first: str
    advisories: frozenset[str]


class AffectedPackage(msgspec.Struct, frozen=True, kw_only=True):
    """An installed package that has known vulnerabilities.

    :ivar advisories: those of any of its versions, by name.
    :ivar own: those of the installed version.
    :ivar stretches: all its versions, ascending; empty if they aren't known.
    :ivar older: if it is malware, the newest compatible version before it that is safe.
    """

    package: str
    version: str
    development: bool = False
    advisories: Mapping[str, Advisory]
    own: frozenset[str]
    stretches: tuple[VersionSpan, ...] = ()
    older: str = ""


class ScanResult(msgspec.Struct, frozen=True, kw_only=True):
    """The outcome of scanning one app's packages for vulnerabilities.

    :ivar packages: the number of installed packages.
    :ivar unanswered: the packages, as ``NAME@VERSION``, for which a registry failed.
    :ivar skipped: scopes whose own registry has no advisories.
    :ivar fault: why the result is incomplete.
    :ivar is_unsupported: whether the reason is a registry without advisories.
    """

    packages: int = 0
    affected: tuple[AffectedPackage, ...] = ()
    unanswered: frozenset[str] = frozenset()
    skipped: tuple[str, ...] = ()
    fault: str = ""
    is_unsupported: bool = False
