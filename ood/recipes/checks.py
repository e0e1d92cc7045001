"""Validates the values in a recipe."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from ood.errors import Fault, InvalidError
from ood.model.apps import program
from ood.model.data.engines import SQLITE, TITLES
from ood.model.project_config import escapes_release, paths_in
from ood.model.schema import APP_KEYS
from ood.model.schema.key import parse_values
from ood.model.values import kinds, placeholders
from ood.recipes.format import Recipe

BEYOND_PROJECTS = frozenset(
    {
        *("setupPath", "ownLogin", "adminProbe", "adminProbeAnswer", "ref", "updateChannel"),
        *("allowRun", "extraPackages", "installEnv", "systemPackages", "postgresExtensions"),
        *("backupExclude", "waitForDump"),
    }
)
"""The settings that a recipe may have although a project's ``ood.json`` may not."""
NOT_FOR_RECIPES = frozenset({"type", "domains", "redirects"})
"""The reverse: a recipe describes a web app, and claims no host name."""
_PLACEHOLDER = re.compile(r"(?<![${])\{[a-z]+(?:\.[a-z]+)?\}")


def check_recipe(name: str, recipe: Recipe) -> None:
    """Check that a recipe can be installed.

    :raises InvalidError: with all errors.
    """
    if faults := [
        *_field_faults(recipe),
        *_setting_faults(recipe.settings),
        *_placeholder_faults(recipe),
    ]:
        raise InvalidError([Fault(f"{name}: {at.key}", at.problem, at.allowed) for at in faults])


def _field_faults(recipe: Recipe) -> Iterator[Fault]:
    for key, kind, values in (
        ("package", program.PACKAGE_NAMES, [[recipe.package]]),
        ("memory", kinds.SIZE, filter(None, [recipe.memory])),
        ("installMemory", kinds.SIZE, filter(None, [recipe.install_memory])),
        ("mail", program.ENVIRONMENT, [recipe.mail]),
        ("rename", program.DIRECTORY, (*recipe.rename, *recipe.rename.values())),
        ("secrets", program.VARIABLE_NAMES, [[*recipe.secrets]]),
        ("files", program.DIRECTORY, recipe.files),
        ("databases", kinds.choice(*TITLES, SQLITE), recipe.databases),
        ("databases", program.ENVIRONMENT, recipe.databases.values()),
    ):
        for value in values:
            try:
                kind.parse(value)
            except ValueError as error:
                yield Fault(key, str(error), kind.allowed)
    if recipe.password and recipe.password not in recipe.secrets:
        yield Fault("password", "must be one of secrets", ", ".join(recipe.secrets))
    if recipe.database not in (recipe.databases or {""}):
        yield Fault("database", "must be a key of databases", ", ".join(recipe.databases))


def _placeholder_faults(recipe: Recipe) -> Iterator[Fault]:
    values = {f"settings.{key}": recipe.settings.get(key) for key in ("env", "args")}
    for key, value in {**values, "databases": recipe.databases, "mail": recipe.mail}.items():
        for found in dict.fromkeys(_PLACEHOLDER.findall(str(value))):
            engine, dot, _ = found[1:].partition(".")
            if not placeholders.find_placeholders(found):
                yield Fault(key, f"{found} is no placeholder; as text, write {{literal:{found[1:]}")
            elif placeholders.MAIL.fullmatch(found):
                yield from [] if key == "mail" else [Fault(key, f"{found} belongs under mail")]
            elif dot and engine not in recipe.databases:
                yield Fault(key, f"{found} needs {engine} in databases")


def _setting_faults(settings: Mapping[str, Any]) -> Iterator[Fault]:
    faults: list[Fault] = []
    for key, value in parse_values(APP_KEYS, settings, "settings.", faults).items():
        if key in NOT_FOR_RECIPES or not (APP_KEYS[key].in_project or key in BEYOND_PROJECTS):
            yield Fault(f"settings.{key}", "can't be set by a recipe")
        for path in filter(escapes_release, paths_in(key, value)):
            yield Fault(f"settings.{key}", f"{path} is not part of the release")
    yield from faults
    if not settings.keys() & {"script", "startCommand"}:
        yield Fault("settings", "needs script or startCommand")
