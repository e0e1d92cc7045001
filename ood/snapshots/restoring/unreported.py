"""Remembers how a restore has ended if its command couldn't say so."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from pathlib import Path

import msgspec
from msgspec.structs import replace
from zope.interface import implementer

from ood.common.clock import wall_time
from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.errors import LossyRemedy, Remedy
from ood.interfaces.data import IUnreportedRestores
from ood.model.data.snapshots import RESTORE_OUTCOME, rollback_command
from ood.model.monitoring.findings import ADVICE
from ood.model.monitoring.problems import Trouble, expiry
from ood.snapshots.restore_journal import COMMITTED, PREPARING, REPLACING, RestoreJournal

LISTED_FOR = timedelta(days=3)
"""Time for which an outcome is listed, unless another restore follows; it outlasts a weekend."""


class _Outcome(msgspec.Struct, frozen=True, kw_only=True):
    """What a restore has done so far.

    :ivar time: when it began.
    :ivar command: repeats it; empty if that is unknown.
    :ivar restored: the apps that have the restored data, each with its undo snapshot, if any.
    :ivar is_atomic: false if an app may have been restored without a record.
    """

    time: datetime
    apps: tuple[str, ...]
    command: str = ""
    restored: Mapping[str, str] = {}
    is_atomic: bool = True

    def without(self, apps: Container[str]) -> _Outcome:
        restored = {app: snapshot for app, snapshot in self.restored.items() if app not in apps}
        rest = tuple(app for app in self.apps if app not in apps)
        return replace(self, apps=rest, restored=restored)


class _Record(msgspec.Struct, frozen=True, kw_only=True):
    running: _Outcome | None = None
    ended: tuple[_Outcome, ...] = ()


@implementer(IUnreportedRestores)
class UnreportedRestores:
    """Lists which data is live after a restore whose command, or ood itself, was interrupted.

    :param apps: returns the names of the existing apps.
    :param is_pending: whether an app's replacement is yet to be finished or undone.
    """

    def __init__(
        self,
        path: Path,
        apps: Callable[[], Container[str]],
        is_pending: Callable[[str], bool],
        wall: Callable[[], datetime] = wall_time,
    ) -> None:
        self._file = RecordFile(path, _Record, LIST_BYTES_MAX)
        self._apps, self._is_pending, self._wall = apps, is_pending, wall
        self._is_followed: Callable[[], bool] = lambda: True

    def begin(
        self, apps: Sequence[str], command: str, is_followed: Callable[[], bool], *, is_atomic: bool
    ) -> None:
        self._is_followed = is_followed
        running = _Outcome(time=self._wall(), apps=(*apps,), command=command, is_atomic=is_atomic)
        self._file.change(running=running, ended=self._ended_without(apps))

    def note_restored(self, app: str, snapshot: str = "") -> None:
        running = self._file.record.running
        if running is None or app not in running.apps:
            self._file.change(ended=self._ended_without([app]))
        else:
            restored = {app: Path(snapshot).name, **running.restored}
            self._file.change(running=replace(running, restored=restored))

    def end(self, *, is_reported: bool) -> None:
        record = self._file.record
        unreported = () if is_reported or record.running is None else (record.running,)
        self._file.change(running=None, ended=(*record.ended, *unreported))

    def resume(self, journals: Mapping[str, RestoreJournal]) -> None:
        """Record the outcome of what the last run of ood has left, before it is carried out."""
        running = self._file.record.running
        for app, work in journals.items():
            restored = {app: Path(work.copy).name} if work.state == COMMITTED else {}
            if running is not None and app in running.apps:
                if restored and work.replaces_data:
                    self.note_restored(app, work.copy)
            elif _is_commanded(work) and not self._has(app, restored):
                outcome = _Outcome(time=self._wall(), apps=(app,), restored=restored)
                self._file.change(ended=(*self._ended_without([app]), outcome))
        self.end(is_reported=False)

    def _has(self, app: str, restored: Mapping[str, str]) -> bool:
        return any(
            app in outcome.apps and outcome.restored.get(app) == restored.get(app)
            for outcome in self._file.record.ended
        )

    def _ended_without(self, apps: Container[str]) -> tuple[_Outcome, ...]:
        rest = (outcome.without(apps) for outcome in self._file.record.ended)
        return tuple(outcome for outcome in rest if outcome.apps and self._is_recent(outcome))

    def _is_recent(self, outcome: _Outcome) -> bool:
        return abs(self._wall() - outcome.time) < LISTED_FOR

    def troubles(self) -> Iterator[Trouble]:
        record = self._file.record
        if record.running is not None and not self._is_followed():
            yield _in_progress(record.running)
        for outcome in record.ended:
            if not self._is_recent(outcome):
                yield expiry(RESTORE_OUTCOME, _subject(outcome))
            elif not any(map(self._is_pending, outcome.apps)):
                yield from self._described(outcome)

    def _described(self, outcome: _Outcome) -> Iterator[Trouble]:
        existing = self._apps()
        for app, snapshot in outcome.restored.items():
            if app in existing:
                yield _restored(app, snapshot)
        left = [app for app in outcome.apps if app not in outcome.restored]
        if not left:
            return
        kept = [app for app in left if app in existing]
        absent = [app for app in left if app not in existing]
        live = "is" if outcome.is_atomic else "may still be"
        sentences = (
            f"A restore at {_subject(outcome)} wasn't completed.",
            *([f"The previous data {live} live in {', '.join(kept)}."] if kept else []),
            *([f"Not on this server: {', '.join(absent)}."] if absent else []),
        )
        text = "to get the restored data instead"
        again = LossyRemedy(text, outcome.command)
        yield Trouble(
            kind=RESTORE_OUTCOME,
            subject=_subject(outcome),
            apps=tuple(kept),
            cause=" ".join(sentences),
            remedies=(again if outcome.command else Remedy(f"{text}, repeat the command"),),
        )


def _is_commanded(work: RestoreJournal) -> bool:
    """Whether a journal is that of an unfinished rollback or load, and not of a move or clone."""
    if work.before is None or work.is_move or not work.replaces_data:
        return False
    is_open = work.state in {PREPARING, REPLACING, COMMITTED}
    return is_open and not work.before.get("cloneOf")


def _subject(outcome: _Outcome) -> str:
    return f"{outcome.time:%Y-%m-%d %H:%M:%S} UTC"


def _in_progress(outcome: _Outcome) -> Trouble:
    return Trouble(
        kind="restore_running",
        subject=_subject(outcome),
        severity=ADVICE,
        cause=f"A restore of {', '.join(outcome.apps) or 'the settings'} continues without its "
        "command. Its outcome will be listed here.",
    )


def _restored(app: str, snapshot: str) -> Trouble:
    cause = "an interrupted restore was completed, so the restored data is live"
    undo = LossyRemedy("to go back to it", rollback_command(app, snapshot))
    return Trouble(
        kind=RESTORE_OUTCOME,
        subject=app,
        apps=(app,),
        severity=ADVICE,
        cause=f"{cause}; a snapshot has the previous data of {app}" if snapshot else cause,
        remedies=(undo,) if snapshot else (),
    )
