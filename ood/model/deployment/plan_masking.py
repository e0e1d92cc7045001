"""Hides credentials that are written into the commands of a plan."""

from __future__ import annotations

import re
from typing import TypeVar

from msgspec import structs

from ood.errors import mask_credentials
from ood.model.plan import Plan, PlanChanges, PlanEntry
from ood.model.project_config import SECRET_NAME

P = TypeVar("P", bound=Plan)

_ASSIGNMENT = re.compile(r"""\b(\w+)=('[^']*'|"[^"$`]*"|[^\s"'$`;&|{][^\s;&|$`]*)""")
"""A variable or option with a literal value. Masking a substitution would hide a command."""


def mask_plan(plan: P) -> P:
    """Return a deployment plan with its credentials masked, for display.

    The stored plan stays unmasked, so that it can be compared with the next one.
    """
    fields = {"entries": tuple(map(_masked, plan.entries))}
    if isinstance(plan, PlanChanges):
        fields["removed"] = tuple(map(_masked, plan.removed))
    return structs.replace(plan, **fields)


def _masked(entry: PlanEntry) -> PlanEntry:
    value = _ASSIGNMENT.sub(
        lambda match: f"{match[1]}=***" if SECRET_NAME.search(match[1]) else match[0], entry.value
    )
    return structs.replace(entry, value=mask_credentials(value))
