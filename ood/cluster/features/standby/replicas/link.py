"""The requests between a replica's two members, and the leader's measure of the standby's lag."""

from __future__ import annotations

import math
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from twisted.internet.defer import DeferredLock
from twisted.internet.task import deferLater

from ood.api.responses import WebRequest
from ood.api.router import Handler, Route, Router
from ood.cluster.features.standby.replica import ReplicaContext
from ood.cluster.membership.client import WORK_SECONDS_MAX, accept_upgrade
from ood.cluster.membership.members import cancel_if_gone
from ood.common.background import Background
from ood.errors import OodError, UnavailableError
from ood.net.relay import RelayEnd

LAG_SECONDS_MAX = 30.0
"""Age of the standby's copy up to which it is in sync."""
SYNC_SECONDS = 8.0
"""Pause between syncs. That age also has to cover the 17 s that a cut-off leader keeps running."""
RETRY_SECONDS = 2.0
"""Pause while the standby isn't available, which costs little to find out."""


@contextmanager
def _disk_errors(machine: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise OodError(f"{machine}: {error}") from None


class ReplicaLink:
    """Lets data flow only from the leader to the standby, and syncs them periodically.

    :param subject: the kind of data, in routes and messages.
    :param send: on the leader, makes one :meth:`ask` of ``sync``.
    :param receive: answers that request on the standby.
    :param routes: the requests that the leader answers.
    :ivar work: ends with this member's role.
    """

    def __init__(
        self,
        context: ReplicaContext,
        subject: str,
        *,
        send: Callable[[], Awaitable[None]],
        receive: Callable[[WebRequest], Coroutine[Any, Any, None]],
        routes: Sequence[tuple[Route, Handler]],
    ) -> None:
        self._context, self._subject = context, subject
        self._members, self._clock = context.cluster.members, context.deps.clock
        self._send, self._receive = send, receive
        self._topic = f"{subject.lower()}-{context.id}"
        self._lock = DeferredLock()
        self._synced_at, self._error = -math.inf, ""
        self.is_leading = self.is_following = False
        self.work = Background()
        guarded = [(route, self._for_leader(handler)) for route, handler in routes]
        router = Router([*guarded, (Route("POST", "/sync"), self._answer_sync)])
        context.cluster.routes.mount(self._topic, router)

    async def stop(self) -> None:
        """Give up the present role, and end its work."""
        self.is_leading = self.is_following = False
        await self.work.stop()
        self._synced_at, self._error = -math.inf, ""

    async def close(self) -> None:
        self._context.cluster.routes.unmount(self._topic)
        await self.stop()

    async def ask(self, path: str, body: object) -> Any:
        peer, route = self._context.peer, f"/cluster/{self._topic}/{path}"
        request = self._members.ask(peer, "POST", route, body, seconds=WORK_SECONDS_MAX)
        return await cancel_if_gone(self._members, peer, request)

    # -- on the leader

    def lead(self) -> None:
        self.is_leading = True
        self.work.run(f"syncing the {self._subject} of {self._context.app}", self._keep_in_sync())

    def _check_leading(self) -> None:
        if not (self.is_leading and self._context.leads()):
            raise UnavailableError(f"{self._members.me} isn't the leader of {self._context.app}")

    def _for_leader(self, handler: Handler) -> Handler:
        async def answer(request: WebRequest) -> Any:
            self._check_leading()
            with _disk_errors(self._members.me):
                return await handler(request)

        return answer

    async def _keep_in_sync(self) -> None:
        while self.is_leading:
            pause = SYNC_SECONDS
            with suppress(OodError):  # lag() reports it
                try:
                    await self._sync()
                except UnavailableError:
                    pause = RETRY_SECONDS
            if self.is_leading:  # a cancelled request may fail with another error
                await deferLater(self._clock, pause)

    async def flush(self) -> None:
        await self.work.start(self._sync())

    async def _sync(self) -> None:
        async with self._lock:
            self._check_leading()
            began = self._clock.seconds()
            try:
                with _disk_errors(self._members.me):
                    await self._send()
            except OodError as error:
                self._error = error.message
                raise
            self._synced_at, self._error = began, ""

    def lag(self) -> str:
        if self._error:
            return f"its {self._subject} can't be copied: {self._error}"
        if self._synced_at == -math.inf:
            return f"the copy of its {self._subject} is catching up"
        if self._clock.seconds() - self._synced_at > LAG_SECONDS_MAX:
            return f"the copy of its {self._subject} is over {LAG_SECONDS_MAX:g} s behind"
        return ""

    def serve(self, request: WebRequest, source: RelayEnd) -> None:
        """Answer the standby's :meth:`connect` with a local connection."""
        if request.channel is None:  # it has disconnected
            source.abort()
        else:
            side = RelayEnd()
            accept_upgrade(request.channel.transport, side)
            side.join(source)

    # -- on the standby

    def check_following(self) -> None:
        if not (self.is_following and self._context.follows()):
            raise UnavailableError(f"{self._members.me} doesn't follow {self._context.peer}")

    async def connect(self) -> RelayEnd:
        """Open a connection to the leader's route ``stream``."""
        self.check_following()
        path = f"/cluster/{self._topic}/stream"
        side: RelayEnd = await self._members.upgrade(self._context.peer, path)
        return side

    async def _answer_sync(self, request: WebRequest) -> object:
        async with self._lock:
            self.check_following()
            with _disk_errors(self._members.me):
                await self.work.start(self._receive(request))
        return {}
