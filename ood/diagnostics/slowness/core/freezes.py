"""Finds an event loop that keeps freezing, even if too rarely for a trace to see it."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace
from itertools import pairwise
from statistics import median
from typing import NamedTuple

from ood.diagnostics.slowness.core.findings import MAJORITY, Finding
from ood.model.monitoring.diagnostics import DiagnosisEvidence
from ood.text.durations import brief_duration, rough_duration

FREEZE_MS = 1000.0
"""A delay of the event loop that every visitor notices; must match preload/stats.cjs."""
FREEZES_MIN, SPAN_SECONDS_MIN = 3, 30.0
"""Fewer freezes, or all within a shorter time, may be one pause of the whole server."""
MEMORY_SECONDS = 1800.0
"""Time for which a freeze counts: long enough for one every ten minutes."""
CALM_SECONDS_MIN, CALM_GAPS = 60.0, 3
"""Freezes are over after this time without one, and this multiple of their longest gap."""


class Freeze(NamedTuple):
    """A blocked event loop, with method and path of the requests that began just before."""

    time: float
    ms: float
    requests: Collection[tuple[str, str]]


class FreezeHistory:
    """The recent freezes of an app's processes."""

    def __init__(self) -> None:
        self._by_second: dict[int, Freeze] = {}

    def add(self, freezes: Iterable[Freeze], now: float) -> None:
        """Record freezes, some of which may be known already."""
        known = self._by_second | {int(freeze.time): freeze for freeze in freezes}
        self._by_second = {at: known[at] for at in sorted(known) if now - at < MEMORY_SECONDS}

    def finding(self, now: float, route_of: Callable[[str, str], str]) -> Finding | None:
        """Describe freezes that go on; the suspects are the routes in flight in most of them."""
        times, freezes = list(self._by_second), self._by_second.values()
        if len(times) < FREEZES_MIN or times[-1] - times[0] < SPAN_SECONDS_MIN:
            return None
        gap = max(later - earlier for earlier, later in pairwise(times))
        if now - times[-1] > max(CALM_SECONDS_MIN, CALM_GAPS * gap):
            return None
        counts = Counter(
            route for one in freezes for route in {route_of(*request) for request in one.requests}
        )
        most = max(counts.values(), default=0)
        routes = sorted(route for route in counts if counts[route] == most > MAJORITY * len(times))
        summary = (
            f"The app froze {len(times)} times in {rough_duration(times[-1] - times[0])}, "
            f"for about {brief_duration(median(one.ms for one in freezes) / 1000)} each."
        )
        lines = (f"{route} was in flight in {most} of these freezes" for route in routes)
        evidence = tuple(DiagnosisEvidence(kind="note", text=line) for line in lines)
        return Finding("freezes", summary, evidence, tuple(routes))


def with_freezes(traced: Sequence[Finding], freezes: Finding) -> list[Finding]:
    """Add freezes to the finding that has their cause, or else as a finding of their own."""
    for cause in traced:
        blocks = cause.needs_profile or any(e.kind in ("cpu", "server") for e in cause.evidence)
        if blocks and (not freezes.suspects or cause.route in ("", *freezes.suspects)):
            note = DiagnosisEvidence(kind="note", text=freezes.summary.removesuffix("."))
            routes = () if cause.route else freezes.evidence
            noted = replace(cause, evidence=(*cause.evidence, note, *routes))
            return [noted if one is cause else one for one in traced]
    return [*traced, freezes]
