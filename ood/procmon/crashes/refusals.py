"""The latest operations that an app's sandbox has denied, as its workers' output shows them."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from itertools import islice
from pathlib import Path

from twisted.internet.interfaces import IReactorTime

from ood.common.recordfile import RecordList
from ood.errors import OodError
from ood.model.death import SandboxDenial
from ood.model.document import App
from ood.system.sandbox import messages
from ood.system.sandbox.messages import FailedAttempt
from ood.system.sandbox.sandboxer import Sandboxer

REFUSALS_KEPT = 20
"""Refusals to keep for ``ood why``."""
PERIOD_SECONDS = 60.0
"""An attempt is reported once in this time."""
ATTEMPTS_MAX = 20
"""Attempts of one kind to examine in a period: each costs about a millisecond."""
LINES_MAX = 50
"""Suspicious lines to read from one piece of output, so that a flood can't delay the service."""


class SandboxRefusals:
    """Detects sandbox denials in an app's output, and keeps the latest for ``ood why``.

    :param report: called with each new refusal.
    """

    def __init__(
        self,
        name: str,
        path: Path,
        sandboxer: Sandboxer,
        clock: IReactorTime,
        report: Callable[[SandboxDenial], None],
    ) -> None:
        self._name = name
        self._sandboxer = sandboxer
        self._clock = clock
        self._report = report
        self._kept = RecordList(path, SandboxDenial, REFUSALS_KEPT)
        self.forget = self._kept.forget
        self._since = clock.seconds()
        self._seen: dict[str, set[str]] = {}
        self._reported: set[tuple[str, str]] = set()

    def watch(self, settings: App, lines: Sequence[str]) -> None:
        """Report the refusals in the output of a worker that runs with ``settings``."""
        if not settings.confine or not messages.DENIAL_MARKERS.search("\n".join(lines)):
            return
        if self._clock.seconds() - self._since >= PERIOD_SECONDS:
            self._since, self._seen, self._reported = self._clock.seconds(), {}, set()
        for refusal in self._examined(settings, [*filter(self._is_new, _attempts(lines))]):
            if (refusal.action, refusal.target) not in self._reported:
                self._reported.add((refusal.action, refusal.target))
                self._kept.append(refusal)
                self._report(refusal)

    def last_in(self, settings: App, lines: Sequence[str]) -> SandboxDenial | None:
        """Return the last refusal in a dead worker's output."""
        attempts = [*_attempts(lines[::-1])] if settings.confine else []
        return next(iter(self._examined(settings, attempts)), None)

    def listed(self) -> tuple[SandboxDenial, ...]:
        """Return each refusal once, newest first."""
        newest: dict[tuple[str, str], SandboxDenial] = {}
        for refusal in self._kept.newest_first():
            newest.setdefault((refusal.action, refusal.target), refusal)
        return tuple(newest.values())

    def _is_new(self, attempt: FailedAttempt) -> bool:
        seen = self._seen.setdefault(attempt.action, set())
        if attempt.target in seen or len(seen) >= ATTEMPTS_MAX:
            return False
        seen.add(attempt.target)
        return True

    def _examined(self, settings: App, attempts: Sequence[FailedAttempt]) -> list[SandboxDenial]:
        if not attempts:
            return []
        try:
            examiner = self._sandboxer.examiner(self._name, settings)
        except OodError:  # its user is gone
            return []
        return [*filter(None, map(examiner.refusal, attempts))]


def _attempts(lines: Iterable[str]) -> Iterable[FailedAttempt]:
    suspicious = islice(filter(messages.DENIAL_MARKERS.search, lines), LINES_MAX)
    return (attempt for line in suspicious for attempt in messages.failed_attempts(line))
