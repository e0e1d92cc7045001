"""Sends a notification to a program or a webhook."""

from __future__ import annotations

import json
from collections.abc import Callable

from twisted.internet.defer import CancelledError, Deferred
from twisted.internet.interfaces import IReactorTime, ITransport
from twisted.internet.protocol import Protocol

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

    :ivar again: whether a retry may succeed.
    """

    def __init__(self, why: str, *, again: bool) -> None:
        super().__init__(why)
        self.again = again


Post = Callable[[str, bytes], Deferred[int]]
"""``post(url, body)``: post JSON; fires with the answer's status."""


async def send_command(
    target: NotifyTarget, batch: Notification, host: str, run: RunCommand
) -> None:
    """:raises SendError: the target's program failed."""
    body = json.dumps(message.fields(batch, host)).encode()
    fault = await run(target.command, message.environment(batch, host), body, COMMAND_SECONDS)
    if fault:
        raise SendError(fault, again=False)


async def send_webhook(
    target: NotifyTarget, batch: Notification, host: str, post: Post, clock: IReactorTime
) -> None:
    """:raises SendError: the message was not accepted."""
    answer = post(target.webhook, json.dumps(message.chat(batch, host)).encode())
    timer = clock.callLater(POST_SECONDS, answer.cancel)
    try:
        status = await answer
    except CancelledError:
        if timer.active():
            raise  # ood is being stopped
        raise SendError(f"no response within {POST_SECONDS:g} s", again=True) from None
    except Exception as error:
        # Report only the error's type: some messages contain the secret URL.
        raise SendError(_kind(error), again=True) from None
    finally:
        if timer.active():
            timer.cancel()
    if not 200 <= status < 300:
        again = status >= 500 or status == TOO_MANY_REQUESTS
        raise SendError(f"it responded with status {status}", again=again)


def _kind(error: BaseException) -> str:
    """Return the kind of an error, or of a web client's underlying error, in words."""
    reasons = getattr(error, "reasons", None)
    inner = getattr(reasons[0], "value", error) if reasons else error
    name = type(inner).__name__
    return KINDS.get(name, name)


class _Unread(Protocol):
    """Discards a response body, which may be endless."""

    transport: ITransport

    def connectionMade(self) -> None:
        self.transport.loseConnection()


def web_post() -> Post:
    """Import the HTTP client, and return a function that posts with it."""
    import treq  # noqa: PLC0415 - some MB that most services never need
    from twisted.web.http_headers import Headers  # noqa: PLC0415

    from ood.net.httpsclient import request_url  # noqa: PLC0415

    async def post(url: str, body: bytes) -> int:
        response = await treq.post(
            request_url(url),
            data=body,
            headers=Headers({"Content-Type": ["application/json"]}),
            allow_redirects=False,
            persistent=False,
            unbuffered=True,
        )
        response.deliverBody(_Unread())
        code: int = response.code
        return code

    return lambda url, body: Deferred.fromCoroutine(post(url, body))
