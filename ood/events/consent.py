"""Who decides on a loss: a user who can be asked, a script that can't, or nobody."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from contextvars import ContextVar

from ood.errors import Choice, OodError, QuestionError, Remedy
from ood.model.deployment.side_effects import Loss
from ood.model.remarks import LOSSES, LOSSES_HEADER

_header: ContextVar[Sequence[str]] = ContextVar("losses_header", default=())


@contextmanager
def on_request(header: str = "") -> Iterator[None]:
    """Treat a block, and the coroutines that it starts, as a client's request until it ends.

    :param header: the value of :data:`LOSSES_HEADER`; empty for a client that can't ask its user.
    """
    outer = _header.get()
    _header.set(headers := [header])
    try:
        yield
    finally:
        headers.clear()
        _header.set(outer)


def consent_headers() -> dict[str, str]:
    """Return the headers that pass the client's answer on to another cluster member."""
    return {LOSSES_HEADER: header} if (header := "".join(_header.get())) else {}


def require_consent(losses: Sequence[Loss], by_hand: str = "") -> list[Loss]:
    """Decide whether a switch may go on; return the losses that nobody has accepted.

    :param by_hand: the command with which a user does what an automation doesn't.
    :raises QuestionError: the client has to ask its user first.
    :raises OodError: nobody has requested the switch.
    """
    header = next(iter(_header.get()), None)
    accepted = {word.strip() for word in (header or "").split(",")}
    unaccepted = [loss for loss in losses if loss.id not in accepted]
    if not unaccepted or header == "":
        return unaccepted
    message = f"this would have side effects on {'; '.join(map(str, unaccepted))}"
    if header is None:  # no ConflictError, after which automations try again
        raise OodError(message, by_hand and Remedy("to review that in a terminal", by_hand))
    error = QuestionError(message, LOSSES, tuple(Choice(loss.id, str(loss)) for loss in unaccepted))
    error.set_remedies("nothing is switched unless you confirm that")
    raise error
