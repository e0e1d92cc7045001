"""The history: one line for each action, with who did it, kept over restarts.

An action is written when it begins and again when it ends, so one that a crash has cut short shows
as interrupted. While the disk is full, lines wait in memory.
"""

from __future__ import annotations

import sqlite3
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar
from datetime import datetime
from functools import partial
from pathlib import Path
from typing import NamedTuple

import msgspec
from msgspec.structs import replace
from twisted.application.service import Service
from twisted.internet.defer import Deferred, maybeDeferred

import ood
from ood.common.background import InThread, PendingWork, deferred
from ood.common.clock import to_rfc3339, wall_time
from ood.common.sqlitefile import SqliteFile
from ood.errors import OodError, UnavailableError, mask_credentials
from ood.events.bus import Event
from ood.model.apps.former_names import Rename
from ood.model.data.snapshots import DataGap
from ood.model.monitoring.actions import (
    DONE,
    FAILED,
    INTERRUPTED,
    OOD,
    PARTIAL,
    ROLLBACK,
    RUNNING,
    Action,
    Actor,
    RollbackTarget,
)

ACTIONS_KEPT = 5000
"""Lines by ood, and as many by others, so that crashes don't displace what people did: 3 MB."""
UNSAVED_MAX = 200
"""Lines that wait for the disk; the oldest are dropped."""
TEXT_LENGTH_MAX = 400
"""Longer texts and details are cut."""
REPEAT_MICROSECONDS = 15 * 60 * 10**6
"""A line of ood that recurs within this time is counted, not added."""
REPEATS_MAX = 64
"""Different lines whose repetition is recognized."""

TABLE = """
CREATE TABLE IF NOT EXISTS actions (id INTEGER PRIMARY KEY, own INTEGER, apps TEXT, words TEXT,
    action BLOB)
"""
BY_OWN = "CREATE INDEX IF NOT EXISTS actions_by_own ON actions (own, id)"
ADD = "INSERT OR REPLACE INTO actions VALUES (?, ?, ?, ?, ?)"
REMOVE = "DELETE FROM actions WHERE id = ?"
FORGET_OLD = """
DELETE FROM actions WHERE own = :own
AND id <= (SELECT id FROM actions WHERE own = :own ORDER BY id DESC LIMIT 1 OFFSET :kept)
"""
READ = """
SELECT action FROM actions WHERE instr(apps, :app) AND instr(words, :search)
AND :kind IN ('', json_extract(CAST(action AS TEXT), '$.kind'))
ORDER BY id DESC LIMIT :limit
"""

ITSELF = Actor(OOD)

Confirm = Callable[[str | None, Callable[[str], None]], None]
"""``confirm(app, report)`` reports where a change is not in effect; "" if it is everywhere."""


class Cause(NamedTuple):
    """The action that some work belongs to.

    :ivar apply: the ID of the ``ood apply`` that the action is a step of, if any.
    """

    by: Actor
    text: str
    apply: str = ""


_cause: ContextVar[Sequence[Cause]] = ContextVar("cause", default=())


@contextmanager
def caused_by(cause: Cause) -> Iterator[None]:
    """Attribute a block to an action, with the coroutines that it starts, until the block ends."""
    _cause.set(causes := [cause])
    try:
        yield
    finally:
        causes.clear()


@contextmanager
def on_own_initiative() -> Iterator[None]:
    """Attribute a block to ood, although it is part of a user's action."""
    outer = _cause.get()
    _cause.set([Cause(ITSELF, cause.text) for cause in outer])
    try:
        yield
    finally:
        _cause.set(outer)


def current_cause() -> Cause | None:
    return next(iter(_cause.get()), None)


