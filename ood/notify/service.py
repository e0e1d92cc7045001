"""The service that notifies the targets of the setting ``notify``."""

from __future__ import annotations

import socket
from typing import Any

from twisted.application.service import Service
from twisted.internet.defer import Deferred, DeferredList, gatherResults
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from ood.common.background import Background
from ood.common.clock import wall_time
from ood.events import Event, EventBus
from ood.interfaces import INotifier, Notified, RunCommand
from ood.model.document import Document
from ood.model.notify import NotifyTarget
from ood.notify import senders
from ood.notify.channel import TargetQueue
from ood.notify.core.coalesce import Notification
from ood.notify.senders import Post, SendError

FINISH_SECONDS = 5.0
"""Time for sending the last events when the service stops."""


@implementer(INotifier)
class Notifier(Service):
    """:param run: runs a program.
    :param post: posts to a webhook; if None, created when the first webhook is configured.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        events: EventBus,
        run: RunCommand,
        post: Post | None = None,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._run = run
        self._post = post
        self._host = socket.gethostname()
        self._background = Background()
        self._channels: dict[NotifyTarget, TargetQueue] = {}
        self._end = events.subscribe(self._take)

    def converge(self, document: Document) -> None:
        """Apply the targets in ``document``; messages to removed ones are dropped."""
        wanted = document.settings.notify
        if self._post is None and any(one.webhook for one in wanted):
            # Import the client now, so that a crash report isn't delayed.
            self._post = senders.web_post(self._reactor)
        for target in [one for one in self._channels if one not in wanted]:
            self._channels.pop(target).close()
        for target in wanted:
            if target not in self._channels:
                channel = TargetQueue(target, self._send, self._clock, self._background)
                self._channels[target] = channel

    def _take(self, event: Event) -> None:
        for channel in self._channels.values():
            channel.take(event)

    async def _send(self, target: NotifyTarget, batch: Notification) -> None:
        if target.command:
            await senders.send_command(target, batch, self._host, self._run)
            return
        assert self._post is not None, "created when a webhook was set"
        await senders.send_webhook(target, batch, self._host, self._post, self._clock)

    def test(self) -> Deferred[list[Notified]]:
        """Send a test message to every target now; fires with the results."""
        time = wall_time().isoformat(timespec="milliseconds")
        text = "This is a test of ood's notifications."
        batch = Notification(Event(id=0, time=time, kind="test", app="", text=text))
        work = [Deferred.fromCoroutine(self._try(one, batch)) for one in self._channels]
        return gatherResults(work)

    async def _try(self, target: NotifyTarget, batch: Notification) -> Notified:
        try:
            await self._send(target, batch)
        except SendError as error:
            return Notified(target=target.shown, error=str(error))
        return Notified(target=target.shown, error="")

    def stopService(self) -> Deferred[None]:
        """Send the remaining messages, with a timeout; return a Deferred that fires when done."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        self._end()
        return Deferred.fromCoroutine(self._stop())

    async def _stop(self) -> None:
        work = [one.finish() for one in self._channels.values()]
        done = DeferredList(work, consumeErrors=True)
        timer = self._clock.callLater(FINISH_SECONDS, done.cancel)
        await done
        if timer.active():
            timer.cancel()
        for channel in self._channels.values():
            channel.close()
        await self._background.stop()
