"""The format of a recipe's file, as ``docs/reference/recipes.md`` describes it."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

import msgspec

from ood.errors import Fault, InvalidError
from ood.model.values.units import parse_size_bytes

PREFIX = "app:"
"""Begins a source that names a recipe."""
_SOURCE = re.compile(r"(.*?)(?:@([^/@]+)(?<!\.yaml)(?<!\.yml))?", re.DOTALL)


class Detected(msgspec.Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    """How the app runs if it is recognized in another source, such as ``npm:NAME``.

    Each of their deployments reads this anew, so a change would affect installed apps. The fields
    are those of :class:`~ood.detect.core.application.Application`.
    """

    script: str = ""
    args: tuple[str, ...] = ()
    env: Mapping[str, str] = {}
    persistent: tuple[str, ...] = ()
    files: Mapping[str, str] = {}
    makes_database: bool = False
    health: str = ""


class Guide(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The sections of an app's help page, in Markdown; ``{app}`` stands for the app's name."""

    login: str = ""
    users: str = ""
    files: str = ""
    configuration: str = ""
    mail: str = ""
    moving: str = ""


class Recipe(msgspec.Struct, frozen=True, kw_only=True, rename="camel", forbid_unknown_fields=True):
    """The instructions for installing an app from npm.

    :ivar description: empty for an app that ood only recognizes, and doesn't offer.
    :ivar repository: the name of its git repository, if that differs from the package's.
    :ivar memory: what it needs to run, with room for use.
    :ivar install_memory: what its installation needs. In the catalog, this is the peak of anonymous
        memory of the app's user, on a Debian 12 with two cores and memory to spare, rounded up. The
        life-cycle test fails if this or ``memory`` is exceeded by half.
    :ivar password: the one of ``secrets`` with which the administrator logs in.
    :ivar mail: the variables that it gets while it has a mail server.
    :ivar rename: new names for the package's files, which a persistent path would hide.
    :ivar database: the recommended one of ``databases``.
    :ivar databases: the variables for each engine that it supports.
    """

    title: str
    package: str
    description: str = ""
    website: str = ""
    repository: str = ""
    license: str = ""
    memory: str = ""
    install_memory: str = ""
    note: str = ""
    secrets: tuple[str, ...] = ()
    password: str = ""
    database: str = ""
    databases: Mapping[str, Mapping[str, str]] = {}
    mail: Mapping[str, str] = {}
    files: Mapping[str, str] = {}
    rename: Mapping[str, str] = {}
    settings: Mapping[str, Any] = {}
    guide: Guide = Guide()
    detected: Detected | None = None


def peak_memory_bytes(recipe: Recipe) -> int:
    """Return the memory that installing or running the app needs; 0 if unknown."""
    return max(
        map(parse_size_bytes, filter(None, (recipe.memory, recipe.install_memory))), default=0
    )


def split_source(source: str) -> tuple[str, str | None]:
    """Return the name or path in ``app:NAME[@VERSION]``, and the version."""
    found = _SOURCE.fullmatch(source.removeprefix(PREFIX))
    assert found is not None, "it matches any text"
    return found[1], found[2]


def is_path(name: str) -> bool:
    """Whether ``app:NAME`` refers to a file instead of the catalog."""
    return "/" in name or name.endswith((".yaml", ".yml"))


def to_recipe(name: str, value: object) -> Recipe:
    """Convert plain values to a recipe.

    :raises InvalidError: a field is unknown, missing or of the wrong type.
    """
    try:
        return msgspec.convert(value, Recipe)
    except msgspec.ValidationError as error:
        raise InvalidError([Fault(name, str(error).replace("$.", ""))]) from None


def parse_recipe(name: str, content: bytes) -> Recipe:
    """Parse a recipe's file.

    :raises InvalidError: it is malformed. The message quotes none of its lines.
    """
    import yaml  # noqa: PLC0415 - an idle service does without it

    loader = yaml.CSafeLoader if yaml.__with_libyaml__ else yaml.SafeLoader
    try:
        if any(isinstance(token, yaml.AliasToken) for token in yaml.scan(content, loader)):
            raise InvalidError([Fault(name, "has a YAML alias; quote values that begin with *")])
        value = yaml.load(content, loader)  # noqa: S506 - both loaders are safe
    except (yaml.YAMLError, ValueError, RecursionError) as error:
        mark = getattr(error, "problem_mark", None)
        place = f"{name}, line {mark.line + 1}" if mark else name
        raise InvalidError([Fault(place, "is not valid YAML")]) from None
    return to_recipe(name, value)
