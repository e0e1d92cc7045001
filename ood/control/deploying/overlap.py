"""Adds to a plan what the running app has shown: whether its workers can overlap."""

from __future__ import annotations

from ood.model.plan import OBSERVED, SETTING, Plan, PlanEntry, merge_plans


def with_overlap_entry(plan: Plan, objection: str) -> Plan:
    """Add ``overlap: false`` to a plan if old and new workers can't run at the same time.

    :param objection: why the old worker has to stop first; empty if it doesn't.
    """
    if not objection:
        return plan
    entry = PlanEntry(
        kind=SETTING,
        name="overlap",
        value="false",
        basis=OBSERVED,
        evidence=objection,
        setting="overlap",
    )
    return merge_plans(plan, Plan(entries=(entry,)))
