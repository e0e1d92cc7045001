"""Keeps an app's findings until they are over."""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace

from ood.diagnostics.slowness.core.findings import Finding
from ood.diagnostics.slowness.core.schedule import TRACE_SECONDS

UNSEEN_SECONDS = 3600.0
"""Time after which a finding goes if its routes get no requests."""
UNCONFIRMED_TRACES = 3
"""Traces in a row that must miss a finding before it goes although its route still seems slow."""
FINDINGS_MAX = 10
"""Findings of one app: more would share a cause."""


@dataclass
class LedgerEntry:
    """A finding, and when its symptom was last seen: in seconds, and as a timestamp.

    :ivar traced: the timestamp of its trace.
    """

    finding: Finding
    seen: float
    time: str
    traced: str = ""
    misses: int = 0


class FindingLedger:
    """The current findings of one release."""

    def __init__(self) -> None:
        self._entries: dict[str, LedgerEntry] = {}

    def entries(self) -> list[LedgerEntry]:
        return list(self._entries.values())

    def add(self, findings: Sequence[Finding], now: float, time: str) -> None:
        """Record the result of a trace."""
        entries = {}
        for finding in findings:
            old = self._entries.pop(finding.subject, LedgerEntry(finding, now, time)).finding
            is_named = any(line.kind == "cpu" and line.location for line in old.evidence)
            best = old if finding.needs_profile and is_named else finding
            entries[finding.subject] = LedgerEntry(best, now, time, traced=time)
        for subject, entry in self._entries.items():
            entry.misses += now - entry.seen < TRACE_SECONDS
            if entry.misses < UNCONFIRMED_TRACES:
                entries[subject] = entry
        self._entries = dict(list(entries.items())[:FINDINGS_MAX])

    def review(
        self, suspects: Collection[str], recovered: Collection[str], now: float, time: str
    ) -> list[str]:
        """Remove the findings that are over, and return their suspects."""
        over: list[str] = []
        for subject, entry in list(self._entries.items()):
            own = set(entry.finding.suspects)
            if own.intersection(suspects):
                entry.seen, entry.time = now, time
            elif own.intersection(recovered) or now - entry.seen > UNSEEN_SECONDS:
                del self._entries[subject]
                over += own
        return over

    def drop_freed_pools(self, was_restarted: Callable[[str], bool]) -> list[str]:
        """Remove the exhausted pools of workers that are gone, and return their suspects."""
        over: list[str] = []
        for subject, entry in list(self._entries.items()):
            if entry.finding.has_lost_pool and was_restarted(entry.traced):
                over += self._entries.pop(subject).finding.suspects
        return over

    def rename(self, current_name: Callable[[str], str]) -> None:
        """Follow routes whose patterns have become more general."""
        for entry in self._entries.values():
            old = entry.finding
            subject = current_name(old.route) if old.route else old.subject
            entry.finding = replace(
                old,
                subject=subject,
                summary=old.summary.replace(old.subject, subject, 1),
                suspects=tuple(name and current_name(name) for name in old.suspects),
            )
        self._entries = {entry.finding.subject: entry for entry in self._entries.values()}
