"""Shows in the plan what an app's recipe has set."""

from __future__ import annotations

from collections.abc import Iterator

from msgspec import structs

from ood.deploy.planning.serving import START_KEYS, shown_value
from ood.deploy.planning.situation import Situation
from ood.model.apps.recipes import AppliedRecipe
from ood.model.plan import (
    COMMANDS,
    DECLARED,
    EDIT,
    FROM_RECIPE,
    NODE,
    SECRET,
    SETTING,
    Plan,
    PlanEntry,
    merge_plans,
)
from ood.model.plan_findings import plan_advice
from ood.model.values.placeholders import DATABASE
from ood.text.sizes import format_size


def with_recipe_entries(plan: Plan, situation: Situation, free_bytes: int) -> Plan:
    """Add the recipe's settings to a plan, and warn if a new app won't fit into memory."""
    recipe = situation.app.recipe
    if recipe is None:
        return plan
    own = {f"{EDIT}:app-files"}
    if situation.is_from_recipe(NODE):
        own.add(NODE)
    entries = [
        structs.replace(entry, evidence=FROM_RECIPE) if entry.key in own else entry
        for entry in plan.entries
    ]
    findings = plan.findings
    if situation.is_first and recipe.memory > free_bytes:
        text = (
            f"{recipe.title} needs about {format_size(recipe.memory)} of memory, but only "
            f"{format_size(free_bytes)} is available. Add memory, or stop other apps."
        )
        findings = (
            plan_advice("too_little_memory", text, done_by=["running"], warning=True),
            *findings,
        )
    entries += _entries(situation, recipe)
    return merge_plans(Plan(entries=tuple(entries), findings=findings))


def _entries(situation: Situation, recipe: AppliedRecipe) -> Iterator[PlanEntry]:
    app = situation.app
    memory = f", which needs {format_size(recipe.memory)} of memory" if recipe.memory else ""
    yield _setting("source", app.source, f"{FROM_RECIPE} for {recipe.title}{memory}")
    for key in recipe.settings:
        has_row = key not in {NODE, *COMMANDS, *START_KEYS}
        if has_row and (declared := situation.declared(key)):
            yield _setting(key, declared.value, declared.evidence)
    for name, value in app.env.items():
        key = f"env.{name}"
        if name in recipe.secrets:
            evidence = f"{FROM_RECIPE}, generated"
            yield PlanEntry(kind=SECRET, name=name, basis=DECLARED, evidence=evidence, setting=key)
        elif name in recipe.env and value != recipe.env[name]:
            yield _setting(key, "***", f"your setting {key}")
        elif name in recipe.env and not DATABASE.search(value):
            yield _setting(key, value, FROM_RECIPE)


def _setting(key: str, value: object, evidence: str) -> PlanEntry:
    shown = shown_value(value)
    return PlanEntry(
        kind=SETTING, name=key, value=shown, basis=DECLARED, evidence=evidence, setting=key
    )
