"""Shortens an app's output."""

from __future__ import annotations

TRUNCATION_MARK = "..."
"""Marks every cut, so that masking finds a secret of which only the beginning is left."""


def truncate(text: str, length: int) -> str:
    return text if len(text) <= length else text[:length] + TRUNCATION_MARK
