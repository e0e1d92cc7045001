"""Refuses short durations that a person has typed without a unit: ``30`` is rarely 30 ms."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from ood.errors import Fault
from ood.model.schema.key import APP_KEYS, SETTINGS_KEYS
from ood.model.values.units import format_duration_ms

_KEYS = {**SETTINGS_KEYS, **APP_KEYS}
_SHORT = re.compile(r"0*[1-9]\d{0,2}(?:[.,]\d+)?|0*[.,]\d*[1-9]\d*")
"""A number of milliseconds between 0 and one second."""
_RULE_TIMEOUT = "responseTimeout"


def missing_units(key: str, value: Any, *, is_typed: bool = False) -> Iterator[Fault]:
    """Yield a fault for each short duration without a unit in the value of a key or an entry.

    :param is_typed: whether a person has written its numbers too. Otherwise only text counts,
        because ood itself writes durations as numbers.
    """
    head = key.partition(".")[0]
    if head == "rules" and isinstance(value, Mapping):
        for name, part in value.items():
            yield from missing_units(
                name if name == _RULE_TIMEOUT else head, part, is_typed=is_typed
            )
    elif head == "rules" and isinstance(value, str):
        for text in re.findall(rf"(?<!\S){_RULE_TIMEOUT}=(\S+)", value):
            yield from missing_units(_RULE_TIMEOUT, text)
    elif key in _KEYS and _KEYS[key].kind.unit == "ms" and (is_typed or isinstance(value, str)):
        number = str(value).strip()
        is_switch = (key, number) == ("cache", "1")
        if _SHORT.fullmatch(number) and not is_switch:
            yield Fault(key, f"{number} needs a unit, such as {number}s or {number}ms")


def with_units(key: str, value: Any) -> Any:
    """Return a stored value with the units that :func:`missing_units` asks of a person."""
    if not any(missing_units(key, value, is_typed=True)):
        return value
    if not isinstance(value, Mapping):
        return format_duration_ms(value)
    return {name: with_units(name if name == _RULE_TIMEOUT else key, value[name]) for name in value}
