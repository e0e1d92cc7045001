"""Interrupts long work when ood stops, or when something more urgent begins."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from threading import Event
from typing import Any, TypeVar

from twisted.internet.defer import CancelledError, Deferred

from ood.system.programs.child import interruption_error

T = TypeVar("T")


class Interruption(Event):
    """An event that threads poll, and that cancels coroutines."""

    def __init__(self) -> None:
        super().__init__()
        self._running: set[Deferred[Any]] = set()

    def set(self) -> None:
        super().set()
        for one in tuple(self._running):
            one.cancel()

    async def run(self, work: Callable[..., Awaitable[T]], *arguments: object) -> T:
        """Return the result of ``work``, which is cancelled when this event is set.

        :raises UnavailableError: it was cancelled.
        """

        async def result() -> T:
            return await work(*arguments)

        if not self.is_set():
            running = Deferred.fromCoroutine(result())
            self._running.add(running)
            try:
                return await running
            except CancelledError:
                if not self.is_set():
                    raise
            finally:
                self._running.discard(running)
        raise interruption_error()
