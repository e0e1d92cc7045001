"""The plan of a release, also of one from before plans were stored."""

from __future__ import annotations

from ood.model.nodeversions import SYSTEM, NodeChoice
from ood.model.plan import (
    DECLARED,
    NODE,
    Entry,
    Plan,
)
from ood.model.release import Release

EARLIER = "set up by an earlier version of ood"


def node_entry(choice: NodeChoice | None) -> Entry:
    choice = choice or NodeChoice(version=SYSTEM, because="the machine's own")
    evidence = choice.lacking or choice.because
    return Entry(kind=NODE, value=choice.version, basis=DECLARED, evidence=evidence, setting="node")


def recorded_plan(release: Release) -> Plan:
    return release.plan
