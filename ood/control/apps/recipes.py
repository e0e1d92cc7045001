"""Turns ``app:NAME`` into an npm source and ordinary settings for a new app."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

import msgspec

from ood.control.settings.provenance import PERSISTENT_KEY, SCRIPT
from ood.detect.building.facts import START_COMMAND
from ood.errors import Fault, InvalidError
from ood.model.access.privacy import with_password_hint
from ood.model.apps.recipes import RECIPE
from ood.model.data.engines import REDIS, SQLITE
from ood.model.deployment.release import DeployOrder
from ood.model.document import App
from ood.model.logins import ASK, DATABASE, NONE
from ood.model.plan import SECRET, SKIP
from ood.model.schema import APP_KEYS
from ood.model.secret_values import new_secret_value
from ood.recipes.checks import check_recipe
from ood.recipes.format import PREFIX, Recipe, is_path, split_source, to_recipe
from ood.recipes.revisions import record_of, stored_form, without_credentials
from ood.recipes.shipped import catalog


class NewApp(NamedTuple):
    """The first deployment and the settings of a new app.

    :ivar note: advice for the administrator, once the app exists.
    """

    order: DeployOrder
    values: Mapping[str, Any]
    note: str = ""


def find_recipe(order: DeployOrder, local: object) -> Recipe | None:
    """Return the recipe that an order's source names; None for any other source.

    :param local: the content of a recipe's file, if the client has sent one.
    :raises InvalidError: it is unknown or invalid.
    """
    if not (order.source or "").startswith(PREFIX):
        if local is not None:
            raise InvalidError([Fault(RECIPE, f"needs a source that begins with {PREFIX}")])
        return None
    name, _ = split_source(order.source or "")
    recipe = catalog().get(name.lower()) if local is None else to_recipe(name, local)
    if recipe is None:
        problem = "is a file, which only the command line reads" if is_path(name) else "is unknown"
        allowed = ", ".join(PREFIX + known for known in catalog())
        raise InvalidError([Fault("source", f"the recipe {name} {problem}", allowed)])
    check_recipe(name, recipe)
    return recipe


def apply_recipe(
    recipe: Recipe, wanted: NewApp, former: App | None, present: Collection[str]
) -> NewApp:
    """Complete what the administrator has asked for with a recipe.

    :param former: an app of the same name, usually deleted. If it ran the same package, the new one
        gets its data, and so keeps its secrets, its ref and its kind of database.
    :param present: the engines of that app's databases.
    :raises InvalidError: the recipe doesn't support the request.
    """
    order, given, source = wanted.order, stored_form(wanted.values), f"npm:{recipe.package}"
    usual, kept, skipped = recipe.database, {}, given.get(SKIP, ())
    former_ref = None
    if former is not None and f"{former.source}@".startswith(f"{source}@"):
        usual = next((one for one in (*present, SQLITE) if one in _main_engines(recipe)), usual)
        kept, former_ref = dict(former.env), former.ref
    engines = _engines(recipe, order.answers.get(DATABASE, ""), usual, skipped)
    record = record_of(recipe)
    settings = record.settings
    if SCRIPT in order.answers or given.keys() & {SCRIPT, START_COMMAND}:
        settings = {key: settings[key] for key in settings if key not in {SCRIPT, START_COMMAND}}
    env = stored_form(recipe.settings).get("env", {})
    for engine in engines:
        env |= recipe.databases.get(engine, {})
    secrets = {
        name: kept.get(name) or new_secret_value(name)
        for name in recipe.secrets
        if name not in given.get("env", {}) and f"{SECRET}:{name}" not in skipped
    }
    record = msgspec.structs.replace(
        record,
        settings=settings,
        env=without_credentials(env),
        secrets=tuple(secrets),
        local=recipe is not catalog().get(split_source(order.source or "")[0].lower()),
    )
    supplied = {**settings, "env": env | secrets, RECIPE: msgspec.to_builtins(record)}
    servers = ",".join(engine for engine in engines if engine != SQLITE) or NONE
    order = msgspec.structs.replace(
        order,
        source=source,
        ref=_version(order) or given.get("ref") or former_ref or record.ref,
        answers={**order.answers, DATABASE: servers},
    )
    note = with_password_hint(recipe.note, recipe.password)
    return NewApp(order, supplied | on_top_of(supplied, given), note)


def on_top_of(base: Mapping[str, Any], values: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``values``, where objects and persistent paths also keep the entries of ``base``."""
    merged = stored_form(values)
    for key in merged.keys() & base.keys():
        if APP_KEYS[key].kind.entries:
            merged[key] = {**base[key], **merged[key]}
        elif key == PERSISTENT_KEY:
            merged[key] = [*dict.fromkeys((*base[key], *merged[key]))]
    return merged


def _version(order: DeployOrder) -> str | None:
    _, version = split_source(order.source or "")
    if version and order.ref:
        raise InvalidError([Fault("ref", f"the version is given twice: {version} and {order.ref}")])
    return version or order.ref


def _main_engines(recipe: Recipe) -> list[str]:
    return [engine for engine in recipe.databases if engine != REDIS]


def _engines(recipe: Recipe, answer: str, usual: str, skipped: Collection[str]) -> list[str]:
    """Return the engines of a new app. Redis comes in addition to its main database."""
    asked = [SQLITE if one == NONE else one for one in answer.split(",") if one not in {"", ASK}]
    main, supported = [engine for engine in asked if engine != REDIS], _main_engines(recipe)
    if usual and not main:
        return [*dict.fromkeys((SQLITE if f"{DATABASE}:{usual}" in skipped else usual, *asked))]
    if supported and answer != NONE and (len(main) > 1 or main[0] not in supported):
        problem = f"{recipe.title} can't use {' with '.join(main)}"
        raise InvalidError([Fault(DATABASE, problem, ", ".join((*supported, NONE)))])
    return asked
