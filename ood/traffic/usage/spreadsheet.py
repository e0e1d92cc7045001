"""Writes a month's usage as CSV."""

from __future__ import annotations

import csv
import io
import re
from collections.abc import Iterable

from ood.model.monitoring.usage import AppUsage, UsageFigures

_FIGURES = UsageFigures.__struct_fields__
_CONVERTED = re.compile(
    r"[^a-z].*|true|false|(jan|feb|ma[ry]|apr|ju[nl]|aug|sep|oct|nov|dec)[a-z]*[-.]?\d[-.\d]*",
    re.IGNORECASE | re.DOTALL,
)
"""Text that a spreadsheet may take for a formula, a number, a truth value or a date."""


def as_text(cell: str) -> str:
    """Mark a cell as text, with an apostrophe, if a spreadsheet might convert it."""
    return f"'{cell}" if _CONVERTED.fullmatch(cell) else cell


def to_csv(apps: Iterable[AppUsage]) -> str:
    out = io.StringIO()
    writer = csv.writer(out, lineterminator="\n")
    writer.writerow(("app", "first_day", "last_day", *_FIGURES, "deleted", "complete"))
    for one in apps:
        period = (one.days[0].day, one.days[-1].day) if one.days else ("", "")
        figures = (getattr(one, name) for name in _FIGURES)
        flags = ("yes" if flag else "no" for flag in (one.deleted, one.complete))
        writer.writerow((as_text(one.app), *period, *figures, *flags))
    return out.getvalue()
