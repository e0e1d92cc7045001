"""Finds the security patches that an app would lose by returning to another release."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from ood.common import userfiles
from ood.deploy.core.pinning import LOCK_BYTES_MAX, LockedVersions, locked_versions, pins_for
from ood.detect.building.managers import LOCK_FILES
from ood.model.data.tables import abbreviate_names
from ood.model.deployment.release import Release, releases_before
from ood.model.deployment.side_effects import Loss
from ood.model.security.vulnerabilities import PackageFix


class Version(NamedTuple):
    """A release of an app, or else its own directory.

    :ivar directory: where it runs; that may not exist on this server.
    """

    record: Release | None
    directory: str

    @property
    def name(self) -> str:
        return self.record.name if self.record else ""


def dropped_patches(
    name: str, releases: Sequence[Release], now: Version, then: Version, waived: Collection[str]
) -> list[Loss]:
    """Return the loss of the patches made since the version ``then``, if it needs any. This blocks.

    :param waived: the advisories that the administrator has acknowledged.
    """
    if now.record is None:
        return []
    between = (each for each in releases_before(now.name, releases) if each.name > then.name)
    made = {fix for release in (now.record, *between) for fix in release.fixes}
    wanted = {fix for fix in made if not (fix.advisories and {*fix.advisories} <= {*waived})}
    lost = wanted and _needed(then, wanted) - _needed(now, wanted)
    if not lost:
        return []
    packages = abbreviate_names(sorted({fix.package for fix in lost}))
    return [Loss(name, "patches", f"it is vulnerable again, without its patch for {packages}")]


def _needed(version: Version, fixes: set[PackageFix]) -> set[PackageFix]:
    """Return the fixes that a version lacks, judging by its lock file or else by its record."""
    if locked := _locked(version):
        return {fix for fix in fixes if pins_for([fix], locked)}
    return fixes.difference(version.record.fixes if version.record else ())


def _locked(version: Version) -> LockedVersions:
    directory = Path(version.directory)
    workspace = (above for above in directory.parents if version.name in above.parts)
    for place in (directory, *workspace):
        for file in LOCK_FILES:
            with suppress(OSError):
                text = userfiles.read_file(place / file, LOCK_BYTES_MAX).decode(errors="replace")
                if locked := locked_versions(file, text):
                    return locked
    return {}
