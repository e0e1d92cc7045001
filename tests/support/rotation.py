"""Spreads the slowest tests over three days, so that a complete run takes less than 25 minutes.

``scripts/test`` sets ``OOD_TEST_DAY`` to 0, 1 or 2 for a complete run. With any other value, or
none, nothing is left out. Tests of security boundaries and of released data run every day.
"""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import TypeVar
from unittest import skipIf

T = TypeVar("T")

DAYS = ("0", "1", "2")
NOT_TODAY = "runs every third day, or with OOD_TEST_DAY=all"


def is_due(day: int) -> bool:
    """Return whether this run includes the tests of ``day``."""
    today = os.environ.get("OOD_TEST_DAY")
    return today not in DAYS or today == DAYS[day]


def on_day(day: int) -> Callable[[T], T]:
    """Mark a test, or a class and its subclasses, to run only on that day of the rotation."""
    return skipIf(not is_due(day), NOT_TODAY)
