"""The queue of a notification channel: kept on disk, and sent in order with retries."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from datetime import datetime, timedelta
from pathlib import Path

import msgspec
from twisted.internet.defer import Deferred, succeed
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger

from ood.common.background import Background
from ood.common.clock import Throttle, to_rfc3339
from ood.common.recordfile import LIST_BYTES_MAX, RecordFile
from ood.common.waiting import Waiters
from ood.model.monitoring.notify import Event, NotifyTarget
from ood.notify.core.coalesce import DISTINCT, Coalescer, Notification
from ood.notify.senders import SendError

QUEUE_MAX = 100
"""Maximum number of messages that wait for a channel; the oldest are dropped first."""
KEPT_FOR = timedelta(days=3)
"""Age at which an undelivered message is dropped: it outlasts a weekend."""
RETRY_SECONDS = (2.0, 8.0, 30.0, 60.0, 120.0, 300.0)
"""Delays before retries; the last one repeats."""
FAILURES_COUNTED = 2
"""Failures in a row from which a channel counts as failing."""
LOG_AGAIN_SECONDS = 600.0
"""Interval between log lines about failures of the same channel."""

SendNotification = Callable[[NotifyTarget, Notification], Awaitable[None]]


class Outbox(msgspec.Struct, frozen=True):
    """A notification channel's undelivered messages and last error, as stored on disk.

    :ivar waiting: the messages, oldest first.
    :ivar error: why the last attempt failed; empty if it didn't.
    :ivar failures: attempts in a row that failed, up to :data:`FAILURES_COUNTED`.
    """

    waiting: tuple[Notification, ...] = ()
    error: str = ""
    failures: int = 0


class ChannelQueue:
    """A persistent queue that delivers one notification channel's messages, with retries.

    Sends nothing until :meth:`start`. Without space for its file, it works from memory.

    :param path: keeps the outbox between runs.
    :param send: sends a message once; raises SendError.
    :param explain: adds diagnostics to a new message.
    :param now: returns the wall-clock time.
    """

    log = Logger()

    def __init__(
        self,
        target: NotifyTarget,
        path: Path,
        clock: IReactorTime,
        background: Background,
        *,
        send: SendNotification,
        explain: Callable[[Notification], Notification],
        now: Callable[[], datetime],
    ) -> None:
        self.target = target
        self._file = RecordFile(path, Outbox, LIST_BYTES_MAX)
        self._clock = clock
        self._background = background
        self._send = send
        self._explain = explain
        self._now = now
        self._urgent, self._others = Coalescer(), Coalescer()  # each with an hourly limit
        self._timer: IDelayedCall | None = None
        self._started = self._busy = self._finishing = False
        self._pause: Deferred[None] | None = None
        self._logging = Throttle(clock, LOG_AGAIN_SECONDS)
        self._idle = Waiters()

    @property
    def outbox(self) -> Outbox:
        return self._file.record

    @property
    def is_failing(self) -> bool:
        return self.outbox.failures >= FAILURES_COUNTED

    def start(self) -> None:
        self._started = True
        self._flush()

    def take(self, event: Event) -> None:
        """Queue an event without waiting for delivery."""
        (self._urgent if event.kind in DISTINCT else self._others).take(event)
        self._flush()

    def _flush(self) -> None:
        now, coalescers = self._clock.seconds(), (self._others, self._urgent)
        new = [
            self._explain(batch)
            for coalescer in coalescers
            for batch in (coalescer.flush() if self._finishing else coalescer.ready(now))
        ]
        if new:
            self._keep((*self.outbox.waiting, *new))
        self._cancel_timer()
        dues = [due for coalescer in coalescers if (due := coalescer.due(now)) is not None]
        if dues:
            self._timer = self._clock.callLater(min(dues) - now, self._flush)
        if self.outbox.waiting and self._started and not self._busy:
            self._busy = True
            self._background.run(f"notifying {self.target.shown}", self._run())

    def _keep(self, messages: tuple[Notification, ...]) -> None:
        oldest = to_rfc3339(self._now() - KEPT_FOR)
        kept = tuple(batch for batch in messages if batch.event.time >= oldest)[-QUEUE_MAX:]
        if lost := len(messages) - len(kept):
            text = "dropped undelivered messages to {target}: {lost}"
            self.log.warn(text, lost=lost, target=self.target.shown)
        self._save(waiting=kept)

    def _save(self, **changes: object) -> None:
        if msgspec.structs.replace(self.outbox, **changes) == Outbox():
            self._file.forget()  # which also works on a full disk
        else:
            self._file.change(**changes)

    def _cancel_timer(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        self._timer = None

    async def _run(self) -> None:
        retries = 0
        try:
            self._keep(self.outbox.waiting)
            while self.outbox.waiting:
                batch, is_last = self.outbox.waiting[0], self._finishing
                if await self._attempt(batch):
                    retries = 0
                    self._keep(tuple(other for other in self.outbox.waiting if other is not batch))
                elif is_last:
                    return
                elif not self._finishing:
                    await self._wait(RETRY_SECONDS[min(retries, len(RETRY_SECONDS) - 1)])
                    retries += 1
                    self._keep(self.outbox.waiting)
        finally:
            self._busy = False
            self._idle.release()

    async def _attempt(self, batch: Notification) -> bool:
        """Send a message once; return whether it was accepted or permanently rejected."""
        try:
            await self._send(self.target, batch)
        except SendError as error:
            if not error.retryable and self.target.email and batch.logs:
                return await self._attempt(replace(batch, logs={}))  # logs can look like spam
            # No second attempt would show that nobody has heard of the problem.
            self.record_attempt(
                str(error), is_final=not error.retryable and batch.event.kind == "problem"
            )
            return not error.retryable
        self.record_attempt("")
        return True

    def record_attempt(self, error: str, *, is_final: bool = False) -> None:
        """Record the result of an attempt to reach the channel; after a success, retry at once.

        :param is_final: whether this error alone makes it a failing channel.
        """
        failures = FAILURES_COUNTED if is_final else min(self.outbox.failures + 1, FAILURES_COUNTED)
        self._save(error=error, failures=failures if error else 0)
        if not error:
            self.retry()
        elif self._logging.allows():
            self.log.warn("can't notify {target}: {why}", target=self.target.shown, why=error)

    def retry(self) -> None:
        """End the delay before the next attempt."""
        if self._pause is not None:
            self._pause.callback(None)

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

    def finish(self) -> Deferred[None]:
        """Send until an attempt fails, and keep the rest; return a Deferred that fires then."""
        self._finishing = True
        self._flush()
        self.retry()
        return self._idle.wait() if self._busy else succeed(None)

    def discard(self) -> None:
        """Drop all messages, without cancelling one in flight."""
        self._finishing = True
        self._cancel_timer()
        self._file.forget()
        self.retry()
