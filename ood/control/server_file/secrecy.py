"""Formats values for an export or a difference."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from ood.model.schema import APP_KEYS, SETTINGS_KEYS
from ood.model.secrecy.settings import Path, path_of, without_secrets
from ood.model.values.units import format_duration_ms, format_size_bytes

_KEYS = {**SETTINGS_KEYS, **APP_KEYS}


def presentable(key: str, value: Any, replacement: Callable[[Path], object]) -> Any:
    """Return the value of ``KEY`` or ``KEY.ENTRY`` without secrets, and with its unit."""
    unit = _KEYS[key].kind.unit if key in _KEYS and type(value) is int and value else ""
    if unit == "ms":
        return format_duration_ms(value)
    if unit == "bytes" and value % 1024 == 0:
        return format_size_bytes(value)
    return without_secrets(path_of(key), value, replacement)
