"""The queue of a notification target, with filter, batching and retries."""

from __future__ import annotations

from collections import deque
from collections.abc import Awaitable, Callable

from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.waiting import Waiters
from ood.model.notify import Event, NotifyTarget
from ood.notify.core.coalesce import Coalescer, Notification
from ood.notify.core.message import wants
from ood.notify.senders import SendError

QUEUE_MAX = 64
"""Maximum number of messages queued for a slow target; the oldest are dropped first."""
RETRY_SECONDS = (2.0, 8.0, 30.0)
"""Delays before retries, long enough for a restarting server to come back."""
LOG_AGAIN_SECONDS = 600.0
"""Interval between log lines about failures of the same target."""

Send = Callable[[NotifyTarget, Notification], Awaitable[None]]


class TargetQueue:
    """:param send: sends a message once; raises SendError."""

    log = Logger()

    def __init__(
        self, target: NotifyTarget, send: Send, clock: IReactorTime, background: Background
    ) -> None:
        self.target = target
        self._send = send
        self._clock = clock
        self._background = background
        self._coalescer = Coalescer()
        self._queue: deque[Notification] = deque(maxlen=QUEUE_MAX)
        self._timer: IDelayedCall | None = None
        self._busy = False
        self._finishing = False
        self._pause: Deferred[None] | None = None
        self._logged: float | None = None
        self._idle = Waiters()

    def take(self, event: Event) -> None:
        """Queue an event without waiting for delivery."""
        if wants(self.target, event):
            self._coalescer.take(event)
            self._flush()

    def _flush(self) -> None:
        now = self._clock.seconds()
        self._queue.extend(
            self._coalescer.flush() if self._finishing else self._coalescer.ready(now)
        )
        self._cancel_timer()
        due = self._coalescer.due(now)
        if due is not None:
            self._timer = self._clock.callLater(due - now, self._flush)
        if self._queue and not self._busy:
            self._busy = True
            self._background.run(f"notifying {self.target.shown}", self._run())

    def _cancel_timer(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None

    async def _run(self) -> None:
        try:
            while self._queue:
                await self._deliver(self._queue.popleft())
        finally:
            self._busy = False
            self._idle.release()

    async def _deliver(self, batch: Notification) -> None:
        for pause in (*RETRY_SECONDS, None):
            try:
                await self._send(self.target, batch)
            except SendError as error:
                if not error.retryable or pause is None or self._finishing:
                    self._failed(error)
                    return
                await self._wait(pause)
            else:
                return

    async def _wait(self, seconds: float) -> None:
        pause: Deferred[None] = Deferred()
        self._pause = pause
        timer = self._clock.callLater(seconds, pause.callback, None)
        try:
            await pause
        finally:
            self._pause = None
            if timer.active():
                timer.cancel()

    def _failed(self, error: SendError) -> None:
        now = self._clock.seconds()
        if self._logged is None or now - self._logged >= LOG_AGAIN_SECONDS:
            self._logged = now
            self.log.warn("can't notify {target}: {why}", target=self.target.shown, why=str(error))

    def finish(self) -> Deferred[None]:
        """Try once to send each queued message; return a Deferred that fires when done."""
        self._finishing = True
        self._flush()
        if self._pause is not None:
            self._pause.callback(None)
        return self._idle.wait() if self._busy else succeed(None)

    def close(self) -> None:
        """Stop sending, without cancelling a message in flight."""
        self._cancel_timer()
        self._queue.clear()
