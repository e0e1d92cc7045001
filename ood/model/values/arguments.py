"""The text that a process can be given as an argument or a variable's value."""

from __future__ import annotations

from typing import Any

from ood.model.values.kinds import check_no_control_chars, list_of, show_value

LENGTH_MAX = 1 << 17
"""Characters in one such text: Linux passes no more than 128 KiB."""


def process_text(value: Any) -> str:
    if isinstance(value, bool) or not isinstance(value, str | int | float):
        raise ValueError(f"{show_value(value)} is not a string")
    text = str(value)
    if "\0" in text or len(text) > LENGTH_MAX:
        raise ValueError("contains a NUL character or is longer than 128 KiB")
    return text


ARGUMENTS = list_of(
    lambda value: check_no_control_chars(process_text(value)),
    "a list of arguments",
    shell_words=True,
)
