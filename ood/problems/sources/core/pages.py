"""Follows the pages of an app that fail, to tell a fault from what only looks like one.

A scanner tries each path once, whereas visitors return to a broken page. Clients also give up on a
long poll, but unlike a page that hangs, it is sometimes answered after a long time.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable
from typing import NamedTuple

from ood.problems.sources.core.failures import WINDOW_SECONDS

SLOW_MEMORY_SECONDS = 3600.0
"""How long a slow answer excuses a page: a long poll may have no news for many minutes."""
PAGES_MAX = 200
"""Pages of one app to remember: several looks at a scanner."""

_ID = re.compile(r"(?<=.)/[^/\d]*\d[^/]*")
"""A segment with a digit, other than the first: all products' pages run the same code."""


class RepeatedFailures(NamedTuple):
    """The numbers of failed requests in one period for pages that have failed before.

    :ivar repeated: errors of pages that have failed before.
    :ivar hung: requests that were given up, for pages that hung before and are not just slow.
    :ivar page: one of these pages.
    """

    repeated: int = 0
    hung: int = 0
    page: str = ""


class FailingPages:
    """Remembers an app's recently failing and slow pages, to recognize repeated failures."""

    def __init__(self) -> None:
        self._failed: dict[str, float] = {}  # until when each is remembered
        self._slow: dict[str, float] = {}

    def is_empty(self, now: float) -> bool:
        return all(until < now for until in (*self._failed.values(), *self._slow.values()))

    def add(
        self,
        now: float,
        *,
        errors: Iterable[tuple[str, int]] = (),
        given_up: Iterable[tuple[str, int]] = (),
        slow: Iterable[tuple[str, int]] = (),
    ) -> RepeatedFailures:
        """Add the requests of a period that ends ``now``, as paths with their counts."""
        errors, given_up, slow = (_by_page(paths) for paths in (errors, given_up, slow))
        _remember(self._slow, slow, now + SLOW_MEMORY_SECONDS)

        def is_in(pages: dict[str, float], page: str) -> bool:
            return pages.get(page, -math.inf) >= now

        repeated = sum(count for page, count in errors if is_in(self._failed, page))
        hung = [
            (count, page)
            for page, count in given_up
            if is_in(self._failed, page) and not is_in(self._slow, page)
        ]
        _remember(self._failed, (*errors, *given_up), now + WINDOW_SECONDS)
        return RepeatedFailures(
            repeated, sum(count for count, _ in hung), max(hung, default=(0, ""))[1]
        )


def page_of(path: str) -> str:
    return _ID.sub("/*", path)


def _by_page(paths: Iterable[tuple[str, int]]) -> list[tuple[str, int]]:
    return [(page_of(path), count) for path, count in paths]


def _remember(known: dict[str, float], pages: Iterable[tuple[str, int]], until: float) -> None:
    for page, _ in pages:
        known.pop(page, None)
        known[page] = until
    while len(known) > PAGES_MAX:
        del known[next(iter(known))]
