"""Types of settings, each with a parser.

A type converts what a user wrote (a JSON value, or the text of a command line argument) to the
typed value, or raises :class:`ValueError`. ``allowed`` describes valid values for people,
``json_schema`` for programs; both are defined beside the parser so that they stay consistent.
"""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Any

from ood.model.values.units import parse_duration_ms, parse_size_bytes
from ood.text.encoding import TextError
from ood.text.jsontext import parse_json

TEXT_LENGTH_MAX = 4096
"""Maximum length of text in characters: PATH_MAX, and far above any name."""
LIST_LENGTH_MAX = 256
"""Maximum length of a list: above any sensible number of domains or arguments."""
SIZE_BYTES_MIN = 16 << 20
"""Smallest memory limit; Node won't start with less, so a smaller value has the wrong unit."""
SIZE_BYTES_MAX = 1 << 44
"""Largest size, 16 TiB: exact in every JSON reader, and above any machine's memory."""
DURATION_MS_MAX = 7 * 86_400_000
"""Longest duration, a week in milliseconds; a larger value probably has the wrong unit."""
AGE_MS_MAX = 90 * 86_400_000
"""Longest minimum age: a longer wait would hold back too many fixes."""
STRING = {"type": "string"}
"""JSON schema of a string."""

_LITERAL = re.compile(r"\[[0-9A-Fa-f.]*:[0-9A-Fa-f:.]*\]")
"""An IPv6 address in brackets, which can't be the beginning of a JSON list."""


@dataclass(frozen=True)
class ValueType:
    """The type of a setting's value: its parser, description and JSON schema.

    :ivar parse: the parser; raises ValueError with a description of the error.
    :ivar allowed: describes valid values.
    :ivar json_schema: JSON schema of the stored value.
    :ivar entries: whether the value is an object whose entries can be set one by one, as
        ``KEY.NAME``.
    :ivar unit: unit of a plain number: ``ms``, ``s`` or ``bytes``; otherwise empty.
    :ivar entry_name: normalizes the name of an entry for comparison; may raise ValueError.
    """

    parse: Callable[[Any], Any]
    allowed: str
    json_schema: Mapping[str, Any] = field(default_factory=dict)
    entries: bool = False
    unit: str = ""
    entry_name: Callable[[str], str] = str


def check_no_control_chars(text: str) -> str:
    """Check that ``text`` has no control characters and isn't too long."""
    if len(text) > TEXT_LENGTH_MAX:
        raise ValueError(f"is {len(text)} characters long")
    if any(ord(character) < 32 or ord(character) == 127 for character in text):
        raise ValueError("contains a control character")
    return text


def as_text(value: Any) -> str:
    """Check that a value is a string, and not empty."""
    if not isinstance(value, str):
        raise ValueError(f"is {type_name(value)}, not a string")
    if not value:
        raise ValueError("is empty")
    return check_no_control_chars(value)


def type_name(value: Any) -> str:
    """Return a user-friendly name for a value's type."""
    names = {dict: "an object", list: "a list", bool: "true or false", type(None): "null"}
    return names.get(type(value), "a number" if isinstance(value, int | float) else "a string")


def as_integer(value: Any) -> int:
    """Check that a value is a whole number."""
    if isinstance(value, str) and re.fullmatch(r"-?\d{1,15}", value.strip()):
        return int(value)
    if isinstance(value, int) and not isinstance(value, bool):
        return value
    if isinstance(value, float) and value.is_integer():
        return int(value)
    raise ValueError(f"{show_value(value)} is not a whole number")


def show_value(value: Any) -> str:
    """Format a value in the user's notation, shortened."""
    text = json.dumps(value, ensure_ascii=False)
    return text if len(text) <= 60 else text[:57] + "..."


def from_json(text: str) -> Any:
    """Parse JSON.

    :raises ValueError: the text is invalid; the message has the position and reason.
    """
    try:
        return parse_json(text)
    except TextError as error:
        raise ValueError(f"is not valid JSON: {error}") from None


def is_json_list(text: str) -> bool:
    """Whether a list was written as JSON, not as its items."""
    return text.startswith("[") and not _LITERAL.match(text)


def as_object(value: Any, one: str) -> dict[str, Any]:
    """Return an object's entries; text has to be JSON.

    :param one: how to set a single entry, for users who write no JSON.
    """
    if isinstance(value, str):
        if not value.lstrip().startswith("{"):
            raise ValueError(f"is not a JSON object; to set one {one}")
        value = from_json(value)
    if not isinstance(value, dict):
        raise ValueError(f"is {type_name(value)}, not an object")
    return value


def checked_text(valid: Callable[[str], object], problem: str, allowed: str) -> ValueType:
    """Return a type for ``valid`` strings; ``{}`` in ``problem`` stands for the rejected value."""

    def parse(value: Any) -> str:
        text = as_text(value)
        if not valid(text):
            raise ValueError(problem.format(text))
        return text

    return ValueType(parse, allowed, STRING)


def integer(lowest: int, highest: int) -> ValueType:
    """Return the type of whole numbers from ``lowest`` to ``highest``."""

    def parse(value: Any) -> int:
        number = as_integer(value)
        if not lowest <= number <= highest:
            raise ValueError(f"{number} is out of range")
        return number

    schema = {"type": "integer", "minimum": lowest, "maximum": highest}
    return ValueType(parse, f"a whole number from {lowest} to {highest}", schema)


def port(*, zero: bool = False) -> ValueType:
    """Return the type of TCP ports; with ``zero``, 0 means "off"."""
    kind = integer(0 if zero else 1, 65535)
    return ValueType(kind.parse, f"{kind.allowed}{' (0: off)' if zero else ''}", kind.json_schema)


