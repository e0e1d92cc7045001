"""Decides which troubles are problems, and when to announce them; without I/O or a clock.

The list always says what is wrong now. Announcements lag behind it, so that a cause can overtake
its symptoms, and so that a problem that comes and goes is announced as one.
"""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import datetime, timedelta

import msgspec
from msgspec.structs import replace

from ood.common.clock import to_rfc3339
from ood.model.monitoring.findings import ADVICE
from ood.model.monitoring.problems import (
    BEGAN,
    ENDED,
    LASTS,
    Problem,
    Trouble,
    TroubleRelation,
    without_numbers,
)

SETTLE_SECONDS = 10.0
"""Age at which a problem is announced; what is over sooner needs nobody."""
SYMPTOM_SETTLE_SECONDS = 30.0
"""The same for a symptom: long enough for every source to have looked for its cause."""
AFTERMATH_SECONDS = 90.0
"""A cause explains symptoms for this long after its end: workers restart, and errors age."""
CALM_SECONDS = (30.0, 600.0, 3600.0, 6 * 3600.0)
"""Time without a problem before its end is announced, by the number of times it has returned."""
RETURN_WITHIN = timedelta(hours=6)
"""A problem that begins within this time after its announced end has returned."""
START_SECONDS = 60.0
"""No end is announced this soon after ood's start, when workers haven't had time to fail."""
REMIND_AFTER = timedelta(days=1)
CRASH = "crash"
"""The gravest kind of symptom."""
ENDED_KEPT = 50
"""Number of past problems to keep: more than a screenful."""
ID_DIGITS = 8
"""Short enough to type; a thousand problems at once collide with a chance of 1 in 10,000."""


@dataclass(frozen=True)
class ClockReading:
    """One moment on both the monotonic clock (``seconds``) and the wall clock (``time``)."""

    seconds: float
    time: datetime


class LedgerEntry(msgspec.Struct, kw_only=True):
    """An open or recently resolved problem, with the state of its notifications.

    :ivar source: the name of the source that reported it last.
    :ivar told: when it was last announced.
    :ivar told_cause: its cause then, by which people recognize it when it is over.
    :ivar told_as_warning: whether no app failed because of it then.
    :ivar told_kind: its kind then.
    :ivar returns: how often it has come back.
    :ivar topic: the topic of its trouble.
    """

    problem: Problem
    source: str
    relation: TroubleRelation
    told: datetime | None = None
    told_cause: str = ""
    told_as_warning: bool = False
    told_kind: str = ""
    returns: int = 0
    topic: str = ""


class LedgerRecord(msgspec.Struct, kw_only=True):
    """The stored state of monitoring: current problems, past ones, and silences.

    :ivar past: announced problems that are over, oldest first; ``told`` is the time of that news.
    :ivar silences: the end of each silence, by problem id. They also apply to a problem that
        returns.
    """

    entries: dict[str, LedgerEntry] = {}
    past: list[LedgerEntry] = []
    silences: dict[str, datetime] = {}


SourceReports = Mapping[str, Sequence[Trouble] | None]
"""Troubles by source; None for a source that can't tell now."""


def _key(trouble: Trouble) -> tuple[str, str, str]:
    return trouble.kind, trouble.subject, trouble.topic


