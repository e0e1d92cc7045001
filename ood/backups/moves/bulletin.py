"""Tells the other server of a move this one's phase, without the command and its SSH login.

The phase is served on the web port like the answer to an ACME challenge. Its path and its text
derive from the move's secret ID, so nobody else can read or forge it.
"""

from __future__ import annotations

import hmac
from typing import Any

from twisted.internet.defer import CancelledError
from twisted.internet.interfaces import IReactorTime

from ood.backups.core.move_protocol import Phase
from ood.common.background import with_timeout

ANSWER_SECONDS = 3.0
"""Timeout of a question, for which a command that brings the answer may have to wait."""
ANSWER_BYTES_MAX = 1024
"""Maximum size of a response; an answer has 64 bytes."""


def _signed(move: str, text: str) -> str:
    return hmac.new(move.encode(), text.encode(), "sha256").hexdigest()


def bulletin(move: str, phase: Phase) -> tuple[str, bytes]:
    """Return the token and the answer that announce a phase of the move with an ID."""
    return _signed(move, "token"), _signed(move, phase.value).encode()


async def read_bulletin(reactor: Any, clock: IReactorTime, server: str, move: str) -> Phase | None:
    """Return the phase that a server, given as ``HOST:PORT``, announces; None if it doesn't."""
    from twisted.web.client import Agent  # noqa: PLC0415 - rarely used

    from ood.net.httpsclient import send_request  # noqa: PLC0415
    from ood.net.responses import read_whole_body  # noqa: PLC0415

    async def fetch() -> bytes:
        url = f"http://{server}/.well-known/acme-challenge/{_signed(move, 'token')}"
        agent: Any = Agent
        response = await send_request(agent(reactor), "GET", url, {})
        return await read_whole_body(response, ANSWER_BYTES_MAX)

    try:
        answer = await with_timeout(fetch(), ANSWER_SECONDS, clock)
    except CancelledError:
        raise
    except Exception:
        return None
    return next(
        (phase for phase in Phase if hmac.compare_digest(bulletin(move, phase)[1], answer)), None
    )