def _boolean(value: Any) -> bool:
    words = dict.fromkeys(("true", "on", "yes", "1"), True)
    words |= dict.fromkeys(("false", "off", "no", "0"), False)
    if isinstance(value, int) and value in (0, 1):
        return bool(value)
    if isinstance(value, str) and value.strip().lower() in words:
        return words[value.strip().lower()]
    raise ValueError(f"{show_value(value)} is neither true nor false")


def _quantity(value: Any, parse: Callable[[str], int], what: str) -> int:
    try:
        return parse(value) if isinstance(value, str) else as_integer(value)
    except ValueError as error:
        problem = str(error) if isinstance(value, str) else f"is not a {what}"
        raise ValueError(f"{show_value(value)} {problem}") from None


def _duration(value: Any, highest: int = DURATION_MS_MAX) -> int:
    milliseconds = _quantity(value, parse_duration_ms, "duration")
    if not 0 <= milliseconds <= highest:
        raise ValueError(f"{show_value(value)} is out of range")
    return milliseconds


def means_off(value: Any) -> bool:
    """Whether a value is a word that turns a schedule or an interval off."""
    return str(value).strip().lower() in {"off", "never", "none", "no", "false", "disabled"}


def _interval(value: Any) -> int:
    words = {"hourly": "1h", "daily": "1d", "nightly": "1d", "weekly": "1w"}
    return 0 if means_off(value) else _duration(words.get(str(value).strip(" @").lower(), value))


def size_parser(lowest: int, highest: int) -> Callable[[Any], int]:
    """Return the parser of sizes from ``lowest`` to ``highest`` bytes."""

    def parse(value: Any) -> int:
        count = _quantity(value, parse_size_bytes, "size")
        if not lowest <= count <= highest:
            bare = str(value).strip().isdecimal() and 0 < count < lowest
            raise ValueError(f"{show_value(value)} is out of range{' as bytes' if bare else ''}")
        return count

    return parse


def _absolute_path(value: Any) -> str:
    path = as_text(value)
    if not path.startswith("/"):
        raise ValueError(f"{show_value(path)} is not an absolute path")
    return path


def _plain(word: str) -> str:
    """Normalize a word for comparison: ``least_conn`` is ``leastConn``."""
    return re.sub(r"[\s_-]", "", word).lower()


def choice(*words: str) -> ValueType:
    """Return a type that accepts ``words``, ignoring case and hyphens."""
    known = {_plain(word): word for word in words}

    def parse(value: Any) -> str:
        if not isinstance(value, str) or _plain(value) not in known:
            raise ValueError(f"{show_value(value)} is not valid")
        return known[_plain(value)]

    return ValueType(parse, ", ".join(words), {"type": "string", "enum": list(words)})


def as_list(value: Any, split: Callable[[str], list[str]]) -> list[Any]:
    """Return a list's items; text may be JSON, or is split by ``split``."""
    if isinstance(value, str):
        text = value.strip()
        if not is_json_list(text):
            return split(text)
        value = from_json(text)
    if not isinstance(value, list | tuple):
        raise ValueError(f"is {type_name(value)}, not a list")
    return list(value)


def list_of(
    item: Callable[[Any], Any],
    allowed: str,
    *,
    shell_words: bool = False,
    separator: str = r"[,\s]+",
) -> ValueType:
    """Return the type of lists of ``item``.

    On a command line, a list is written as JSON, with commas, or (``shell_words``) as shell words.
    """

    def split(text: str) -> list[str]:
        if shell_words:
            return shlex.split(text)
        return [part for part in re.split(separator, text) if part]

    def parse(value: Any) -> tuple[Any, ...]:
        items = as_list(value, split)
        if len(items) > LIST_LENGTH_MAX:
            raise ValueError(f"has {len(items)} items, more than {LIST_LENGTH_MAX}")
        parsed = tuple(item(one) for one in items)
        if not shell_words and len(set(parsed)) != len(parsed):
            raise ValueError("contains duplicates")
        return parsed

    return ValueType(parse, allowed, {"type": "array", "items": {"type": "string"}})


TEXT = ValueType(as_text, "a string", {**STRING, "minLength": 1, "maxLength": TEXT_LENGTH_MAX})
BOOLEAN = ValueType(_boolean, "true or false", {"type": "boolean"})
DURATION = ValueType(
    _duration,
    "milliseconds, or a number with ms, s, m, h or d, such as 10s",
    {"type": "integer", "minimum": 0, "maximum": DURATION_MS_MAX},
    unit="ms",
)
INTERVAL = ValueType(
    _interval,
    "a duration such as 6h, hourly, daily, weekly, or off",
    DURATION.json_schema,
    unit="ms",
)
AGE = ValueType(
    lambda value: 0 if means_off(value) else _duration(value, AGE_MS_MAX),
    "a duration of up to 90d, such as 3d, or off",
    {**DURATION.json_schema, "maximum": AGE_MS_MAX},
    unit="ms",
)
SIZE = ValueType(
    size_parser(SIZE_BYTES_MIN, SIZE_BYTES_MAX),
    "bytes, or a number with K, M or G, such as 300M; at least 16M",
    {"type": "integer", "minimum": SIZE_BYTES_MIN, "maximum": SIZE_BYTES_MAX},
    unit="bytes",
)
SIZE_OR_ZERO = ValueType(
    lambda value: size_parser(0, SIZE_BYTES_MAX)(value) and SIZE.parse(value),
    f"{SIZE.allowed}, or 0",
    {**SIZE.json_schema, "minimum": 0},
    unit="bytes",
)
ABSOLUTE_PATH = ValueType(_absolute_path, "an absolute path", {**STRING, "pattern": "^/"})
