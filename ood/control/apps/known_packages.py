"""Keeps a new app private if it runs a package that its first visitor could administer."""

from __future__ import annotations

from collections.abc import Mapping
from shlex import quote
from typing import Any

from ood.detect.runtime.facts import RuntimeFacts
from ood.model.apps.types import NODE
from ood.model.document import App
from ood.recipes.shipped import recipe_for_package, recipe_of

PROBE_FIELDS = {
    "adminProbe": "admin_probe",
    "adminProbeAnswer": "admin_probe_answer",
    "ownLogin": "own_login",
}
"""The settings from which ``ood publish`` learns whether an app is safe in public."""
LOCAL_SOURCES = ("/", "file:", "git+file:")
"""The name of a directory on this server says nothing about its content."""


def privacy_settings(app: App, runtime: RuntimeFacts, given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields that make a new app private; none if it may start in public.

    :param given: the settings that the administrator or a recipe has chosen, which prevail.
    """
    if app.type != NODE or "private" in given or app.admin_probe == "off":
        return {}
    is_remote = not (app.source or "/").startswith(LOCAL_SOURCES)
    recipe = recipe_for_package(runtime.known_package) or (recipe_of(app) if is_remote else None)
    if recipe is None or recipe.settings.keys().isdisjoint({"adminProbe", "setupPath"}):
        return {}
    has_probe = app.admin_probe or recipe is recipe_of(app)
    keys = () if has_probe else PROBE_FIELDS.keys() & recipe.settings.keys() - given.keys()
    return {"private": True, **{PROBE_FIELDS[key]: recipe.settings[key] for key in keys}}


def privacy_note(name: str) -> str:
    return (
        f"{name} starts private, because its first visitor could administer it. To get its link: "
        f"ood private {quote(name)}"
    )