class ActionLog(Service):
    """The history of actions, stored in SQLite: what was done, by whom, and the outcome.

    :ivar revision: a number that rises whenever an entry is added, changed or removed.
    :ivar confirm: ``confirm(app, report)`` reports which cluster members a change hasn't reached;
        by default none.
    """

    def __init__(
        self,
        path: Path,
        in_thread: InThread = maybeDeferred,
        now: Callable[[], datetime] = wall_time,
    ) -> None:
        self._file = SqliteFile(path, "the history", (TABLE, BY_OWN), in_thread)
        self._now = now
        self._pending = PendingWork()
        self._running: dict[int, Action] = {}
        self._unsaved: dict[int, Action | None] = {}  # None: to be removed
        self._repeats: dict[tuple[str, str], Action] = {}
        self._saving = False
        self.revision = 0
        self.confirm: Confirm = lambda _app, report: report("")

    def startService(self) -> None:
        self.running = True
        self._put(self._new("start", "ood has started", (), ITSELF, f"version {ood.__version__}"))

    @deferred
    async def stopService(self) -> None:
        """Write the remaining lines; actions that are still running count as interrupted."""
        self._save_soon()
        await self._pending.ended()
        self.running = False
        await self._file.close()

    # -- writing

    def begin(
        self,
        kind: str,
        text: str,
        apps: Sequence[str],
        by: Actor,
        target: RollbackTarget | None = None,
    ) -> Action:
        """Add a running action, which the caller has to :meth:`end` or :meth:`discard`."""
        action = replace(self._new(kind, text, apps, by), outcome=RUNNING, target=target)
        self._running[action.id] = action
        self._put(action)
        return action

    def end(self, action: Action, outcome: str, detail: str = "") -> None:
        del self._running[action.id]
        if len(action.apps) == 1:
            detail = detail.removeprefix(f"{action.apps[0]}: ")
        ended = to_rfc3339(self._now())
        self._put(replace(action, outcome=outcome, detail=action_line(detail), ended=ended))

    def end_everywhere(self, action: Action, detail: str, app: str | None) -> None:
        """End a successful change, once the other machines of a cluster have been asked about it.

        :param app: the app that was changed; None for anything else.
        """

        def end(missed: str) -> None:
            outcome = PARTIAL if missed else DONE
            self.end(action, outcome, "; ".join(filter(None, (detail, missed))))

        self.confirm(app, end)

    def add_rollback(self, restore: Action, app: str, target: RollbackTarget) -> None:
        """Add the line of an app that a running restore has given another release."""
        line = self._new(ROLLBACK, f"Roll back {app} to the release in a backup", [app], restore.by)
        self._put(replace(line, time=restore.time, ended=line.time, target=target))

    def discard(self, action: Action) -> None:
        """Remove an action that did nothing."""
        del self._running[action.id]
        self._change(action.id, None)

    async def record(self, kind: str, text: str, work: Callable[[], Awaitable[str]]) -> None:
        """Run ``work``, which returns the line's detail, as an action of ood itself."""
        action = self.begin(kind, text, (), ITSELF)
        try:
            detail = await work()
        except BaseException as error:
            self.end(action, *outcome_of(error))
            raise
        self.end(action, DONE, detail)

    async def rename(self, rename: Rename) -> None:
        """List an app's lines under its new name; their texts stay.

        :raises UnavailableError: the file can't be written.
        """

        def work(database: sqlite3.Connection) -> None:
            lines = _read(
                {"app": _apps([rename.old]), "search": "", "kind": "", "limit": -1}, database
            )
            _write(
                {old.id: replace(old, apps=rename.apply_all(old.apps)) for old in lines}, database
            )

        await self._pending.ended()
        if not await self._file.write(work):
            raise UnavailableError("the history can't be written", "is the disk full?")

    def follow(self, event: Event) -> None:
        """Add an event that no recorded action explains; subscribed to the bus."""
        outcome = self._outcome_of_event(event)
        if outcome is None:
            return
        text, apps = event.text, [event.app] if event.app else []
        if event.kind == "problem":
            problem = event.data["problem"]
            text = f"{'Problem' if outcome == FAILED else 'Over'}: {problem['cause']}"
            apps = problem["apps"]
        action = replace(self._new(event.kind, text, apps, ITSELF), outcome=outcome)
        key = (event.app, action.text)
        earlier = self._repeats.pop(key, None)
        if earlier is not None and action.id - earlier.id < REPEAT_MICROSECONDS:
            self._change(earlier.id, None)
            action = replace(action, times=earlier.times + 1)
        self._repeats[key] = action
        if len(self._repeats) > REPEATS_MAX:
            del self._repeats[next(iter(self._repeats))]
        self._put(action)

    def _outcome_of_event(self, event: Event) -> str | None:
        asked = (action.kind.endswith("_certificate") for action in self._running.values())
        match event.kind, event.data.get("outcome") or event.data.get("phase"):
            case ("death" | "outage", _) | ("problem", "began") | ("security", "failed"):
                return FAILED
            case ("problem", "ended") | ("security", "done") | ("freed", _):
                return DONE
            case "certificate", "obtained" | "read" if not any(asked):
                return DONE
            case "restart", phase if event.data.get("cause"):
                return FAILED if phase == "failed" else DONE
        return None

    def _new(
        self, kind: str, text: str, apps: Sequence[str], by: Actor, detail: str = ""
    ) -> Action:
        now = self._now()
        self.revision = max(round(now.timestamp() * 10**6), self.revision + 1)
        return Action(
            id=self.revision,
            time=to_rfc3339(now),
            kind=kind,
            apps=tuple(apps),
            text=action_line(text),
            by=by,
            detail=detail,
        )

    def _put(self, action: Action) -> None:
        self._change(action.id, action)

    def _change(self, number: int, action: Action | None) -> None:
        self.revision += 1
        self._unsaved[number] = action
        if len(self._unsaved) > UNSAVED_MAX:
            del self._unsaved[next(iter(self._unsaved))]
        self._save_soon()

    def _save_soon(self) -> None:
        if self.running and not self._saving:
            self._saving = True
            _ = self._pending.track(Deferred.fromCoroutine(self._save()))

    async def _save(self) -> None:
        try:
            while changes := dict(self._unsaved):
                if not await self._file.write(partial(_write, changes)):
                    return  # the next line, or the next reader, tries again
                for number, action in changes.items():
                    if number in self._unsaved and self._unsaved[number] is action:
                        del self._unsaved[number]
        finally:
            self._saving = False

    # -- reading

    @deferred
    async def newest(
        self, limit: int, app: str = "", search: str = "", kind: str = ""
    ) -> list[Action]:
        """Return the last lines, newest first.

        :param app: only those that concern this app.
        :param search: only those with this text, in any case.
        :param kind: only those of this kind.
        :raises UnavailableError: the file can't be read.
        """
        self._save_soon()
        app, search = _apps([app]) if app else "", search.casefold()
        unsaved, running = dict(self._unsaved), {*self._running}
        query = {"app": app, "search": search, "kind": kind, "limit": limit + len(unsaved)}
        saved = await self._file.read(partial(_read, query))
        merged = {**{action.id: action for action in saved}, **unsaved}
        found = [
            replace(action, outcome=INTERRUPTED)
            if action.outcome == RUNNING and action.id not in running
            else action
            for action in merged.values()
            if action is not None and app in _apps(action.apps) and search in _words(action)
            if kind in {"", action.kind}
        ]
        return sorted(found, key=lambda action: -action.id)[:limit]


