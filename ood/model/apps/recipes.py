"""What an app remembers of its recipe, and what the catalog shows of one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.model.values import kinds

RECIPE = "recipe"
"""The key of the setting, and of a local recipe in the request for a new app."""


class AppliedRecipe(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The record of the recipe that an app was created from.

    :ivar memory: the bytes that the app needs; 0 if unknown.
    :ivar files: the content of the files that each release gets, by path.
    :ivar settings: the values that it supplied, except for ``env``. They only explain the plan.
    :ivar env: likewise, its variables, except for passwords.
    :ivar secrets: the names of the generated variables.
    """

    title: str
    memory: int = 0
    files: Mapping[str, str] = {}
    settings: Mapping[str, Any] = {}
    env: Mapping[str, str] = {}
    secrets: tuple[str, ...] = ()


def _parse(value: Any) -> AppliedRecipe:
    try:
        return msgspec.convert(value, AppliedRecipe)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None


APPLIED_RECIPE = kinds.ValueType(_parse, "the record of a recipe", {"type": "object"})


class CatalogApp(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app that ood has a recipe for.

    :ivar source: the source that installs it, such as ``app:ghost``.
    :ivar package: its name on npm.
    :ivar database: the title of the database server that it gets by default; may be empty.
    :ivar memory_bytes: the memory that it needs.
    :ivar fits: whether this server has that much memory available.
    """

    source: str
    title: str
    description: str
    website: str
    package: str
    database: str
    memory_bytes: int
    fits: bool
