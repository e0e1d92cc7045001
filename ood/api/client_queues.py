"""Lets clients take turns at costly work, so that none of them can keep the others waiting."""

from __future__ import annotations

from collections.abc import AsyncIterator, Hashable
from contextlib import asynccontextmanager

from twisted.internet.defer import DeferredLock

from ood.api.responses import TooManyRequestsError


class ClientQueues:
    """Runs each client's expensive requests one at a time, in a bounded queue per client.

    :param what: the work, in the plural, for the error.
    :param queued_max: maximum length of a queue, including the one whose turn it is.
    """

    def __init__(self, what: str, queued_max: int) -> None:
        self._what = what
        self._queued_max = queued_max
        self._locks: dict[Hashable, DeferredLock] = {}

    @asynccontextmanager
    async def turn(self, client: Hashable) -> AsyncIterator[None]:
        """Wait until the client's earlier work is done.

        :raises TooManyRequestsError: its queue is full.
        """
        lock = self._locks.setdefault(client, DeferredLock())
        if lock.locked + len(lock.waiting) >= self._queued_max:
            raise TooManyRequestsError(
                f"too many {self._what} are in progress", "try again in a minute"
            )
        await lock.acquire()
        try:
            yield
        finally:
            if not lock.waiting:
                del self._locks[client]
            lock.release()
