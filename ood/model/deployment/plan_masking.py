"""Hides the secrets in the plan that a deployment logs."""

from __future__ import annotations

from typing import TypeVar

from msgspec import structs

from ood.errors import mask_credentials
from ood.model.plan import (
    BUILD,
    FILES_IN,
    INSTALL,
    RELEASE,
    SETTING,
    START,
    YOUR_SETTING,
    Plan,
    PlanChanges,
    PlanEntry,
)
from ood.model.secrecy.settings import mask_setting
from ood.model.secrecy.values import Form

P = TypeVar("P", bound=Plan)


def mask_plan(plan: P) -> P:
    """Return a deployment plan with its keys and passwords masked, for a log.

    The stored plan stays unmasked, so that it can be compared with the next one.
    """
    fields = {"entries": tuple(map(_masked, plan.entries))}
    if isinstance(plan, PlanChanges):
        fields["removed"] = tuple(map(_masked, plan.removed))
    return structs.replace(plan, **fields)


def _masked(entry: PlanEntry) -> PlanEntry:
    value = entry.value
    if entry.kind in {INSTALL, BUILD, RELEASE, START} and not value.startswith(FILES_IN):
        value = mask_setting(f"{entry.kind}Command", value, Form.KEY)
    elif entry.kind == SETTING and entry.evidence.startswith(YOUR_SETTING):
        value = mask_setting(entry.name, value, Form.KEY)
    return structs.replace(entry, value=mask_credentials(value))
