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

    :param most: limit in bytes.
    :ivar total: present sum.
    """

    log = Logger()

    def __init__(self, clock: IReactorTime, most: int = limits.HELD_BYTES_MAX) -> None:
        self._most = most
        self._held: dict[BufferHolder, int] = {}
        self._warning = Throttle(clock, limits.HELD_WARNING_SECONDS)
        self.total = 0

    def holds(self, holder: BufferHolder, size: int) -> None:
        """Record the size of a holder's buffers; this may reset it."""
        self.total += size - self._held.get(holder, 0)
        if size:
            self._held[holder] = size
        else:
            self._held.pop(holder, None)
        while self.total > self._most:
            self._relieve()

    def _relieve(self) -> None:
        greatest = max(self._held, key=self._held.__getitem__)
        size = self._held[greatest]
        if self._warning.allows():
            self.log.warn(
                "clients' data takes {total} bytes in buffers, which is too much: "
                "ending the connection or upload that has most, {size} bytes",
                total=self.total,
                size=size,
            )
        greatest.reset()
        self.total -= self._held.pop(greatest, 0)  # even if it failed to report it
