"""Sends a notification to a program or a webhook."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

from twisted.internet.defer import CancelledError, Deferred, TimeoutError
from twisted.internet.interfaces import IReactorTime

from ood.common.background import cancellable
from ood.interfaces import RunCommand
from ood.model.notify import NotifyTarget
from ood.notify.core import message
from ood.notify.core.coalesce import Notification

COMMAND_SECONDS = 10.0
"""Timeout of a program, which only has to forward a message."""
POST_SECONDS = 10.0
"""Timeout of a webhook, including the connection."""
TOO_MANY_REQUESTS = 429
KINDS = {
    "ConnectionRefusedError": "connection refused",
    "ConnectionLost": "the connection was lost",
    "ConnectionDone": "the connection was closed",
    "DNSLookupError": "the host name can't be resolved",
    "NoRouteError": "there is no route to the host",
    "TCPTimedOutError": "the host doesn't respond",
    "TimeoutError": "the host doesn't respond",
}
"""Descriptions of Twisted's errors; other exception names are clear enough as they are."""


class SendError(Exception):
    """A message was not accepted.

    :ivar retryable: whether a retry may succeed.
    """

    def __init__(self, why: str, *, retryable: bool) -> None:
        super().__init__(why)
        self.retryable = retryable


Post = Callable[[str, bytes], Deferred[int]]
"""``post(url, body)``: post JSON; fires with the answer's status."""


async def send_command(
    target: NotifyTarget, batch: Notification, host: str, run: RunCommand
) -> None:
    """:raises SendError: the target's program failed."""
    body = json.dumps(message.fields(batch, host)).encode()
    fault = await run(target.command, message.environment(batch, host), body, COMMAND_SECONDS)
    if fault:
        raise SendError(fault, retryable=False)


async def send_webhook(
    target: NotifyTarget, batch: Notification, host: str, post: Post, clock: IReactorTime
) -> None:
    """:raises SendError: the message was not accepted."""
    answer = cancellable(post(target.webhook, json.dumps(message.chat(batch, host)).encode()))
    try:
        status = await answer.addTimeout(POST_SECONDS, clock)
    except CancelledError:
        raise  # ood is being stopped
    except TimeoutError:
        raise SendError(f"no response within {POST_SECONDS:g} s", retryable=True) from None
    except Exception as error:
        # Report only the error's type: some messages contain the secret URL.
        raise SendError(_kind(error), retryable=True) from None
    if not 200 <= status < 300:
        retryable = status >= 500 or status == TOO_MANY_REQUESTS
        raise SendError(f"it responded with status {status}", retryable=retryable)


def _kind(error: BaseException) -> str:
    """Return the kind of an error, or of a web client's underlying error, in words."""
    reasons = getattr(error, "reasons", None)
    inner = getattr(reasons[0], "value", error) if reasons else error
    name = type(inner).__name__
    return KINDS.get(name, name)


def web_post(reactor: Any) -> Post:
    """Import the HTTP client, which most services never need; return a function that posts."""
    from twisted.web.client import Agent  # noqa: PLC0415

    from ood.net.httpsclient import escape_url, send_request  # noqa: PLC0415
    from ood.net.responses import discard_body  # noqa: PLC0415

    agent = Agent(reactor)  # type: ignore[no-untyped-call]

    async def post(url: str, body: bytes) -> int:
        headers = {"Content-Type": "application/json"}
        response = await send_request(agent, "POST", escape_url(url), headers, body)
        discard_body(response)
        code: int = response.code
        return code

    return lambda url, body: Deferred.fromCoroutine(post(url, body))
