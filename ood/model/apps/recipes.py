"""What an app remembers of its recipe, and what the catalog shows of one."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec

from ood.model.values import kinds

RECIPE = "recipe"
"""The key of the setting, and of a local recipe in the request for a new app."""


class AppliedRecipe(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The record of the recipe that an app, or one of its releases, was set up with.

    :ivar memory: the bytes that the app needs, also during its installation; 0 if unknown.
    :ivar files: the content of the files that each release gets, by path.
    :ivar settings: the values that it supplied, except for ``env`` and ``ref``.
    :ivar env: likewise, its variables, except for passwords.
    :ivar secrets: the names of the generated variables.
    :ivar mail: the variables that the app gets while it has a mail server.
    :ivar rename: new names for files of the package.
    :ivar local: whether it came from a file instead of the catalog.
    :ivar first: the record for releases that have none, once a newer recipe has replaced it.
    """

    title: str
    memory: int = 0
    files: Mapping[str, str] = {}
    settings: Mapping[str, Any] = {}
    env: Mapping[str, str] = {}
    secrets: tuple[str, ...] = ()
    ref: str | None = None
    mail: Mapping[str, str] = {}
    rename: Mapping[str, str] = {}
    local: bool = False
    first: AppliedRecipe | None = None


def _parse(value: Any) -> AppliedRecipe:
    try:
        return msgspec.convert(value, AppliedRecipe)
    except msgspec.ValidationError as error:
        raise ValueError(str(error)) from None


APPLIED_RECIPE = kinds.ValueType(_parse, "the record of a recipe", {"type": "object"})


class GuideSection(msgspec.Struct, frozen=True):
    """A section of the help page of a well-known app.

    :ivar text: Markdown, in which {app} stands for the app's name.
    """

    title: str
    text: str


class CatalogApp(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """An app that ood has a recipe for.

    :ivar source: the source that installs it, such as ``app:ghost``.
    :ivar package: its name on npm.
    :ivar database: the title of the database server that it gets by default; may be empty.
    :ivar memory_bytes: the memory that it needs.
    :ivar install_memory_bytes: the memory that its installation needs.
    :ivar fits: whether this server has enough memory available for both.
    :ivar license: its makers' licence, and any limits on its use.
    :ivar password: the variable with its generated password; empty if it has none.
    """

    source: str
    title: str
    description: str
    website: str
    package: str
    database: str
    memory_bytes: int
    fits: bool
    install_memory_bytes: int
    license: str
    password: str
    guide: tuple[GuideSection, ...]
