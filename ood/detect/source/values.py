"""The possible values of an expression, as far as they are known without running it."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from enum import Enum

from ood.detect.source.syntax import Node

PARTS_MAX = 24
"""Parts of a concatenation: a URL with everything in variables has a dozen."""
VALUES_MAX = 12
"""Alternatives to keep for an expression."""


@dataclass(frozen=True)
class EnvValue:
    """An expression's value that comes from an environment variable.

    :ivar is_converted: whether it has passed through a function, such as ``Number``.
    :ivar node: where it is read.
    """

    name: str
    is_converted: bool = False
    node: Node | None = field(default=None, compare=False)


@dataclass(frozen=True)
class TextValue:
    """An expression's value that is a string or number literal."""

    text: str
    node: Node

    @property
    def path(self) -> str:
        return self.node.path

    @property
    def line(self) -> int:
        return self.node.line

    @property
    def place(self) -> str:
        return self.node.place


@dataclass(frozen=True, eq=False)
class Concatenation:
    """A string concatenation or template, with the alternatives for each of its parts."""

    parts: tuple[Values, ...]


@dataclass(frozen=True)
class ObjectValue:
    """An expression's value that is an object, class or module defined in the project.

    :ivar node: an object literal, the body of a class, or for its exports the root of a file.
    """

    node: Node


@dataclass(frozen=True)
class PackageValue:
    """An expression's value that comes from an imported package.

    :ivar member: the last property accessed, such as ``Pool`` in ``pg.Pool``.
    """

    package: str
    member: str = ""


class SpecialValue(Enum):
    """An expression's value that is ``process.env`` itself, or can't be determined."""

    ENVIRONMENT = "process.env"
    UNKNOWN = "unknown"


Value = EnvValue | TextValue | Concatenation | ObjectValue | PackageValue | SpecialValue
Values = tuple[Value, ...]
"""Alternatives, in the order in which the code tries them."""
UNKNOWN: Values = (SpecialValue.UNKNOWN,)


def merge_values(alternatives: Iterable[Values]) -> Values:
    """Combine lists of possible values, without duplicates, up to :data:`VALUES_MAX`."""
    return tuple(dict.fromkeys(value for values in alternatives for value in values))[:VALUES_MAX]


def concatenate(pieces: Iterable[Values]) -> Values:
    """Return the possible values of a string concatenation, given those of its pieces."""
    parts: list[Values] = []
    for piece in pieces:
        parts += (
            piece[0].parts if len(piece) == 1 and isinstance(piece[0], Concatenation) else [piece]
        )
        if len(parts) > PARTS_MAX:
            return UNKNOWN
    return parts[0] if len(parts) == 1 else (Concatenation(tuple(parts)),)


def mark_converted(values: Values) -> Values:
    """Flag the environment variables in ``values`` as passed through a call like ``Number``."""
    return tuple(
        replace(value, is_converted=True) if isinstance(value, EnvValue) else value
        for value in values
    )


def text_values(values: Values) -> tuple[TextValue, ...]:
    """Return the string and number literals among an expression's possible values."""
    return tuple(value for value in values if isinstance(value, TextValue))


def object_values(values: Values) -> tuple[ObjectValue, ...]:
    """Return the objects among an expression's possible values."""
    return tuple(value for value in values if isinstance(value, ObjectValue))


def env_values(values: Values) -> tuple[EnvValue, ...]:
    """Return the environment variables among an expression's possible values."""
    return tuple(value for value in values if isinstance(value, EnvValue))


def with_parts(values: Values) -> Values:
    """Return an expression's possible values, followed by those of its concatenated parts."""
    parts = (part for value in values if isinstance(value, Concatenation) for part in value.parts)
    return (*values, *(value for part in parts for value in part))
