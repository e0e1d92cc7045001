"""What an expression may evaluate to, as far as that is known without running it."""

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
    """An environment variable.

    :ivar is_converted: whether it has passed through a function, such as ``Number``.
    :ivar node: where it is read.
    """

    name: str
    is_converted: bool = False
    node: Node | None = field(default=None, compare=False)


@dataclass(frozen=True)
class TextValue:
    """A string or a number in the code."""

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
    """A concatenation or a template, with the alternatives for each of its parts."""

    parts: tuple[Values, ...]


@dataclass(frozen=True)
class ObjectValue:
    """:ivar node: an object literal, the body of a class, or for its exports the root of a file."""

    node: Node


@dataclass(frozen=True)
class PackageValue:
    """A package or something derived from it; ``member`` is the last name on the way."""

    package: str
    member: str = ""


class SpecialValue(Enum):
    ENVIRONMENT = "process.env"
    UNKNOWN = "unknown"


Value = EnvValue | TextValue | Concatenation | ObjectValue | PackageValue | SpecialValue
Values = tuple[Value, ...]
"""Alternatives, in the order in which the code tries them."""
UNKNOWN: Values = (SpecialValue.UNKNOWN,)


def merge_values(alternatives: Iterable[Values]) -> Values:
    return tuple(dict.fromkeys(value for values in alternatives for value in values))[:VALUES_MAX]


def concatenate(pieces: Iterable[Values]) -> Values:
    parts: list[Values] = []
    for piece in pieces:
        parts += (
            piece[0].parts if len(piece) == 1 and isinstance(piece[0], Concatenation) else [piece]
        )
        if len(parts) > PARTS_MAX:
            return UNKNOWN
    return parts[0] if len(parts) == 1 else (Concatenation(tuple(parts)),)


def mark_converted(values: Values) -> Values:
    return tuple(
        replace(value, is_converted=True) if isinstance(value, EnvValue) else value
        for value in values
    )


def text_values(values: Values) -> tuple[TextValue, ...]:
    return tuple(value for value in values if isinstance(value, TextValue))


def object_values(values: Values) -> tuple[ObjectValue, ...]:
    return tuple(value for value in values if isinstance(value, ObjectValue))


def env_values(values: Values) -> tuple[EnvValue, ...]:
    return tuple(value for value in values if isinstance(value, EnvValue))
