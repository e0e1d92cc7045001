"""Helpers for problem sources: checks that may hang, and an earlier run's problems."""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine, Iterable, Mapping
from typing import Any, Generic, TypeVar

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.common.background import Background, collect_in_slices
from ood.common.clock import Condition
from ood.model.monitoring.problems import Problem, Trouble, TroubleRelation

K = TypeVar("K")
T = TypeVar("T")

ANSWER_SECONDS = 10
"""Time after which an app, a server or a disk counts as not answering."""
SHARED_MACHINE = "OOD_SHARED_MACHINE"
"""Environment variable for tests, with paths as in ``PATH``. The state of their disks, and of the
machine's memory and CPUs, is then not a problem: it depends on what else runs.
"""

AsyncCheck = Callable[[], Coroutine[Deferred[Any], Any, T]]


def shared_machine_paths() -> list[str]:
    """Return the paths whose disks tests exclude from monitoring (``OOD_SHARED_MACHINE``)."""
    return list(filter(None, os.environ.get(SHARED_MACHINE, "").split(":")))


def previous_troubles(
    problems: Iterable[Problem], kind: str, relation: TroubleRelation
) -> dict[str, Trouble]:
    """Convert known problems of one kind back to :class:`Trouble` reports, by subject.

    A monitoring check repeats these until it has results of its own, as after a restart.
    """
    return {
        problem.subject: problem.as_trouble(relation)
        for problem in problems
        if problem.kind == kind
    }


class ConcurrentChecks(Generic[K, T]):
    """Runs monitoring checks concurrently, and collects the results that arrive in time.

    A check that hangs keeps running, and isn't started again meanwhile.
    """

    def __init__(self, clock: IReactorTime, background: Background) -> None:
        self._clock = clock
        self._background = background
        self._changes = Condition(clock)
        self._running: set[K] = set()
        self._results: dict[K, T] = {}
        self._error: Exception | None = None

    async def run(self, checks: Mapping[K, AsyncCheck[T]]) -> dict[K, T]:
        """Return the results that arrive within :data:`ANSWER_SECONDS`.

        No result can arrive while the reactor is blocked or has yet to start, so such a delay
        counts as one second.
        """
        self._results, self._error = {}, None
        new = [key for key in checks if key not in self._running]
        self._running.update(new)
        await collect_in_slices(self._clock, (self._begin(key, checks[key]) for key in new))
        for _ in range(ANSWER_SECONDS):
            await self._changes.until(
                lambda: self._running.isdisjoint(new), self._clock.seconds() + 1
            )
        return self._outcome()

    def _outcome(self) -> dict[K, T]:
        if self._error is not None:
            raise self._error
        return dict(self._results)

    def _begin(self, key: K, check: AsyncCheck[T]) -> bool:
        self._background.run("looking for problems", self._work(key, check))
        return True

    async def _work(self, key: K, check: AsyncCheck[T]) -> None:
        try:
            result = await check()
            self._results[key] = result
        except Exception as error:
            self._error = error
        finally:
            self._running.discard(key)
            self._changes.notify()
