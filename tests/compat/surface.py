"""The public surface of the API, commands and Python modules, in the format of ``released/``."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterable, Iterator, Mapping
from importlib import import_module
from pathlib import Path
from typing import Any

from prometheus_client import Metric
from prometheus_client.parser import text_string_to_metric_families
from zope.interface.interface import InterfaceClass, Method

from ood.cli.commands import ALIASES
from ood.cli.manual.commands_page import root_context, walk_commands

RELEASED = Path(__file__).parent / "released"
BREAKS = Path(__file__).parent / "breaks.txt"
REFERENCE = "#/components/schemas/"


def released(name: str) -> list[str]:
    """Return the lines of a file of ``released/``."""
    return (RELEASED / name).read_text(encoding="utf-8").splitlines()


def released_words(name: str) -> dict[str, set[str]]:
    """Parse a file in ``released/`` into a set of words for each name."""
    parts = [line.rpartition(":" if line.endswith(":") else ": ") for line in released(name)]
    return {name: set(words.split(" ")) - {""} for name, _, words in parts}


def missing(name: str, now: Mapping[str, set[str]]) -> Iterator[str]:
    """Yield the names in a file of ``released/`` that ``now`` lacks, and the words of others."""
    for key, words in released_words(name).items():
        if key not in now:
            yield key
        else:
            yield from (f"{key}: {word}" for word in words - now[key])


def assert_only_listed_breaks(kind: str, broken: Iterable[str]) -> None:
    """Assert that ``breaks.txt`` lists exactly these breaks of a kind, such as ``api``."""
    lines = BREAKS.read_text(encoding="utf-8").splitlines()
    listed = {line for line in lines if line.startswith(f"{kind} ")}
    found = {f"{kind} {name}" for name in broken}
    assert found <= listed, "\n".join([f"repair, or add to {BREAKS}:", *sorted(found - listed)])
    assert listed <= found, "\n".join([f"not broken; remove from {BREAKS}:", *listed - found])


def command_options() -> Iterator[tuple[str, set[str]]]:
    """Yield each command with its options and aliases."""
    for context in walk_commands(root_context()):
        options = [one for one in context.command.params if one.param_type_name == "option"]
        words = {name for one in options for name in (*one.opts, *one.secondary_opts)}
        words |= {alias for alias, name in ALIASES.items() if context.command_path == f"ood {name}"}
        yield context.command_path, words


def samples(metrics: str) -> set[str]:
    """Return the sample names in a ``/metrics`` page, each with its label names."""
    return samples_of(text_string_to_metric_families(metrics))


def samples_of(families: Iterable[Metric]) -> set[str]:
    return {
        " ".join([sample.name, *sorted(sample.labels)])
        for family in families
        for sample in family.samples
    }


def offers(document: Mapping[str, Any]) -> Iterator[tuple[str, set[str]]]:
    """Yield the operations and fields of an OpenAPI document, each with its features.

    For an operation these are its parameters, body and successful responses; for a field, its types
    and values.
    """
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            words = {f"{one['in']}:{one['name']}" for one in operation["parameters"]}
            contents = {"body": operation.get("requestBody", {})}
            contents |= {at: one for at, one in operation["responses"].items() if at < "400"}
            for where, holder in contents.items():
                for kind, content in holder.get("content", {}).items():
                    for one in _and_more(document, content["schema"]):
                        words.add(f"{where}:{kind}:{_name(one)}")
            yield f"{method.upper()} {path}", words
    for name, schema in document["components"]["schemas"].items():
        yield from _fields(name, schema)


def operation_ids(document: Mapping[str, Any]) -> Iterator[str]:
    """Yield each route of an OpenAPI document with its ``operationId``."""
    for path, methods in document["paths"].items():
        for method, operation in methods.items():
            yield f"{method.upper()} {path} {operation['operationId']}"


def _and_more(document: Mapping[str, Any], schema: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return a schema and those it extends, since a client of a base schema can read it too."""
    extended = document["components"]["schemas"].get(_name(schema), {}).get("allOf", ())
    return [schema, *(one for one in extended if "$ref" in one)]


def _name(schema: Mapping[str, Any]) -> str:
    if schema.get("type") == "array":
        return _name(schema["items"]) + "[]"
    return str(schema.get("$ref", schema.get("type"))).removeprefix(REFERENCE)


