"""Reads a release's stored plan, or reconstructs it for a release that predates plans."""

from __future__ import annotations

from collections.abc import Iterator

from ood.detect.core.plan import Server, Site
from ood.detect.core.project import string_entries
from ood.model.apps.types import STATIC
from ood.model.deployment.release import Release
from ood.model.plan import (
    DECLARED,
    NODE,
    OBSERVED,
    RELEASE,
    START,
    VARIABLE,
    Plan,
    PlanEntry,
    merge_plans,
)
from ood.model.secrecy.settings import mask_setting
from ood.model.values.node_versions import SYSTEM, NodeChoice

EARLIER = "set up by an earlier version of ood"


def node_entry(choice: NodeChoice | None) -> PlanEntry:
    """Return the plan entry for the chosen Node.js version; None means the system's."""
    choice = choice or NodeChoice(version=SYSTEM, because="installed on the system")
    evidence = choice.lacking or choice.because
    return PlanEntry(
        kind=NODE, value=choice.version, basis=DECLARED, evidence=evidence, setting="node"
    )


def recorded_plan(release: Release) -> Plan:
    """Return a release's stored plan, or reconstruct it if the release predates plans."""
    if release.plan.entries:
        return release.plan
    entries = (
        PlanEntry(
            kind=kind, name=name, value=value, basis=OBSERVED, evidence=EARLIER, setting=setting
        )
        for kind, name, value, setting in _decisions(release)
    )
    return merge_plans(Plan(entries=(node_entry(release.node), *entries)))


def _decisions(release: Release) -> Iterator[tuple[str, str, str, str]]:
    """Yield the kind, name, value and setting of each plan entry of an old release."""
    found = release.found
    if found.get("type") == STATIC:
        yield START, "", Site(found.get("root", "")).command(), "startCommand"
    elif script := found.get("script", release.script):
        server = Server(script, found.get("interpreter", "node"), tuple(found.get("args", ())))
        yield START, "", server.command(), "startCommand"
    if release.tables is not None and release.tables.step in {"migrates", "adapts"}:
        yield RELEASE, "", "its migrations", "releaseCommand"
    for name, value in string_entries(found.get("env")).items():
        yield VARIABLE, name, mask_setting(f"env.{name}", value), f"env.{name}"
