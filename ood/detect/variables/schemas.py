"""Finds the variables that an app describes to a library, such as Zod, Joi or convict."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import NamedTuple

from ood.detect.source.environment import UPPER_CASE
from ood.detect.source.index import SourceIndex
from ood.detect.source.scopes import definition_of
from ood.detect.source.syntax import CALLS, Node

_KEY = re.compile(r"""\b([A-Z][A-Z0-9_]{0,99})["']?\s{0,9}:""")
"""Only selects the properties to examine."""
_REQUIRE_BY_DEFAULT = ("z.", "zod.", "Env.schema.")
_REQUIRE_ON_REQUEST = ("Joi.", "joi.", "yup.")
_LIBRARIES = (*_REQUIRE_BY_DEFAULT, *_REQUIRE_ON_REQUEST, "zod", "cleanEnv", "default:")
_OPTIONAL = frozenset({"optional", "optionalWhen", "nullish", "catch"})


class ValidationRule(NamedTuple):
    """An environment variable's entry in a validation schema, such as one of Zod or Joi.

    :ivar required: whether the library refuses to start the app without the variable.
    """

    name: str
    node: Node
    required: bool = False
    default: Node | None = None


def schema_rules(index: SourceIndex) -> Iterator[ValidationRule]:
    """Yield the environment variables that an app declares to Zod, Joi, convict and others."""
    for file in index.files(*_LIBRARIES):
        if file.mentions("env", "Env", "onfig") or re.search("env|config", file.path):
            tables = [
                definition_of(arg) for call in file.calls("cleanEnv") for arg in call.arguments
            ]
            for node in file.properties(*{*_KEY.findall(file.text)}):
                yield from _of_validator(node.keys[-1], node, tables) if node.keys else ()
    for file in index.files("convict"):
        for option in file.objects("env"):
            yield ValidationRule(option.entries["env"].name, option, default=option.get("default"))
    yield from _of_node_config(index)


def _of_validator(name: str, node: Node, tables: list[Node]) -> Iterator[ValidationRule]:
    """Yield the rule for one property of a schema, if its value is a known validator.

    :param tables: the objects that are passed to envalid.
    """
    calls = {call.name: call for call in node.find(*CALLS, nested=False)}
    options = node.argument(0) or node
    default = calls["default"].argument(0) if "default" in calls else options.get("default")
    if default:
        yield ValidationRule(name, node, default=default)
    elif node.dotted.startswith(_REQUIRE_BY_DEFAULT) or any(
        table.contains(node) for table in tables
    ):
        yield ValidationRule(name, node, required=_OPTIONAL.isdisjoint(calls))
    elif node.dotted.startswith(_REQUIRE_ON_REQUEST):
        yield ValidationRule(name, node, required="required" in node.dotted.split("."))


def _of_node_config(index: SourceIndex) -> Iterator[ValidationRule]:
    """Yield the variables in ``config/custom-environment-variables.json``.

    The package ``config`` has names and defaults in files of the same structure.
    """
    files = [index.file(f"config/{stem}.json") for stem in ("production", "default")]
    for name in index.file("config/custom-environment-variables.json").strings(UPPER_CASE):
        values = (value for file in files for value in file.properties(*name.keys[-1:]))
        default = next((value for value in values if value.keys == name.keys), None)
        yield ValidationRule(
            name.name, name, required=not default or default.string == "", default=default
        )
