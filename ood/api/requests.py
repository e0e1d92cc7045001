"""Parses and validates query strings and bodies.

A parameter or a key of a body has a :class:`~ood.model.values.kinds.ValueType`, as a setting does,
which both checks it and describes it in the OpenAPI document.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, TypeVar
from urllib.parse import parse_qsl

import msgspec

from ood.api.jsonschema import TEXT, Schema, object_of
from ood.api.responses import BadRequestError, MediaTypeError, WebRequest
from ood.api.types import JSON_TYPE
from ood.errors import Fault, InvalidError, OodError
from ood.model.values.kinds import ValueType
from ood.text.encoding import TextError
from ood.text.jsontext import parse_json

T = TypeVar("T", bound=msgspec.Struct)

WRONG = "is not valid"
DIGITS_MAX = 19
"""Longest number in a query string: any size of a file."""

_TYPES = {
    "array": list,
    "string": str,
    "integer": int,
    "boolean": bool,
    "object": dict,
    "null": type(None),
}


def json_type(
    schema: Schema, allowed: str, problem: str = WRONG, valid: Callable[[Any], bool] | None = None
) -> ValueType:
    """Return a type for JSON values that match the ``type`` in ``schema`` and satisfy ``valid``.

    The schema's other constraints only document what the operation itself checks.
    """
    names = [one["type"] for one in schema["anyOf"]] if "anyOf" in schema else schema["type"]
    types = [_TYPES[name] for name in ([names] if isinstance(names, str) else names)]

    def parse(value: Any) -> Any:
        if isinstance(value, float) and value.is_integer():
            value = int(value)  # 2.0 is a whole number in JSON
        if type(value) not in types or (valid is not None and not valid(value)):
            raise ValueError(problem)
        return value

    return ValueType(parse, allowed, schema)


def one_of(*words: str) -> ValueType:
    """Return a value type that accepts only the given strings."""
    return json_type({**TEXT, "enum": list(words)}, ", ".join(words), valid=words.__contains__)


def whole_number(least: int, most: int) -> ValueType:
    """Return a value type for an integer query parameter from ``least`` to ``most``."""

    def parse(text: str) -> int:
        if not (
            text.isascii()
            and text.isdigit()
            and len(text) <= DIGITS_MAX
            and least <= int(text) <= most
        ):
            raise ValueError(WRONG)
        return int(text)

    schema = {"type": "integer", "minimum": least, "maximum": most}
    return ValueType(parse, f"a whole number from {least} to {most}", schema)


ANY_TEXT = json_type(TEXT, "a string")

_TRUTH = one_of("true", "false")
FLAG = replace(_TRUTH, parse=lambda text: _TRUTH.parse(text) == "true")


@dataclass(frozen=True)
class QueryParameter:
    """A parameter of the query string."""

    name: str
    kind: ValueType
    doc: str
    default: Any = None


def read_query(request: WebRequest, parameters: Sequence[QueryParameter]) -> dict[str, Any]:
    """Parse and validate a request's query string; return each parameter's value or default.

    :raises InvalidError: with all errors.
    """
    kinds = {one.name: one.kind for one in parameters}
    query = request.uri.partition(b"?")[2].decode("ascii", "replace")
    given: dict[str, str] = {}
    faults = []
    for name, value in parse_qsl(query, keep_blank_values=True):
        if name in given:
            faults.append(Fault(name, "is given twice"))
        elif name not in kinds:
            faults.append(Fault(name, "there is no such parameter", ", ".join(kinds)))
        given[name] = value
    return {one.name: one.default for one in parameters} | _parsed(given, kinds, faults)


@dataclass(frozen=True)
class RequestBody:
    """Declares the keys of a request's JSON body, for validation and for OpenAPI.

    :ivar name: the name of its schema in the OpenAPI document.
    :ivar missing: the error for a ``required`` key that is absent.
    """

    name: str
    keys: Mapping[str, ValueType]
    required: tuple[str, ...] = ()
    missing: str = "is missing"

    def schema(self) -> Schema:
        properties = {key: kind.json_schema for key, kind in self.keys.items()}
        return object_of(properties, self.required, additionalProperties=False)

    def read(self, request: WebRequest) -> dict[str, Any]:
        return self.parse(json_body(request))

    def parse(self, given: Mapping[str, Any], others: Iterable[Fault] = ()) -> dict[str, Any]:
        """Validate a decoded body, and return its parsed values.

        :raises InvalidError: with all errors, including the ``others`` that the caller found.
        """
        absent = (key for key in self.required if key not in given)
        faults = _unknown(given, self.keys)
        faults += (Fault(key, self.missing, self.keys[key].allowed) for key in absent)
        return _parsed(given, self.keys, faults, others)


def _unknown(given: Iterable[str], known: Collection[str]) -> list[Fault]:
    return [Fault(key, "unknown key", ", ".join(known)) for key in given if key not in known]


def _parsed(
    given: Mapping[str, Any],
    kinds: Mapping[str, ValueType],
    faults: list[Fault],
    others: Iterable[Fault] = (),
) -> dict[str, Any]:
    values = {}
    for key, kind in kinds.items():
        try:
            if key in given:
                values[key] = kind.parse(given[key])
        except ValueError as error:
            faults.append(Fault(key, str(error), kind.allowed))
    faults += others
    if faults:
        raise InvalidError(faults)
    return values


def json_body(request: WebRequest) -> Mapping[str, Any]:
    """Return the JSON object in the request's body.

    :raises OodError: the body isn't a JSON object.
    """
    kind = (request.getHeader("content-type") or "").partition(";")[0].strip().lower()
    if kind != JSON_TYPE:
        raise MediaTypeError(f"the request's body is not {JSON_TYPE}", "set Content-Type to that")
    try:
        value = parse_json(request.content.read())
    except TextError as error:
        raise BadRequestError(f"the request's body isn't valid JSON: {error}") from None
    if not isinstance(value, dict):
        raise BadRequestError("the request's body is not a JSON object")
    return value


def parse_struct(body: Mapping[str, Any], kind: type[T]) -> T:
    """Convert a request's body to a struct.

    :raises InvalidError: the body is invalid.
    """
    if faults := _unknown(body, kind.__struct_encode_fields__):
        raise InvalidError(faults)
    try:
        return msgspec.convert(body, kind)
    except msgspec.ValidationError as error:
        raise InvalidError([Fault("body", str(error))]) from None


def peek_body(request: WebRequest) -> Mapping[str, Any]:
    """Return a request's JSON body without consuming it; empty if it is invalid.

    The handler reads the body again, and reports any error.
    """
    try:
        return json_body(request)
    except OodError:
        return {}
    finally:
        request.content.seek(0)
