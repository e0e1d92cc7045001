"""Background work whose errors are logged, and which ends with its owner.

A coroutine whose Deferred nobody holds loses its errors and outlives its owner. Each service has
one :class:`Background`; its ``stopService`` returns ``background.stop()``.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Coroutine, Iterable
from functools import wraps
from typing import Any, ParamSpec, TypeVar

from twisted.application.service import Service
from twisted.internet.defer import CancelledError, Deferred, DeferredList, fail
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger
from twisted.python.failure import Failure

from ood.errors import UnavailableError

T = TypeVar("T")
U = TypeVar("U")
P = ParamSpec("P")

InThread = Callable[..., "Deferred[Any]"]
"""``in_thread(function, *arguments)``: calls the function outside the reactor's thread, as
:func:`~twisted.internet.threads.deferToThread` does.
"""


def deferred(function: Callable[P, Coroutine[Deferred[Any], Any, T]]) -> Callable[P, Deferred[T]]:
    """Make a coroutine function start at once and return a Deferred, as interfaces require."""

    @wraps(function)
    def start(*args: P.args, **kwargs: P.kwargs) -> Deferred[T]:
        return Deferred.fromCoroutine(function(*args, **kwargs))

    return start


async def run_shielded(work: Coroutine[Deferred[Any], Any, T], *, final: bool = False) -> T:
    """Wait for ``work``, which continues even if the caller is cancelled.

    :param final: ignore the cancellation and return the result; otherwise the caller is cancelled
        once the work is done
    """
    cancelled = False
    results: list[Any] = []
    waiting: list[Deferred[None]] = []

    def ended(result: Any) -> None:
        results.append(result)
        for waiter in waiting:
            waiter.callback(None)

    _ = Deferred.fromCoroutine(work).addBoth(ended)
    while not results:
        waiter: Deferred[None] = Deferred()
        waiting[:] = [waiter]
        try:
            await waiter
        except CancelledError:
            cancelled = True
    if cancelled and not final:
        raise CancelledError
    if isinstance(results[0], Failure):
        results[0].raiseException()
    value: T = results[0]
    return value


async def wait_shielded(work: Deferred[T]) -> T:
    """Wait for ``work``, such as a thread, and delay any cancellation until it has finished."""

    async def result() -> T:
        return await work

    return await run_shielded(result())


async def side_by_side(
    first: Coroutine[Deferred[Any], Any, T], second: Coroutine[Deferred[Any], Any, U]
) -> tuple[T, U]:
    """Run two coroutines at once. If the first fails, the second is cancelled."""
    tasks = Background()
    running = tasks.start(first), tasks.start(second)
    try:
        return await running[0], await running[1]
    finally:
        _ = running[1].addErrback(lambda _: None)  # it was awaited, or nobody needs it
        await wait_shielded(tasks.stop())


def with_plain_cancellation(asked: Deferred[T]) -> Deferred[T]:
    """Wrap a Deferred so that cancelling it always fails with CancelledError.

    Twisted's HTTP client would fail with its own errors instead.
    """
    cancelled: list[bool] = []

    def cancel(_: Deferred[T]) -> None:
        cancelled.append(True)
        asked.cancel()

    waiter: Deferred[T] = Deferred(cancel)

    def ended(result: Any) -> None:
        if not cancelled:  # else the waiter has failed already, or fails when this returns
            waiter.callback(result)

    _ = asked.addBoth(ended)
    return waiter


def with_timeout(
    work: Coroutine[Deferred[Any], Any, T], seconds: float, clock: IReactorTime
) -> Deferred[T]:
    """Run a coroutine; after ``seconds`` cancel it and fail with Twisted's TimeoutError."""
    return with_plain_cancellation(Deferred.fromCoroutine(work)).addTimeout(seconds, clock)


class PendingWork:
    """Tracks work that callers wait for, so that its owner can wait for all of it to finish."""

    def __init__(self) -> None:
        self._waiting: dict[Deferred[Any], Deferred[None]] = {}

    def track(self, work: Deferred[T]) -> Deferred[T]:
        """Return ``work``; :meth:`ended` waits for it."""
        self._waiting[work] = Deferred()

        def ended(result: T) -> T:
            self._waiting.pop(work).callback(None)
            return result

        return work.addBoth(ended)

    def ended(self) -> Deferred[None]:
        """Fire when all tracked work has finished."""
        return DeferredList(list(self._waiting.values())).addCallback(lambda _: None)


