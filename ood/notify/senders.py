"""Sends a notification once, to any kind of channel."""

from __future__ import annotations

import hashlib
import json
import os
import shutil
import sys
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import cached_property
from pathlib import Path
from typing import Any

import msgspec
from twisted.internet.defer import CancelledError, Deferred, TimeoutError
from twisted.internet.interfaces import IReactorTime

from ood.common.background import with_plain_cancellation
from ood.errors import OodError
from ood.model.monitoring.notify import NotifyTarget
from ood.notify.core import message
from ood.notify.core.coalesce import Notification
from ood.system.command_result import CommandResult

COMMAND_SECONDS = 10.0
"""Timeout of a program, which only has to forward a message."""
COURIER_SECONDS = 90.0
"""Timeout of the courier, several times that of each of its steps."""
COURIER = Path(__file__).with_name("courier.py")
POST_SECONDS = 10.0
"""Timeout of a webhook, including the connection."""
TOO_MANY_REQUESTS = 429
IGNORED_PINGS = {b"OK (not found)": 404, b"OK (rate limited)": TOO_MANY_REQUESTS}
"""healthchecks.io's answers with status 200 to calls that it ignores, and what they mean."""
PING_BYTES_MAX = 64
"""More than the longest of these."""
KINDS = {
    "ConnectionRefusedError": "connection refused",
    "ConnectionLost": "the connection was lost",
    "ConnectionDone": "the connection was closed",
    "DNSLookupError": "the host name can't be resolved",
    "NoRouteError": "there is no route to the host",
    "TCPTimedOutError": "the host doesn't respond",
    "Error": "TLS failed; its certificate may not be trusted",
    "TimeoutError": "the host doesn't respond",
}
"""Descriptions of Twisted's errors; other exception names are clear enough as they are."""


class SendError(Exception):
    """A notification couldn't be delivered.

    :ivar retryable: whether a retry may succeed.
    """

    def __init__(self, why: str, *, retryable: bool) -> None:
        super().__init__(why)
        self.retryable = retryable


SendRequest = Callable[[str, bytes | None], Deferred[int]]
"""``request(url, body)``: post JSON, or get without a body; fires with the answer's status."""


class NotificationSender:
    """Delivers a notification by email, webhook, Apprise or program, without retrying.

    :param run: runs a program.
    :param host: this machine's name.
    :param request: makes an HTTP request; by default Twisted's client, loaded on first use.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        run: Callable[[tuple[str, ...], Mapping[str, str], bytes, float], Awaitable[CommandResult]],
        host: str,
        request: SendRequest | None = None,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._run_command = run
        self._host = host
        self._given_request = request

    @cached_property
    def _request(self) -> SendRequest:
        return self._given_request or _web_client(self._reactor)

    async def send(self, target: NotifyTarget, batch: Notification) -> None:
        """Send a notification to a channel once.

        :raises SendError: the message was not accepted.
        """
        if target.command:
            await self._run_program(target, batch)
        elif target.webhook:
            await self.call(
                target.webhook, json.dumps(message.webhook_body(batch, self._host)).encode()
            )
        else:
            await self._run_courier(target, batch)

    async def call(
        self, url: str, body: bytes | None = None, headers: Mapping[str, str] = {}
    ) -> None:
        """POST a JSON ``body`` to a URL, or GET the URL if there is no body.

        :raises SendError: the request failed.
        """
        try:
            request = _web_client(self._reactor, headers) if headers else self._request
            answer = with_plain_cancellation(request(url, body))
            status = await answer.addTimeout(POST_SECONDS, self._clock)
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

    async def _run_program(self, target: NotifyTarget, batch: Notification) -> None:
        body = json.dumps(message.event_fields(batch, self._host)).encode()
        env = message.program_environment(batch, self._host)
        done = await self._run(target.command, env, body, COMMAND_SECONDS)
        if fault := done.describe_failure(target.command[0]):
            raise SendError(fault, retryable=done.status == os.EX_TEMPFAIL)

    async def _run(
        self, argv: tuple[str, ...], env: Mapping[str, str], stdin: bytes, seconds: float
    ) -> CommandResult:
        try:
            return await self._run_command(argv, env, stdin, seconds)
        except OodError as error:  # no process can be created at the moment
            raise SendError(error.message, retryable=True) from None

    async def _run_courier(self, target: NotifyTarget, batch: Notification) -> None:
        event, host = batch.event, self._host
        if target.apprise:
            if not has_apprise():
                raise SendError("apprise isn't installed", retryable=True)
            text = message.chat_text(batch, host).removeprefix(f"[{host}] ")
            subject, text = f"ood on {host}", message.without_mentions(text)
        else:
            subject, text = message.email_subject(batch, host), message.email_body(batch, host)
        job = {
            "apprise": target.apprise,
            "smtp": target.smtp,
            "sender": target.sender,
            "to": target.email,
            "subject": subject,
            "text": text,
            "time": event.time,
            # The same for each attempt, so that a mailbox can drop a message that came twice.
            "id": hashlib.sha256(
                msgspec.json.encode((host, event.time, event.id, event.text))
            ).hexdigest()[:32],
            "test": event.kind == "test",
        }
        argv = (sys.executable, "-I", "-S", "-B", "-X", "utf8", str(COURIER))
        done = await self._run(argv, {}, msgspec.json.encode(job), COURIER_SECONDS)
        if done.status in {os.EX_DATAERR, os.EX_TEMPFAIL} and done.lines:
            raise SendError(done.lines[-1], retryable=done.status == os.EX_TEMPFAIL)
        if fault := done.describe_failure(argv[0]):
            raise SendError(fault, retryable=True)


def has_apprise() -> bool:
    return shutil.which("apprise") is not None


def _kind(error: BaseException) -> str:
    """Return the kind of an error, or of a web client's underlying error, in words."""
    reasons = getattr(error, "reasons", None)
    inner = getattr(reasons[0], "value", error) if reasons else error
    name = type(inner).__name__
    return KINDS.get(name, name)


def _web_client(reactor: Any, more_headers: Mapping[str, str] = {}) -> SendRequest:
    """Import the HTTP client, which most services never need."""
    from twisted.web.client import Agent  # noqa: PLC0415

    from ood.net.httpsclient import escape_url, send_request  # noqa: PLC0415
    from ood.net.responses import TooLongError, discard_body, read_whole_body  # noqa: PLC0415

    agent = Agent(reactor)  # type: ignore[no-untyped-call]

    async def request(url: str, body: bytes | None) -> int:
        method, headers = ("POST", {"Content-Type": "application/json"}) if body else ("GET", {})
        headers["User-Agent"] = "ood"  # Cloudflare, in front of many chats, may require one
        headers.update(more_headers)
        response = await send_request(agent, method, escape_url(url), headers, body)
        code: int = response.code
        if body:
            discard_body(response)
            return code
        with suppress(TooLongError):
            return IGNORED_PINGS.get(
                (await read_whole_body(response, PING_BYTES_MAX)).strip(), code
            )
        return code

    return lambda url, body: Deferred.fromCoroutine(request(url, body))
