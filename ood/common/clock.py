"""A monotonic clock for durations, and wall-clock time for stamps.

``reactor.seconds()`` is wall-clock time: it jumps when an administrator or NTP sets the clock.
Everything in ood that measures a duration takes an
:class:`~twisted.internet.interfaces.IReactorTime`: a :class:`MonotonicClock` from the composition
root, or a :class:`twisted.internet.task.Clock` from a test.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Coroutine, Iterable
from contextlib import suppress
from datetime import datetime, timedelta, timezone
from typing import Any, TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from zope.interface import implementer

from ood.errors import OodError

T = TypeVar("T")


@implementer(IReactorTime)
class MonotonicClock:
    """The reactor's timers, with ``seconds()`` from the monotonic clock.

    A delayed call's ``getTime()`` is still in the reactor's own time; use this object's
    ``seconds()`` for comparisons.
    """

    def __init__(self, reactor: IReactorTime) -> None:
        self.callLater = reactor.callLater
        self.getDelayedCalls = reactor.getDelayedCalls

    seconds = staticmethod(time.monotonic)
    """Seconds since an arbitrary point; never decreases."""


def reactor_clock() -> IReactorTime:
    """Return the running reactor's monotonic clock, as a default for libraries."""
    from twisted.internet import reactor  # noqa: PLC0415 - importing it installs it

    return MonotonicClock(reactor)


class Throttle:
    """Limits the rate of events such as warnings.

    :ivar missed: number of suppressed events since the last one.
    """

    def __init__(self, clock: IReactorTime, seconds: float) -> None:
        self._clock = clock
        self._seconds = seconds
        self._next: float | None = None
        self.missed = 0

    def allows(self) -> bool:
        """Return whether the event may happen now; if so, not again within the interval."""
        now = self._clock.seconds()
        if self._next is not None and now < self._next:
            self.missed += 1
            return False
        self._next = now + self._seconds
        self.missed = 0
        return True


def wall_time() -> datetime:
    """Return the current wall-clock time in UTC, for display."""
    return datetime.now(timezone.utc)


def to_rfc3339(moment: datetime) -> str:
    """Format ``moment`` as RFC 3339 in UTC with milliseconds."""
    return moment.astimezone(timezone.utc).strftime("%Y-%m-%dT%H:%M:%S.%f")[:-3] + "Z"


def next_timestamped_name(names: Iterable[str], moment: datetime, form: str) -> str:
    """Return a name based on ``moment`` that sorts after all of ``names``.

    Otherwise, after the clock is set back, pruning the oldest files by name would remove new ones.

    :param form: as for ``strftime``, with microseconds.
    """
    made = moment.strftime(form)
    for name in sorted(names, reverse=True):
        if name < made:
            break
        with suppress(ValueError):  # not a name in this format
            return (datetime.strptime(name, form) + timedelta(microseconds=1)).strftime(form)
    return made


class PeriodicCall:
    """Calls a function at regular intervals, even if it fails.

    :param seconds: the interval.
    """

    def __init__(self, clock: IReactorTime, seconds: float, call: Callable[[], None]) -> None:
        self._clock = clock
        self._seconds = seconds
        self._call = call
        self._timer: IDelayedCall | None = None

    def start(self) -> None:
        """Start the timer; the first call comes after one interval."""
        self._timer = self._clock.callLater(self._seconds, self.call_now)

    def call_now(self) -> None:
        """Call the function now, and restart the interval."""
        self.stop()
        self.start()
        self._call()

    def stop(self) -> None:
        if self._timer is not None and self._timer.active():
            self._timer.cancel()


async def run_with_checks(
    clock: IReactorTime, seconds: float, check: Callable[[], None], work: Coroutine[Any, Any, T]
) -> T:
    """Run ``work``, and call ``check`` every ``seconds`` meanwhile.

    :raises OodError: the first error of ``check``, which cancels ``work``.
    """
    errors: list[OodError] = []
    running = Deferred.fromCoroutine(work)

    def cancel_on_error() -> None:
        try:
            check()
        except OodError as error:
            errors.append(error)
            checks.stop()
            running.cancel()

    checks = PeriodicCall(clock, seconds, cancel_on_error)
    checks.start()
    try:
        return await running
    except Exception:
        if errors:
            raise errors[0] from None
        raise
    finally:
        checks.stop()


class Condition:
    """Wakes coroutines when something may have changed, so that they check their conditions.

    :ivar clock: clock of their deadlines.
    """

    def __init__(self, clock: IReactorTime) -> None:
        self.clock = clock
        self._waiters: list[Deferred[None]] = []

    def notify(self) -> None:
        waiters, self._waiters = self._waiters, []
        for waiter in waiters:
            waiter.callback(None)

    async def until(
        self,
        true: Callable[[], bool],
        deadline: float,
        look_again_seconds: float | None = None,
    ) -> bool:
        """Wait until ``true()`` holds; return False if ``deadline`` passes first.

        :param look_again_seconds: interval of additional checks, for changes without notification.
        """
        while not true():
            left = deadline - self.clock.seconds()
            if left <= 0:
                return False
            await self._wait(left if look_again_seconds is None else min(left, look_again_seconds))
        return True

    async def _wait(self, seconds: float) -> None:
        waiter: Deferred[None] = Deferred()
        self._waiters.append(waiter)
        timer = self.clock.callLater(seconds, self._wake, waiter)
        try:
            await waiter
        finally:
            if timer.active():
                timer.cancel()
            if waiter in self._waiters:
                self._waiters.remove(waiter)

    def _wake(self, waiter: Deferred[None]) -> None:
        self._waiters.remove(waiter)
        waiter.callback(None)