class ProblemLedger:
    """Maintains the list of problems from monitoring reports, and decides when to notify.

    :param machine: makes ids differ between the machines of a cluster.
    :param at_rest: whether an app is meant not to work now, so that no symptom of it begins.
    :param is_closed: whether a problem's apps are out of service, so that its end is no success.
    :ivar changed: set when ``record`` has changed in more than its wording.
    :ivar advice: the advice in the last reports, which is neither stored nor announced.
    """

    def __init__(
        self,
        record: LedgerRecord,
        start: ClockReading,
        machine: str,
        at_rest: Callable[[str], bool],
        is_closed: Callable[[Problem], bool],
    ) -> None:
        self.record = record
        self.changed = False
        self.advice: tuple[Problem, ...] = ()
        self._start = start
        self._machine = machine
        self._at_rest, self._is_closed = at_rest, is_closed
        self._seen: dict[tuple[str, str, str], ClockReading] = {}
        self._early: dict[str, Problem] = {}
        self._entered: dict[str, float] = {}
        self._turned: dict[str, float] = {}  # when each entry last began or ended
        self._explained: dict[str, float] = {}  # until when, by app

    def unresolved(self) -> list[Problem]:
        problems = [entry.problem for entry in self.record.entries.values()]
        lasting = [self._shown(problem) for problem in problems if problem.ended is None]
        return sorted(lasting, key=lambda problem: problem.since)

    def announced(self) -> list[Problem]:
        return [problem for problem in self.unresolved() if self.record.entries[problem.id].told]

    def early(self) -> list[Problem]:
        """Return the problems that views show already, but that may be over in a moment."""
        return [*map(self._shown, self._early.values())]

    def explains(self, app: str, *, besides: str = "") -> bool:
        """Return whether a problem, or one that has only just ended, says why an app fails.

        :param besides: a kind of problem that doesn't count.
        """
        return any(
            entry.relation is not TroubleRelation.NONE
            and app in entry.problem.apps
            and entry.problem.kind != besides
            for entry in self.record.entries.values()
        )

    def ended(self) -> list[Problem]:
        recent = (each for each in self.record.entries.values() if each.problem.ended and each.told)
        ended = [entry.problem for entry in self.record.past]
        ended += map(self._as_ended, recent)
        return sorted(ended, key=lambda problem: problem.ended or "", reverse=True)[:ENDED_KEPT]

    def _as_ended(self, entry: LedgerEntry) -> Problem:
        """Return an ended problem with the cause that was announced."""
        problem = replace(entry.problem, cause=entry.told_cause or entry.problem.cause)
        return replace(problem, expired=True) if self._is_closed(problem) else problem

    def silence(self, id_: str, until: datetime | None) -> Problem | None:
        """Set or remove a silence; return the problem, or None if there is none."""
        entry = self.record.entries.get(id_) or self._last(id_)
        problem = self._early.get(id_, entry.problem if entry else None)
        if problem is None:
            return None
        self.record.silences.pop(id_, None)
        if until is not None:
            self.record.silences[id_] = until
        self.changed = True
        return self._shown(problem)

    def update(self, reports: SourceReports, now: ClockReading) -> list[tuple[str, Problem]]:
        """Compare the sources' reports with the list; return the news, as outcome and problem."""
        admitted = list(self._admitted(reports))
        expired = {_key(trouble) for _, trouble in admitted if trouble.has_expired}
        troubles = [(source, trouble) for source, trouble in admitted if not trouble.has_expired]
        self._seen = {
            key: self._seen.get(key, now) for key in (_key(trouble) for _, trouble in troubles)
        }
        ripe = [(source, trouble) for source, trouble in troubles if self._is_ripe(trouble, now)]
        self.advice = tuple(
            self._listed(self._hash(ADVICE, *_key(trouble)), trouble)
            for _, trouble in ripe
            if trouble.severity == ADVICE and not trouble.is_reported_elsewhere
        )
        ripe = [(source, trouble) for source, trouble in ripe if trouble.severity != ADVICE]
        self._explain((trouble for _, trouble in ripe), reports, now)
        present: set[str] = set()
        for source, trouble in ripe:
            id_ = self._id(trouble)
            if id_ not in present and not self._is_folded(trouble, id_):
                present.add(id_)
                self._enter(id_, source, trouble, now)
        for id_, entry in list(self.record.entries.items()):
            if id_ not in present and reports.get(entry.source, ()) is not None:
                key = entry.problem.kind, entry.problem.subject, entry.topic
                self._leave(entry, now, expired=key in expired)
        early = ((self._id(trouble), trouble) for _, trouble in troubles if trouble.is_listed_early)
        self._early = {
            id_: self._listed(id_, trouble)
            for id_, trouble in early
            if not (self._is_unresolved(id_) or self._is_folded(trouble, id_))
        }
        for id_ in [id_ for id_, until in self.record.silences.items() if until <= now.time]:
            del self.record.silences[id_]
        return list(self._news(now))

    def _id(self, trouble: Trouble) -> str:
        kind = "" if trouble.relation is TroubleRelation.SYMPTOM else trouble.kind
        plain = self._hash(kind, trouble.subject)
        entry = self.record.entries.get(plain)
        # Earlier versions had one problem for all topics. The first of them continues it.
        continues = entry is not None and (
            entry.topic == trouble.topic
            or (not entry.topic and trouble.topic in without_numbers(entry.problem.cause))
        )
        if continues or not trouble.topic:
            return plain
        return self._hash(kind, trouble.subject, trouble.topic)

    def _hash(self, *parts: str) -> str:
        key = "\0".join((self._machine, *parts))
        return hashlib.sha256(key.encode(errors="replace")).hexdigest()[:ID_DIGITS]

    def _is_unresolved(self, id_: str) -> bool:
        entry = self.record.entries.get(id_)
        return entry is not None and entry.problem.ended is None

    def _admitted(self, reports: SourceReports) -> Iterator[tuple[str, Trouble]]:
        for source, troubles in reports.items():
            for trouble in troubles or ():
                resting = trouble.relation is TroubleRelation.SYMPTOM and self._at_rest(
                    trouble.subject
                )
                if not resting or self._is_unresolved(self._id(trouble)):
                    yield source, trouble

    def _is_ripe(self, trouble: Trouble, now: ClockReading) -> bool:
        """Whether a trouble has lasted long enough to be a problem.

        A crash whose end isn't announced yet continues with any further death.
        """
        age, id_ = (
            now.seconds - self._seen[_key(trouble)].seconds,
            self._id(trouble),
        )
        entry = self.record.entries.get(id_)
        goes_on = entry is not None and entry.told_kind == trouble.kind == CRASH
        return age >= trouble.after_seconds or goes_on or self._is_unresolved(id_)

    def _explain(
        self, troubles: Iterable[Trouble], reports: SourceReports, now: ClockReading
    ) -> None:
        """Note the apps whose symptoms have a known cause."""
        apps = [trouble.apps for trouble in troubles if trouble.relation is TroubleRelation.CAUSE]
        apps += [
            entry.problem.apps
            for entry in self.record.entries.values()
            if entry.relation is TroubleRelation.CAUSE and reports.get(entry.source, ()) is None
        ]
        self._explained = {app: end for app, end in self._explained.items() if end > now.seconds}
        for names in apps:
            self._explained.update(dict.fromkeys(names, now.seconds + AFTERMATH_SECONDS))

    def _is_folded(self, trouble: Trouble, id_: str) -> bool:
        """Whether a symptom is hidden behind its known cause; never if already announced."""
        is_told = self._is_unresolved(id_) and self.record.entries[id_].told
        if is_told:
            return False
        if trouble.is_reported_elsewhere:
            return True
        if trouble.relation is not TroubleRelation.SYMPTOM:
            return bool(trouble.behind) and all(app in self._explained for app in trouble.behind)
        behind = (self.explains(app, besides=trouble.kind) for app in trouble.behind)
        return trouble.subject in self._explained or any(behind)

    def _last(self, id_: str) -> LedgerEntry | None:
        return next((past for past in reversed(self.record.past) if past.problem.id == id_), None)

    def _listed(self, id_: str, trouble: Trouble) -> Problem:
        entry, seen = self.record.entries.get(id_), self._seen[_key(trouble)]
        return Problem(
            id=id_,
            kind=trouble.kind,
            code=trouble.code,
            severity=trouble.severity,
            subject=trouble.subject,
            apps=trouble.apps,
            since=entry.problem.since if entry else trouble.since or to_rfc3339(seen.time),
            cause=trouble.cause,
            evidence=trouble.evidence,
            remedies=trouble.remedies,
            command=trouble.command,
            codes=trouble.codes,
        )

    def _enter(self, id_: str, source: str, trouble: Trouble, now: ClockReading) -> None:
        entry, problem = self.record.entries.get(id_), self._listed(id_, trouble)
        if entry is None:
            last = self._last(id_)
            if last and last.problem.kind != trouble.kind:  # another symptom of the same app
                self.record.silences.pop(id_, None)
            recent = last and last.told and now.time - last.told < RETURN_WITHIN
            returns = last.returns + 1 if last and recent else 0
            entry = LedgerEntry(problem=problem, source=source, relation=trouble.relation)
            entry.returns = returns
            self.record.entries[id_] = entry
            self._entered[id_] = now.seconds
            self._turn(id_, now)
        elif entry.problem.ended:
            self._turn(id_, now)
        entry.problem, entry.source, entry.relation = problem, source, trouble.relation
        entry.topic = trouble.topic

    def _leave(self, entry: LedgerEntry, now: ClockReading, *, expired: bool) -> None:
        if entry.problem.ended is None:
            entry.problem = replace(entry.problem, ended=to_rfc3339(now.time), expired=expired)
            self._turn(entry.problem.id, now)

    def _turn(self, id_: str, now: ClockReading) -> None:
        self._turned[id_] = now.seconds
        self.changed = True

    def _remove(self, id_: str) -> None:
        del self.record.entries[id_]
        self._entered.pop(id_, None)
        self._turned.pop(id_, None)
        self.changed = True

    def _news(self, now: ClockReading) -> Iterator[tuple[str, Problem]]:
        for id_, entry in list(self.record.entries.items()):
            outcome = self._due(entry, now)
            if not outcome:
                continue
            if outcome == ENDED and entry.told is None:
                self._remove(id_)
                continue
            entry.told, self.changed = now.time, True
            if outcome != ENDED:
                entry.told_cause, entry.told_kind = entry.problem.cause, entry.problem.kind
                entry.told_as_warning = entry.relation is TroubleRelation.NONE
            else:
                entry.problem = self._as_ended(entry)
                self._remove(id_)
                self.record.past = [*self.record.past, entry][-ENDED_KEPT:]
            yield outcome, self._shown(entry.problem)

    def _due(self, entry: LedgerEntry, now: ClockReading) -> str:
        """Return the outcome to announce now, if any."""
        id_ = entry.problem.id
        if entry.problem.ended:
            age = now.seconds - self._turned.get(id_, self._start.seconds)
            calm = CALM_SECONDS[min(entry.returns, len(CALM_SECONDS) - 1) if entry.told else 0]
            started = now.seconds - self._start.seconds >= START_SECONDS
            return ENDED if started and age >= calm else ""
        if id_ in self.record.silences:
            return ""
        if entry.told is None:
            age = now.seconds - self._entered.get(id_, self._start.seconds)
            symptom = entry.relation is TroubleRelation.SYMPTOM
            return BEGAN if age >= (SYMPTOM_SETTLE_SECONDS if symptom else SETTLE_SECONDS) else ""
        if self._is_worse(entry, now):
            return BEGAN
        return LASTS if abs(now.time - entry.told) >= REMIND_AFTER else ""

    def _is_worse(self, entry: LedgerEntry, now: ClockReading) -> bool:
        """Whether a warning has come true, or an app that still ran is down now."""
        if entry.problem.kind == CRASH and entry.told_kind not in ("", CRASH):
            seen = self._seen.get((CRASH, entry.problem.subject, ""), now)
            return now.seconds - seen.seconds >= SYMPTOM_SETTLE_SECONDS
        return entry.told_as_warning and entry.relation is TroubleRelation.CAUSE

    def _shown(self, problem: Problem) -> Problem:
        until = self.record.silences.get(problem.id)
        return problem if until is None else replace(problem, silenced_until=to_rfc3339(until))