def outcome_of(error: BaseException) -> tuple[str, str]:
    """Return the outcome and message to record in the history for an action that raised.

    An :class:`OodError` counts as a failure, and any other exception as an interruption.
    """
    return (FAILED, error.message) if isinstance(error, OodError) else (INTERRUPTED, "")


def describe_gaps(gaps: Sequence[DataGap]) -> str:
    """Summarize what a backup or restore lacks, in one line for the history; empty if nothing."""
    lacking = "; ".join(f"{gap.app}: {gap.text}" if gap.app else gap.text for gap in gaps)
    return lacking and f"not complete: {lacking}"


def action_line(text: str) -> str:
    """Return ``text`` as one line of valid Unicode, without passwords in URLs."""
    line = " ".join(mask_credentials(text).split()).encode(errors="replace").decode()
    return line if len(line) <= TEXT_LENGTH_MAX else f"{line[: TEXT_LENGTH_MAX - 1]}…"


def _apps(names: Sequence[str]) -> str:
    return f" {' '.join(names)} "


def _words(action: Action) -> str:
    return " ".join(
        (action.text, action.detail, action.outcome, action.by.name, action.by.via, *action.apps)
    ).casefold()


def _write(changes: dict[int, Action | None], database: sqlite3.Connection) -> None:
    for number, action in changes.items():
        if action is None:
            database.execute(REMOVE, (number,))
        else:
            searched = (_apps(action.apps), _words(action))
            database.execute(
                ADD, (number, action.by == ITSELF, *searched, msgspec.json.encode(action))
            )
    database.executemany(FORGET_OLD, ({"own": own, "kept": ACTIONS_KEPT} for own in (0, 1)))


def _read(query: dict[str, object], database: sqlite3.Connection) -> list[Action]:
    rows = database.execute(READ, query).fetchall()
    return [msgspec.json.decode(row, type=Action) for (row,) in rows]  # noqa: TID251 - ood's own record