class Background:
    """A group of background coroutines that are cancelled together; failures are logged."""

    log = Logger()

    def __init__(self) -> None:
        self._running: set[Deferred[Any]] = set()

    def __len__(self) -> int:
        return len(self._running)

    def start(self, coroutine: Coroutine[Deferred[Any], Any, T]) -> Deferred[T]:
        """Run a coroutine whose result the caller handles."""
        work = Deferred.fromCoroutine(coroutine)
        self._running.add(work)

        def ended(result: T) -> T:
            self._running.discard(work)
            return result

        return work.addBoth(ended)

    def run(self, name: str, coroutine: Coroutine[Deferred[Any], Any, object]) -> None:
        """Run a coroutine that nobody waits for; log its failure."""

        def failed(failure: Failure) -> None:
            if not isinstance(failure.value, CancelledError):
                self.log.failure("{name} failed", failure=failure, name=name)

        _ = self.start(coroutine).addErrback(failed)

    def stop(self) -> Deferred[None]:
        """Cancel all coroutines; fire when they have ended, and their callers have been told."""
        ended: list[Deferred[None]] = []

        def pass_on(result: T, waiter: Deferred[None]) -> T:
            waiter.callback(None)
            return result

        for work in list(self._running):
            ended.append(Deferred())
            _ = work.addBoth(pass_on, ended[-1])
            work.cancel()
        return DeferredList(ended).addCallback(lambda _: None)


ITEMS_PER_TURN = 32
"""Items to process per reactor turn, assuming about 0.1 ms each."""


async def collect_in_slices(
    clock: IReactorTime, items: Iterable[T], per_turn: int = ITEMS_PER_TURN
) -> list[T]:
    """Collect the lazily created ``items``, yielding to the reactor between slices."""
    done: list[T] = []
    for item in items:
        done.append(item)
        if len(done) % per_turn == 0:
            await deferLater(clock, 0)
    return done


class TaskService(Service):
    """A service that runs coroutines for its callers, and cancels them when it stops."""

    def __init__(self) -> None:
        self._tasks = Background()

    def stopService(self) -> Deferred[None]:
        """Cancel all coroutines; fire when they have ended."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        return self._tasks.stop()

    def tracked(self, begin: Callable[[], Coroutine[Any, Any, T]]) -> Deferred[T]:
        """Run a coroutine, which is cancelled if the service stops."""
        if not self.running:
            return fail(UnavailableError("ood is stopping", "try again when it is running"))
        return self._tasks.start(begin())


RETRY_SECONDS = 5.0

Attempt = Callable[[], Awaitable[bool]]
"""``attempt()`` returns whether it has succeeded."""


class BackgroundService(Service):
    """A service whose subscriptions and background work end when it stops."""

    def __init__(self) -> None:
        self._background = Background()
        self._cleanups: list[Callable[[], None]] = []

    def on_stop(self, *cleanups: Callable[[], None]) -> None:
        """Register functions to call on stopping, such as those that end subscriptions."""
        self._cleanups += cleanups

    def stopService(self) -> Deferred[None]:
        """Cancel the background work; return a Deferred that fires when it has ended."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        while self._cleanups:
            self._cleanups.pop()()
        return self._background.stop()


class RetryService(Service):
    """Retries work until it succeeds or the service stops."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._waiting: dict[str, Attempt] = {}
        self._timer: IDelayedCall | None = None
        self._background = Background()

    def add(self, name: str, attempt: Attempt) -> None:
        """Retry ``attempt``, replacing another one with this name."""
        self._waiting[name] = attempt
        self._arm()

    def _arm(self) -> None:
        if self._timer is None:
            self._timer = self._clock.callLater(RETRY_SECONDS, self._begin)

    def _begin(self) -> None:
        self._background.run("retrying failed work", self._try_all())

    async def _try_all(self) -> None:
        try:
            for name, attempt in list(self._waiting.items()):
                if await attempt() and self._waiting.get(name) is attempt:
                    del self._waiting[name]
        finally:
            self._timer = None
            if self._waiting and self.running:
                self._arm()

    def stopService(self) -> Deferred[None]:
        """Stop retrying; fire when no attempt is in progress."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        return self._background.stop()
