"""Limits the memory for all HTTP/2 clients and buffered bodies together."""

from __future__ import annotations

from typing import Protocol

from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger

from ood.common.clock import Throttle
from ood.proxy import limits


class BufferHolder(Protocol):
    """A connection or request with buffered data."""

    def reset(self) -> None:
        """End at once and release all buffers."""


class BufferBudget:
    """Keeps total buffer size below a limit by resetting the largest holder.

    Each has its own limit, but a client can have many.

    :param limit: limit in bytes.
    :ivar total: current total in bytes.
    """

    log = Logger()

    def __init__(self, clock: IReactorTime, limit: int = limits.BUFFER_BUDGET_BYTES) -> None:
        self._limit = limit
        self._sizes: dict[BufferHolder, int] = {}
        self._warning = Throttle(clock, limits.BUFFER_WARNING_SECONDS)
        self.total = 0

    def set_size(self, holder: BufferHolder, size: int) -> None:
        """Record the size of a holder's buffers; this may reset it."""
        self.total += size - self._sizes.get(holder, 0)
        if size:
            self._sizes[holder] = size
        else:
            self._sizes.pop(holder, None)
        while self.total > self._limit:
            self._reset_largest()

    def _reset_largest(self) -> None:
        largest = max(self._sizes, key=self._sizes.__getitem__)
        size = self._sizes[largest]
        if self._warning.allows():
            self.log.warn(
                "client buffers are over their limit, at {total} bytes: closing the largest "
                "connection or upload, {size} bytes",
                total=self.total,
                size=size,
            )
        largest.reset()
        self.total -= self._sizes.pop(largest, 0)  # even if it failed to report it
