"""Requests that wait for an app, limited in number and time."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.errors import UnavailableError

AVAILABLE_SECONDS = 10.0
"""Maximum time a request waits for a worker: within clients' patience, and most apps' startup."""
WAITING_MAX = 1024
"""Maximum number of waiting requests for an app: each has a connection."""


class UnavailableReason(NamedTuple):
    """The reason why an app's requests are refused instead of waiting for a worker.

    :ivar retry_seconds: time until ood starts the app again; 0 if it doesn't.
    """

    reason: str
    retry_seconds: int = 0


class WaitingRequests:
    """A bounded queue of requests that wait, with a timeout, for an app to become available.

    :ivar seconds: maximum time for future requests.
    :param refusal: returns the error after a timeout.
    """

    def __init__(
        self, clock: IReactorTime, seconds: float, refusal: Callable[[], UnavailableError]
    ) -> None:
        self._clock = clock
        self.seconds = seconds
        self._refusal = refusal
        self._timers: dict[Deferred[None], IDelayedCall] = {}

    def __len__(self) -> int:
        return len(self._timers)

    def wait(self) -> Deferred[None]:
        """Return a Deferred that fires on :meth:`release`, or fails with the refusal."""
        waiter: Deferred[None] = Deferred(self._forget)
        if len(self._timers) < WAITING_MAX:
            self._timers[waiter] = self._clock.callLater(self.seconds, self._refuse, waiter)
        else:
            waiter.errback(self._refusal())
        return waiter

    def release(self, has_room: Callable[[], bool] = lambda: True) -> None:
        """Let the requests continue, oldest first, as long as there is room for them."""
        for waiter in list(self._timers):
            if not has_room():
                return
            if waiter in self._timers:  # an earlier one's callback may have ended it
                self._forget(waiter)
                waiter.callback(None)

    def refuse(self) -> None:
        for waiter in list(self._timers):
            if waiter in self._timers:
                self._refuse(waiter)

    def _refuse(self, waiter: Deferred[None]) -> None:
        self._forget(waiter)
        waiter.errback(self._refusal())

    def _forget(self, waiter: Deferred[None]) -> None:
        timer = self._timers.pop(waiter, None)
        if timer is not None and timer.active():
            timer.cancel()


class Waiters:
    """A list of Deferreds that wait for one event, and are fired or failed together."""

    def __init__(self) -> None:
        self._waiting: list[Deferred[None]] = []

    def __len__(self) -> int:
        return len(self._waiting)

    def wait(self) -> Deferred[None]:
        """Return a Deferred that fires on :meth:`release`."""
        waiter: Deferred[None] = Deferred(self._waiting.remove)
        self._waiting.append(waiter)
        return waiter

    def release(self) -> None:
        """Fire all Deferreds."""
        waiting, self._waiting = self._waiting, []
        for waiter in waiting:
            waiter.callback(None)

    def fail(self, error: Exception) -> None:
        waiting, self._waiting = self._waiting, []
        for waiter in waiting:
            waiter.errback(error)
