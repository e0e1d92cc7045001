"""Client sessions: a repeated command is applied once.

The table is part of the replicated state: it changes only by applied entries and is included in
snapshots, so all members agree on it.

A client opens a session with sequence 0, then numbers its commands from 1. A command whose number
was seen before isn't applied again; its first result is returned. Numbers may arrive out of order
(with many commands in flight), within :data:`WINDOW_RESULTS` of each other.
"""

from __future__ import annotations

import enum
from typing import Any

import msgspec

WINDOW_RESULTS = 1024
"""Results kept per session; a client with more commands in flight must wait."""

SESSIONS = 10_000
"""Maximum number of sessions; the least recently used is dropped first."""


class Outcome(enum.Enum):
    """How to treat a command."""

    APPLY = "apply"
    OPENED = "opened"
    REPEATED = "repeated"  # the kept result is the answer
    FORGOTTEN = "forgotten"  # applied before or too old; its result is gone
    UNKNOWN_SESSION = "unknown session"  # never opened, or expired: it is not applied


class Session(msgspec.Struct):
    """The results of one Raft client's commands, kept so that a retry is applied only once.

    :ivar floor: all numbers up to this one are settled and their results forgotten.
    """

    floor: int = 0
    results: dict[int, Any] = {}


class SessionTable:
    """All sessions, in order of their last use."""

    def __init__(
        self, sessions: dict[str, Session] | None = None, *, limit: int = SESSIONS
    ) -> None:
        self._sessions = sessions or {}
        self._limit = limit

    def check(self, session: str, sequence: int) -> tuple[Outcome, Any]:
        """Return how to treat a command, and the stored result if it is a repetition."""
        if sequence == 0:
            return self._open(session)
        known = self._sessions.pop(session, None)
        if known is None:
            return Outcome.UNKNOWN_SESSION, None
        self._sessions[session] = known  # now the most recently used
        if sequence in known.results:
            return Outcome.REPEATED, known.results[sequence]
        return (Outcome.FORGOTTEN if sequence <= known.floor else Outcome.APPLY), None

    def _open(self, session: str) -> tuple[Outcome, Any]:
        known = self._sessions.pop(session) if session in self._sessions else Session()
        self._sessions[session] = known
        while len(self._sessions) > self._limit:
            del self._sessions[next(iter(self._sessions))]
        return Outcome.OPENED, None

    def record(self, session: str, sequence: int, result: Any) -> None:
        """Store the result of a command that was just applied."""
        known = self._sessions[session]
        known.results[sequence] = result
        if len(known.results) > WINDOW_RESULTS:
            following = known.floor + 1  # usually the oldest
            oldest = following if following in known.results else min(known.results)
            del known.results[oldest]
            known.floor = max(known.floor, oldest)

    def knows(self, session: str) -> bool:
        return session in self._sessions

    def __len__(self) -> int:
        return len(self._sessions)

    def dump(self) -> bytes:
        """Encode the table for a snapshot."""
        return msgspec.msgpack.encode(self._sessions)

    @classmethod
    def load(cls, data: bytes, *, limit: int = SESSIONS) -> SessionTable:
        """Decode the table of a snapshot."""
        return cls(msgspec.msgpack.decode(data, type=dict[str, Session]), limit=limit)
