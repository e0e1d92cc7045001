"""Wraps the user's state machine with client sessions."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Protocol

import msgspec

from ood.raft.core.errors import CommandError, CorruptLogError, RaftError, reason_of
from ood.raft.core.sessions import Outcome, SessionTable
from ood.raft.core.types import Entry, EntryKind


class StateMachine(Protocol):
    """The user's replicated state. It must be deterministic: equal commands give equal states."""

    def apply(self, command: bytes) -> Any:
        """Apply a command and return its result (which msgpack can encode)."""

    def snapshot(self) -> bytes: ...

    def restore(self, data: bytes) -> None: ...


class SessionError(RaftError):
    """A session's command was not applied; the message says why."""

    code = "session"
    http_status = 409


LOCAL_ERRORS = (RaftError, OSError, MemoryError, RecursionError)
"""Exceptions that other members may not raise at the same entry, so this member must stop."""
REFUSED = 82
"""Type of the msgpack extension that stands for a refusal among a session's results."""


class _Image(msgspec.Struct, frozen=True, array_like=True):
    index: int
    sessions: bytes
    state: bytes


class SessionMachine:
    """Applies each entry once; index, sessions and the user's state change together.

    :ivar index: the last entry applied.
    """

    def __init__(self, machine: StateMachine) -> None:
        self.machine = machine
        self.sessions = SessionTable()
        self.index = 0

    def apply(self, entry: Entry) -> Any:
        """Apply an entry; return the command's result, or the error that it raised."""
        if entry.index != self.index + 1:
            raise CorruptLogError(f"entry {entry.index} can't be applied after {self.index}")
        self.index = entry.index
        if entry.kind is not EntryKind.COMMAND:
            return None
        if entry.session is None:
            return self._apply(entry.data)
        return self._apply_once(entry, entry.session)

    def _apply(self, command: bytes) -> Any:
        try:
            return self.machine.apply(command)
        except LOCAL_ERRORS:
            raise
        except Exception as error:
            return CommandError(f"the command was refused: {reason_of(error)}")

    def _apply_once(self, entry: Entry, session: str) -> Any:
        outcome, result = self.sessions.check(session, entry.sequence)
        if outcome is Outcome.APPLY:
            result = self._apply(entry.data)
            self.sessions.record(session, entry.sequence, _kept(result))
            return result
        if isinstance(result, msgspec.msgpack.Ext) and result.code == REFUSED:
            return CommandError(bytes(result.data).decode())
        return _REFUSALS[outcome](session, entry.sequence) if outcome in _REFUSALS else result

    def snapshot(self) -> bytes:
        """Return index, sessions and the user's state."""
        image = _Image(self.index, self.sessions.dump(), self.machine.snapshot())
        return msgspec.msgpack.encode(image)

    @staticmethod
    def image(index: int, state: bytes) -> bytes:
        """Return the snapshot of a machine without sessions."""
        return msgspec.msgpack.encode(_Image(index, SessionTable().dump(), state))

    def restore(self, data: bytes) -> None:
        """Replace index, sessions and the user's state."""
        image = msgspec.msgpack.decode(data, type=_Image)
        self.machine.restore(image.state)
        self.sessions = SessionTable.load(image.sessions)
        self.index = image.index


def _kept(result: Any) -> Any:
    """Convert a result to a form that can be stored in a snapshot."""
    if isinstance(result, CommandError):
        return msgspec.msgpack.Ext(REFUSED, result.message.encode())
    try:
        msgspec.msgpack.encode(result)
    except (TypeError, ValueError, OverflowError, RecursionError) as error:
        text = f"the command was applied, but its result can't be kept: {reason_of(error)}"
        return msgspec.msgpack.Ext(REFUSED, text.encode())
    return result


def _forgotten(session: str, sequence: int) -> SessionError:
    return SessionError(
        f"command {sequence} of session {session} is too old: its result is forgotten",
        "it was applied at most once; read to see the state",
    )


def _unknown(session: str, sequence: int) -> SessionError:
    return SessionError(
        f"session {session} is not open (never opened, or expired)",
        f"open it with sequence 0; command {sequence} was not applied now",
    )


_REFUSALS: dict[Outcome, Callable[[str, int], SessionError]] = {
    Outcome.FORGOTTEN: _forgotten,
    Outcome.UNKNOWN_SESSION: _unknown,
}
