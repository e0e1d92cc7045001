"""An app's condition: what its visitors get."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final, Literal

AppCondition = Literal["serving", "partly_failing", "down"]
SERVING: Final = "serving"
PARTLY_FAILING: Final = "partly_failing"
DOWN: Final = "down"
_BEST_FIRST = (SERVING, PARTLY_FAILING, DOWN)


def is_worse(condition: AppCondition, than: AppCondition) -> bool:
    return _BEST_FIRST.index(condition) > _BEST_FIRST.index(than)


def worst(conditions: Iterable[AppCondition]) -> AppCondition:
    return max(conditions, key=_BEST_FIRST.index, default=SERVING)
