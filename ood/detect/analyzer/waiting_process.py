"""Starts an analysis before its request is known: its imports take most of its time."""

from __future__ import annotations

import os
from collections.abc import Callable, Coroutine
from contextlib import suppress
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


class WaitingProcess:
    """At most one process that waits for a request.

    :param run: runs an analysis that reads its request from a descriptor.
    """

    def __init__(self, run: Callable[[int], Coroutine[Any, Any, Facts]], clock: IReactorTime):
        self._run, self._clock = run, clock
        self._tasks = Background()
        self._started: _Started | None = None

    def start(self) -> None:
        self._dismiss()
        reading, writing = os.pipe()
        pipe = open(writing, "wb", buffering=0)  # noqa: SIM115 - closed by _dismiss
        answer = self._tasks.start(self._run(reading))
        os.close(reading)
        self._started = _Started(pipe, answer, self._clock.callLater(WAIT_SECONDS, self._dismiss))

    def ask(self, request: bytes) -> Deferred[Facts] | None:
        """Send a request, unless that could block or the process has expired or died."""
        if self._started is None or len(request) > PIPE_BUF:
            return None
        with suppress(BrokenPipeError):
            self._started.pipe.write(request)
            return self._take()
        return None

    async def stop(self) -> None:
        self._dismiss()
        await wait_shielded(self._tasks.stop())

    def _take(self) -> Deferred[Facts] | None:
        started, self._started = self._started, None
        if started is None:
            return None
        started.pipe.close()
        if started.expiry.active():
            started.expiry.cancel()
        return started.answer

    def _dismiss(self) -> None:
        if (answer := self._take()) is not None:
            _ = answer.addErrback(lambda _: None)  # it had no request
