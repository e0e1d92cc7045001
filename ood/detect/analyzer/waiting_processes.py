"""Starts an analysis before its request is known: its imports take most of its time."""

from __future__ import annotations

import os
from collections import deque
from collections.abc import Callable, Coroutine
from select import PIPE_BUF
from typing import Any, BinaryIO, NamedTuple

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.common.background import Background, wait_shielded
from ood.detect.facts import Facts

WAIT_SECONDS = 20.0
"""Time that a process waits for its request; a longer build has more use for the memory."""


class _Started(NamedTuple):
    pipe: BinaryIO
    answer: Deferred[Facts]
    expiry: IDelayedCall


class WaitingProcesses:
    """Processes that wait for a request, the oldest first.

    :param run: runs an analysis that reads its request from a descriptor.
    """

    def __init__(self, run: Callable[[int], Coroutine[Any, Any, Facts]], clock: IReactorTime):
        self._run, self._clock = run, clock
        self._tasks = Background()
        self._started: deque[_Started] = deque()

    def fill(self, count: int) -> None:
        """Start processes until ``count`` are waiting."""
        while len(self._started) < count:
            reading, writing = os.pipe()
            pipe = os.fdopen(writing, "wb", buffering=0)
            answer = self._tasks.start(self._run(reading))
            os.close(reading)
            expiry = self._clock.callLater(WAIT_SECONDS, self._dismiss)
            self._started.append(_Started(pipe, answer, expiry))

    def ask(self, request: bytes) -> Deferred[Facts] | None:
        """Send a request, unless that could block or all processes have expired or died."""
        while self._started and len(request) <= PIPE_BUF:
            try:
                self._started[0].pipe.write(request)
            except BrokenPipeError:
                self._dismiss()
            else:
                return self._take()
        return None

    async def stop(self) -> None:
        while self._started:
            self._dismiss()
        await wait_shielded(self._tasks.stop())

    def _take(self) -> Deferred[Facts]:
        started = self._started.popleft()
        started.pipe.close()
        if started.expiry.active():
            started.expiry.cancel()
        return started.answer

    def _dismiss(self) -> None:
        _ = self._take().addErrback(lambda _: None)  # it had no request
