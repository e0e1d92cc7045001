"""Connects an app that ood has recognized, such as Ghost, to the database that was asked for."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from msgspec import structs

from ood.deploy.planning.situation import Situation
from ood.detect.core.project import string_entries
from ood.detect.databases.facts import DatabaseAccess, LoginVariable
from ood.model.data.engines import REDIS, SQLITE, TITLES
from ood.model.logins import DATABASE
from ood.model.plan import DECLARED
from ood.model.plan_findings import PlanFinding, plan_advice
from ood.model.values import placeholders
from ood.recipes.shipped import recipe_for_package


def _databases(situation: Situation) -> Mapping[str, Mapping[str, str]]:
    recipe = recipe_for_package(situation.facts.build.application)
    return recipe.databases if recipe and not situation.app.recipe else {}


def _server_variables(situation: Situation) -> tuple[str, Mapping[str, str]]:
    """Return the app's engine and its variables, if any. An app with data keeps its database."""
    earlier = situation.current or next(iter(situation.records), None)
    had = string_entries(earlier.found.get("env")) if earlier else {}
    asked = situation.order.answers.get(DATABASE, "").split(",")
    is_new = earlier is None and situation.is_first
    for engine, env in _databases(situation).items():
        if engine in {SQLITE, REDIS} or f"{DATABASE}:{engine}" in situation.skipped:
            continue
        if is_new and engine in asked and env.keys().isdisjoint(situation.app.env):
            return engine, env
        kept = {name: had[name] for name in env if name in had}
        if engine in situation.engines and any(f"{{{engine}." in text for text in kept.values()):
            return engine, kept
    return "", {}


def with_known_database(situation: Situation) -> Situation:
    """Add the variables for the app's database server to the facts."""
    engine, env = _server_variables(situation)
    if not engine:
        return situation
    variables = tuple(
        LoginVariable(name, _part(value), value, "the app's documentation", DECLARED)
        for name, value in env.items()
    )
    known = situation.facts.databases
    accesses = {**known.accesses, engine: DatabaseAccess(variables=variables)}
    databases = structs.replace(known, accesses=accesses, uses_sqlite=False)
    return replace(situation, facts=structs.replace(situation.facts, databases=databases))


def _part(value: str) -> str:
    found = placeholders.DATABASE.search(value)
    return found[0].strip("{}").partition(".")[2] if found else ""


def sqlite_variables(situation: Situation) -> Mapping[str, str]:
    """Return the variables with which the app uses SQLite; none of them is secret."""
    return _databases(situation).get(SQLITE, {})


def sqlite_warning(situation: Situation, engine: str) -> PlanFinding | None:
    """Warn if the app stays on SQLite although it has a database of ``engine``."""
    env = sqlite_variables(situation)
    if engine == REDIS or not env or uses_database_server(situation):
        return None
    if env.keys() & {*situation.app.env, *situation.configured, *situation.facts.variables.files}:
        return None
    text = f"The app uses SQLite, not its {TITLES.get(engine, engine)} database."
    if wanted := _databases(situation).get(engine):
        values = ", ".join(f"{name}={value}" for name, value in wanted.items())
        text += f" To switch, export its data, set {values}, and import the data."
    return plan_advice(
        "stays_on_sqlite",
        text,
        subject=engine,
        done_by=[f"env.{name}" for name in env],
        warning=True,
    )


def uses_database_server(situation: Situation) -> bool:
    return bool(_server_variables(situation)[0])