def _fields(name: str, schema: Mapping[str, Any]) -> Iterator[tuple[str, set[str]]]:
    """Yield the types and values that a schema allows at ``name``, then its nested fields."""
    words: set[str] = set()
    within: list[tuple[str, Mapping[str, Any]]] = []
    for one in _choices(schema):
        kind = one.get("type", [])
        words.update([kind] if isinstance(kind, str) else kind)
        words.update(repr(value) for value in one.get("enum", ()))
        words.update([one["$ref"].removeprefix(REFERENCE)] if "$ref" in one else [])
        within += [(f"{name}.{key}", inner) for key, inner in one.get("properties", {}).items()]
        for key, mark in (("items", "[]"), ("additionalProperties", "{}")):
            if isinstance(one.get(key), dict):
                within.append((name + mark, one[key]))
    yield name, words
    for inside, inner in within:
        yield from _fields(inside, inner)


def _choices(schema: Mapping[str, Any]) -> Iterator[Mapping[str, Any]]:
    """Yield the alternatives of a schema, flattening ``anyOf``."""
    if "anyOf" not in schema:
        yield schema
    for one in schema.get("anyOf", ()):
        yield from _choices(one)


def needed(document: Mapping[str, Any]) -> Iterator[tuple[str, set[str]]]:
    """Yield each request schema with its required fields."""
    schemas = document["components"]["schemas"]
    for name in sorted(_sent(document)):
        yield name, set(schemas[name].get("required", ()))


def _sent(document: Mapping[str, Any]) -> set[str]:
    bodies = [
        content["schema"]
        for methods in document["paths"].values()
        for operation in methods.values()
        for content in operation.get("requestBody", {}).get("content", {}).values()
    ]
    return {_name(schema).removesuffix("[]") for schema in bodies}


def resolve(name: str) -> Any:
    """Return the object that a dotted name refers to.

    :raises AttributeError: if there is none.
    """
    parts = name.split(".")
    found: Any = import_module(parts[0])
    for at, part in enumerate(parts[1:], start=2):
        if isinstance(found, InterfaceClass):
            found = found.get(part)
            if found is None:
                raise AttributeError(name)
        elif hasattr(found, part) or not inspect.ismodule(found):
            found = getattr(found, part)
        else:
            try:
                found = import_module(".".join(parts[:at]))
            except ModuleNotFoundError:
                raise AttributeError(name) from None
    return found


def arguments(function: Any) -> str | None:
    """Return a function's parameters as ``a, b=..., *, c``, or None for a non-function."""
    if isinstance(function, Method):
        return function.getSignatureString()[1:-1]
    if isinstance(function, InterfaceClass) or not callable(function):
        return None
    try:
        signature = inspect.signature(function)
    except ValueError:  # an exception class without its own signature
        return None
    plain = [
        one.replace(
            annotation=inspect.Parameter.empty,
            default=one.default if one.default is inspect.Parameter.empty else ...,
        )
        for one in signature.parameters.values()
        if one.name != "self"
    ]
    text = str(signature.replace(parameters=plain, return_annotation=inspect.Signature.empty))
    return text[1:-1].replace("Ellipsis", "...")


def takes(function: Callable[..., Any], wanted: str) -> bool:
    """Tell whether ``function`` can be called in every way that ``wanted`` allows."""
    now = inspect.signature(eval(f"lambda {arguments(function)}: 0"))
    then = inspect.signature(eval(f"lambda {wanted}: 0")).parameters.values()
    by_place = [one for one in then if one.kind in (one.POSITIONAL_ONLY, one.POSITIONAL_OR_KEYWORD)]
    by_name = [one for one in then if one.kind in (one.KEYWORD_ONLY, one.POSITIONAL_OR_KEYWORD)]
    only_names = [one.name for one in then if one.kind is one.KEYWORD_ONLY]
    only_places = [one for one in by_place if one.kind is one.POSITIONAL_ONLY]
    least = [one for one in by_name if one.default is one.empty]
    ways: list[tuple[list[Any], list[str]]] = [
        (by_place, only_names),
        (only_places, [one.name for one in by_name]),
        (only_places, [one.name for one in least]),
    ]
    try:
        for places, names in ways:
            now.bind(*places, **dict.fromkeys(names))
    except TypeError:
        return False
    return True
