"""Adds to a plan what the running app has shown: whether its workers can overlap."""

from __future__ import annotations

from ood.model.plan import OBSERVED, SETTING, Entry, Plan, merged


def with_overlap(plan: Plan, objection: str) -> Plan:
    """:param objection: why the old worker has to stop first; empty if it doesn't."""
    if not objection:
        return plan
    entry = Entry(
        kind=SETTING,
        name="overlap",
        value="false",
        basis=OBSERVED,
        evidence=objection,
        setting="overlap",
    )
    return merged(plan, Plan(entries=(entry,)))
