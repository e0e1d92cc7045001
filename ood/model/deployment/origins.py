"""Tells which source has declared a release's settings, and so may also end them."""

from __future__ import annotations

from ood.model.deployment.release import Release
from ood.model.plan import Declaration

PROCFILE = "Procfile"
ARCHIVE, ARTIFACT = PACKED = ("an archive", "a prebuilt artifact")
"""The origins of sources that are packed for each deployment, and may lack a file by mistake."""


def origin_of(release: Release) -> str:
    """Return a release's ``origin``, even if an older ood has recorded none."""
    return release.origin or (ARTIFACT if release.prebuilt else without_ref(release.source))


def without_ref(source: str) -> str:
    """Reduce a source, as releases show it, to what all of its versions have in common."""
    if source.startswith("npm:"):
        return "npm"
    return source.partition(" ")[0].replace("***@", "").removeprefix("file://")


def declaration_of(release: Release, key: str) -> Declaration:
    """Return where a key of a release's ``config`` was declared."""
    return release.carried.get(key) or Declaration(origin_of(release), release.config_file)
