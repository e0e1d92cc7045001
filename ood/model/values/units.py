"""Parses and formats human-readable durations and sizes.

Durations are stored as whole milliseconds, sizes as whole bytes.
"""

from __future__ import annotations

import re

_DURATION_MS = {"ms": 1, "s": 1_000, "m": 60_000, "h": 3_600_000, "d": 86_400_000, "w": 604_800_000}
_UNIT_WORDS = {
    "ms": "ms msec msecs millisecond milliseconds",
    "s": "s sec secs second seconds",
    "m": "m min mins minute minutes",
    "h": "h hr hrs hour hours",
    "d": "d day days",
    "w": "w week weeks",
}
_UNITS = {word: unit for unit, words in _UNIT_WORDS.items() for word in words.split()}
_NUMBER = r"(\d+(?:[.,]\d+)?)"
_PART = re.compile(rf"{_NUMBER}\s*([A-Za-z]+)\s*")
_THOUSANDS = re.compile(r"\d{1,3}([.,])\d{3}")
_SIZE = re.compile(rf"{_NUMBER}\s*([KMG])?(?:i?B|bytes?)?", re.IGNORECASE)
_SIZE_BYTES = {"": 1, "K": 1 << 10, "M": 1 << 20, "G": 1 << 30}


def _number(text: str, *, whole: bool) -> float:
    """Return a number with a decimal point or comma.

    :param whole: whether the unit is indivisible, so a point looks like a thousands separator.
    :raises ValueError: the number is ambiguous.
    """
    match = _THOUSANDS.fullmatch(text)
    if match is not None and (whole or match[1] == ","):
        plain = text.replace(match[1], "")
        raise ValueError(f"could be {plain} or a fraction; write it without {match[1]}")
    return float(text.replace(",", "."))


def parse_duration_ms(text: str) -> int:
    """Parse ``"10s"``, ``"5 min"``, ``"1.5h"``, ``"1h 30m"`` or ``"1500"``.

    A number without a unit is milliseconds.

    :raises ValueError: the text isn't a duration.
    """
    text = text.strip()
    if re.fullmatch(_NUMBER, text):
        return round(_number(text, whole=True))
    total, position = 0.0, 0
    while position < len(text):
        match = _PART.match(text, position)
        word = match[2] if match else ""
        # M means months for systemd and others: only the word is unambiguous.
        unit = _UNITS.get(word if word == "M" else word.lower())
        if match is None or unit is None:
            raise ValueError("is not a duration")
        total += _number(match[1], whole=unit == "ms") * _DURATION_MS[unit]
        position = match.end()
    if not position:
        raise ValueError("is not a duration")
    return round(total)


def format_duration_ms(milliseconds: int) -> str:
    """Return the shortest exact text that :func:`parse_duration_ms` accepts."""
    for unit in ("d", "h", "m", "s"):
        size = _DURATION_MS[unit]
        if milliseconds and milliseconds % size == 0:
            return f"{milliseconds // size}{unit}"
    return f"{milliseconds}ms"


def parse_size_bytes(text: str) -> int:
    """Parse ``"300M"``, ``"0,5G"``, ``"64KiB"`` or ``"1024"``; K is 1024.

    :raises ValueError: the text isn't a size.
    """
    match = _SIZE.fullmatch(text.strip())
    if match is None:
        raise ValueError("is not a size")
    return round(_number(match[1], whole=not match[2]) * _SIZE_BYTES[(match[2] or "").upper()])


def format_size_bytes(size: int) -> str:
    """Return the shortest exact text that :func:`parse_size_bytes` accepts."""
    for unit in ("G", "M", "K"):
        if size and size % _SIZE_BYTES[unit] == 0:
            return f"{size // _SIZE_BYTES[unit]}{unit}"
    return f"{size} bytes"


_SUSPICIOUS = {
    "s": (86_400, "d", "for days"),
    "bytes": (1 << 20, "M", "for megabytes"),
}
"""Thresholds below which a unitless value was probably meant in another unit."""


def with_unit(value: int, unit: str) -> str:
    """Format a quantity: the number, its unit, and a readable equivalent."""
    spelled = {"ms": format_duration_ms, "bytes": format_size_bytes}.get(unit)
    short = spelled(value) if spelled else ""
    plain = f"{value} {unit}"
    return plain if short.replace(" ", "") in ("", f"{value}{unit}") else f"{plain} ({short})"


def missing_unit_warning(text: str, unit: str) -> str:
    """Return a warning if a number without a unit is certainly a mistake; otherwise empty."""
    most, larger, words = _SUSPICIOUS.get(unit, (0, "", ""))
    number = text.strip()
    if not number.isdecimal() or not 0 < int(number) < most:
        return ""
    return f"a plain number means {unit}; {words} write {number}{larger}"
