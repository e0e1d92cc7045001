"""Completes the table of an app's variables with what sets them."""

from __future__ import annotations

from collections.abc import Container

from msgspec.structs import replace

from ood.deploy.planning.situation import Situation
from ood.detect.facts import Facts
from ood.model.plan import SECRET, VARIABLE, Plan
from ood.model.secrecy.settings import mask_comment, mask_setting
from ood.model.secrecy.values import Form
from ood.model.variable_table import BY_OOD, BY_SETTING, VariableRow


def variable_table(
    facts: Facts, given: Container[str], supplied: Container[str]
) -> tuple[VariableRow, ...]:
    """Return the rows without secrets; those with neither a value nor a default come first.

    :param given: the variables in the settings of the administrator or the project.
    :param supplied: those that ood sets.
    """
    rows = (
        replace(
            row,
            default=mask_setting(f"env.{row.name}", row.default, Form.KEY),
            example=mask_setting(f"env.{row.name}", row.example, Form.KEY),
            comment=mask_comment(row.name, row.comment, (row.default, row.example)),
            set_by=BY_SETTING
            if row.name in given
            else BY_OOD
            if row.name in supplied
            else row.set_by,
        )
        for row in facts.variables.listed
    )
    return tuple(sorted(rows, key=lambda row: (bool(row.set_by), bool(row.default))))


def planned_variable_table(situation: Situation, plan: Plan) -> tuple[VariableRow, ...]:
    """Return the table of a release in the making; a recipe has settled its app's variables."""
    if situation.app.recipe:
        return ()
    supplied = {entry.name for entry in plan.entries if entry.kind in {VARIABLE, SECRET}}
    rows = variable_table(situation.facts, {*situation.app.env, *situation.configured}, supplied)
    before = situation.current_facts
    if before is None or before.failure:
        return rows
    known = {row.name for row in before.variables.listed}
    if (pages := situation.facts.build.frontend) and not before.build.frontend:
        # Facts that were found again after an upgrade of ood lack the front end.
        known |= {row.name for row in rows if row.evidence.startswith(pages.recipe.directory)}
    return tuple(replace(row, is_new=row.name not in known) for row in rows)
