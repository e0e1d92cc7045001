"""Judges whether a new worker may have died because the old one was still running."""

from __future__ import annotations

import re

from ood.procmon.core.causes import NO_PORT, explain_page
from ood.procmon.crashes.history import cause_of
from ood.procmon.crashes.record import Death

CONFLICTS = frozenset({"address-in-use", "locked"})
"""Causes that name an exclusive resource."""
UNEXPLAINED = frozenset(
    {"exception", "rejection", "exit", "ended", "abort", "unsettled", "unready", NO_PORT}
)
"""Causes that say how a worker ended, but not why. With any other, such as a database that is down,
the old worker must stay: it couldn't be started again.
"""
_VARYING = re.compile(r"\S*[/\d]\S*")
"""Words that differ between workers and releases: paths, process ids, times."""


def is_conflict(app: str, death: Death) -> bool:
    return cause_of(app, death).kind in CONFLICTS


def is_unexplained(app: str, death: Death) -> bool:
    lacks_service = explain_page(app, death.evidence.log) is not None
    return death.pid is not None and cause_of(app, death).kind in UNEXPLAINED and not lacks_service


def are_alike(app: str, first: Death, second: Death) -> bool:
    """Whether two workers ended in the same way."""

    def manner(death: Death) -> tuple[object, ...]:
        cause = cause_of(app, death)
        return cause.kind, death.code, death.signal, _VARYING.sub("", cause.detail).split()

    return manner(first) == manner(second)
