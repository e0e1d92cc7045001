"""Stops a command before a loss that its caller hasn't accepted."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager
from contextvars import ContextVar
from dataclasses import dataclass

from ood.errors import Choice, LossError, OodError, Remedy
from ood.model.deployment.side_effects import Loss
from ood.model.remarks import ASK, LOSSES_HEADER


@dataclass
class _Caller:
    """Whoever has requested the current work.

    :ivar accepted: the IDs of losses; None for all.
    :ivar is_waiting: false once the request has ended, while work that it has started goes on.
    """

    accepted: frozenset[str] | None
    is_waiting: bool = True


_caller: ContextVar[_Caller | None] = ContextVar("caller", default=None)


def on_request(header: str = "") -> AbstractContextManager[None]:
    """Treat a block, and the coroutines that it starts, as a client's request until it ends.

    :param header: the value of :data:`LOSSES_HEADER`.
    """
    return _called_by(_Caller(frozenset(filter(None, map(str.strip, header.split(","))))))


def with_nothing_to_lose() -> AbstractContextManager[None]:
    """Accept all losses in a block that works on a temporary copy."""
    return _called_by(_Caller(None))


@contextmanager
def _called_by(caller: _Caller) -> Iterator[None]:
    outer = _caller.get()
    _caller.set(caller)
    try:
        yield
    finally:
        caller.is_waiting = False
        _caller.set(outer)


def _waiting_caller() -> _Caller | None:
    caller = _caller.get()
    return caller if caller is not None and caller.is_waiting else None


def consent_headers() -> dict[str, str]:
    """Return the headers that pass the caller's answer on to another cluster member."""
    caller = _waiting_caller()
    accepted = caller.accepted if caller else None
    return {LOSSES_HEADER: ",".join(sorted({ASK, *(accepted or ())}))}


def require_consent(losses: Sequence[Loss], by_hand: str = "") -> None:
    """Return only if the caller has accepted each loss. Call it before anything changes.

    :param by_hand: the command with which a user does what an automation doesn't.
    :raises LossError: the caller has yet to accept a loss.
    :raises OodError: there is no caller, because ood acts on its own.
    """
    caller = _waiting_caller()
    accepted = caller.accepted if caller else ()
    unaccepted = [loss for loss in losses if accepted is not None and loss.id not in accepted]
    if not unaccepted:
        return
    message = f"this would have side effects on {'; '.join(map(str, unaccepted))}"
    if caller is None:  # no ConflictError, after which automations try again
        raise OodError(message, by_hand and Remedy("to review that in a terminal", by_hand))
    choices = tuple(Choice(loss.id, str(loss)) for loss in unaccepted)
    raise LossError(message, choices, sorted({*(accepted or ())} - {ASK}))
