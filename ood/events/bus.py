"""Events for the log, the web page and notifications.

The bus keeps the last events, so that a reader can continue after losing its connection.
Subscribers are called at once and in order; exceptions are logged.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from datetime import datetime, timezone
from typing import Any

import msgspec
from twisted.logger import Logger

from ood.errors import mask_credentials
from ood.model.monitoring.notify import KINDS, Event

__all__ = ["EVENTS_KEPT", "KINDS", "Event", "EventBus"]

EVENTS_KEPT = 1024
"""Events that a reader can catch up on: minutes' worth on a busy machine, a few hundred KB."""


class EventBus:
    """Distributes events and keeps the most recent ones.

    :param now: returns the wall-clock time.
    """

    log = Logger()

    def __init__(self, now: Callable[[], datetime] = lambda: datetime.now(timezone.utc)) -> None:
        self._now = now
        self._kept: deque[Event] = deque(maxlen=EVENTS_KEPT)
        self._last = 0
        self._subscribers: dict[object, Callable[[Event], None]] = {}

    @property
    def last_id(self) -> int:
        """Id of the newest event; 0 before the first."""
        return self._last

    def publish(self, kind: str, text: str, app: str = "", **data: Any) -> Event:
        """Notify every subscriber; return the event."""
        assert kind in KINDS, kind
        time = self._now().isoformat(timespec="milliseconds").replace("+00:00", "Z")
        text = mask_credentials(text)
        return self.repeat(Event(id=0, time=time, kind=kind, app=app, text=text, data=data))

    def repeat(self, event: Event) -> Event:
        """Distribute another bus's event; return it with its new id."""
        self._last += 1
        event = msgspec.structs.replace(event, id=self._last)
        self._kept.append(event)
        for callback in list(self._subscribers.values()):
            try:
                callback(event)
            except Exception:
                self.log.failure("a subscriber failed on a {kind} event", kind=event.kind)
        return event

    def subscribe(self, callback: Callable[[Event], None]) -> Callable[[], None]:
        """Call ``callback`` with every event; return a function that unsubscribes."""
        key = object()
        self._subscribers[key] = callback

        def end() -> None:
            self._subscribers.pop(key, None)

        return end

    def after(self, last_id: int) -> list[Event] | None:
        """Return the events after ``last_id``; None if some of them were dropped.

        An id that this run hasn't assigned yet comes from an earlier run, and also gives None.
        """
        if last_id > self._last or (self._kept and last_id < self._kept[0].id - 1):
            return None
        return [event for event in self._kept if event.id > last_id]
