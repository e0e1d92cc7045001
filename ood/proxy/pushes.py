"""Push webhooks from forges: read in full, then passed to the service for a response."""

from __future__ import annotations

import hmac
from collections.abc import Callable, Mapping
from http import HTTPStatus

from twisted.internet.defer import Deferred, succeed
from zope.interface import implementer

from ood.interfaces import IPushHooks
from ood.model.deployment.pushes import BODY_BYTES_MAX
from ood.proxy import limits
from ood.proxy.core.heads import Request
from ood.proxy.core.localreply import LocalReply
from ood.proxy.downstream import Downstream, Handler
from ood.proxy.ipc import messages as m

UNANSWERED_MAX = 64
"""Maximum number of webhooks awaiting the service; forges send few, and retry."""


@implementer(IPushHooks)
class PushForwarder:
    """Forwards git push webhook requests from a proxy process to the service.

    :param targets: the webhooks' paths by app.
    """

    def __init__(
        self, targets: Mapping[str, tuple[bytes, ...]], send: Callable[[m.Push], None]
    ) -> None:
        self._targets = targets
        self._send = send
        self._number = 0
        self._waiting: dict[int, Deferred[tuple[int, str]]] = {}

    def on_answer(self, message: m.Answered) -> None:
        waiting = self._waiting.pop(message.number, None)
        if waiting is not None:
            waiting.callback((message.status, message.text))

    def knows(self, app: str, target: bytes) -> bool:
        """Whether ``target`` is the push webhook of ``app``."""
        return any(hmac.compare_digest(target, wanted) for wanted in self._targets.get(app, ()))

    def take(self, app: str, fields: bytes, body: bytes) -> Deferred[tuple[int, str]]:
        """Forward a webhook; fire with the status and text of the response."""
        if len(self._waiting) >= UNANSWERED_MAX:
            return succeed((HTTPStatus.SERVICE_UNAVAILABLE, "Too many pushes at once."))
        self._number += 1
        waiting: Deferred[tuple[int, str]] = Deferred()
        self._waiting[self._number] = waiting
        self._send(m.Push(self._number, app, fields, body))
        return waiting


class PushHandler(Handler):
    """Reads a git push webhook request, and replies with the service's response to it."""

    def __init__(
        self, hooks: IPushHooks, downstream: Downstream, app: str, request: Request
    ) -> None:
        self._hooks = hooks
        self._downstream = downstream
        self._app = app
        self._request = request
        self._body = bytearray()
        self._finished = False

    def start(self) -> None:
        if self._request.method != b"POST":
            text = (
                "This address accepts only POST requests: add it to your repository as a push "
                "webhook."
            )
            self._downstream.page(LocalReply(405, text, fields=b"Allow: POST\r\n"))
            return
        self._downstream.touch(limits.BODY_IDLE_SECONDS)
        if self._request.length == 0:
            self.body_ended(b"")
        else:
            self._downstream.resume_body()

    def body(self, payload: bytes) -> None:
        self._body += payload
        if len(self._body) > BODY_BYTES_MAX:
            self._downstream.page(LocalReply(413, "This message is too long for a push."))

    def body_ended(self, trailers: bytes) -> None:  # noqa: ARG002
        taken = self._hooks.take(self._app, self._request.fields, bytes(self._body))
        _ = taken.addCallback(self._answer)

    def _answer(self, answer: tuple[int, str]) -> None:
        status, text = answer
        if not self._finished:
            self._downstream.page(LocalReply(int(status), text, raw=f"{text}\n".encode()))

    def body_failed(self, page: LocalReply) -> None:
        self._downstream.page(page)

    def client_failed(self) -> None:
        self._finished = True

    def expired(self) -> None:
        self._finished = True
        self._downstream.page(LocalReply(408, "Your request took too long to arrive."))
