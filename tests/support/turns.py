"""Wait until the reactor is idle, however slow the machine is."""

from __future__ import annotations

from typing import Any

from twisted.internet import reactor as installed
from twisted.internet.defer import Deferred

IDLE_TURNS = 3
"""After this many idle iterations, data in flight in the kernel has arrived too."""
reactor: Any = installed


class _Activity:
    """Counts the reactor's I/O events."""

    def __init__(self) -> None:
        self.events = 0
        self._handle = reactor._doReadOrWrite
        reactor._doReadOrWrite = self._count

    def _count(self, *event: Any) -> None:
        self.events += 1
        self._handle(*event)


_activity = _Activity()


async def turn() -> None:
    """Wait for one reactor iteration."""
    done: Deferred[None] = Deferred()
    reactor.callLater(0, done.callback, None)
    await done


async def settled() -> None:
    """Wait until several iterations pass with no I/O events and no calls due.

    This does not wait for threads: wait for their results instead.
    """
    idle = 0
    while idle < IDLE_TURNS:
        before = _activity.events
        await turn()
        now = reactor.seconds()
        due = any(call.getTime() <= now for call in reactor.getDelayedCalls())
        idle = 0 if due or _activity.events != before else idle + 1
