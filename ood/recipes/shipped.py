"""Finds the recipes that come with ood. A file is parsed only when its app is concerned."""

from __future__ import annotations

import re
from collections.abc import Mapping
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from ood.recipes.format import Recipe, parse_recipe

if TYPE_CHECKING:
    from ood.model.document import App

# Read at once: an upgrade replaces the files, and the source analysis gives up its access to them.
_FILES = {
    path.stem: path.read_bytes() for path in sorted(Path(__file__).parent.glob("catalog/*.yaml"))
}
_NAMES = {
    alias: name
    for name, content in _FILES.items()
    for alias in re.findall(r"(?m)^(?:package|repository): ['\"]?([\w@/.-]+)", content.decode())
}
_MENTION = re.compile(rf"(?:^npm:|/)({'|'.join(map(re.escape, _NAMES))})(?:\.git|@[^/]*)?(?=/|$)")
_SOURCE = re.compile(r"npm:(@?[^@]+).*")
_OWNER = re.compile(r"^[\w+]+://[^/]+/[^/]+(?=/[^-])")
"""A repository's URL up to its owner, who may have the name of an app. ``/-/`` is npm's."""


@cache
def shipped_recipe(name: str) -> Recipe:
    return parse_recipe(name, _FILES[name])


def shipped_recipes() -> dict[str, Recipe]:
    """Return all recipes by name, including those of apps that ood only recognizes."""
    return {name: shipped_recipe(name) for name in _FILES}


def catalog() -> dict[str, Recipe]:
    """Return the recipes that ``app:NAME`` installs, by name."""
    return {name: recipe for name, recipe in shipped_recipes().items() if recipe.description}


def recipe_for_package(package: str) -> Recipe | None:
    return shipped_recipe(_NAMES[package]) if package in _NAMES else None


def recipe_of(app: App) -> Recipe | None:
    """Return the recipe for the package or repository that an app's source or script names."""
    for text in (_OWNER.sub("", app.source or ""), f"/{app.script or ''}"):
        if found := _MENTION.findall(text.lower()):
            return recipe_for_package(found[-1])
    return None


def catalog_name(app: App) -> str:
    """Return the name of the recipe in the catalog that an app was installed from, if any."""
    if app.recipe is None or app.recipe.local:
        return ""
    found = _SOURCE.fullmatch(app.source or "")
    name = _NAMES.get(found[1], "") if found else ""
    recipe = shipped_recipe(name) if name else None
    return name if recipe and recipe.description and recipe.title == app.recipe.title else ""


def shipped_settings(app: App) -> Mapping[str, Any]:
    """Return the settings in the recipe of :func:`recipe_of`; empty without one."""
    recipe = recipe_of(app)
    return recipe.settings if recipe else {}
