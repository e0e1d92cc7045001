"""Combines many events into few messages.

The first event of a kind is sent at once. Later ones with the same outcome within a few minutes are
combined into one message with a count, and the number of messages per hour is limited.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from ood.model.monitoring.notify import Event

WINDOW_SECONDS = 300.0
"""Minimum interval between messages of the same app, kind and outcome, as in a crash loop."""
MESSAGES_PER_HOUR_MAX = 60
"""Maximum number of messages per hour to one channel; nobody would read more."""
HOUR_SECONDS = 3600.0
KEYS_MAX = 1024
"""Maximum number of combinations of app, kind and outcome to track, which bounds memory use."""
OPPOSITES = {"recovered": "errored"}
"""Kinds of events that are the other outcome of another kind."""
DISTINCT = ("problem", "outage")
"""Kinds of events that each get a message of their own; their sources keep them rare."""


@dataclass(frozen=True)
class Notification:
    """One or more events, coalesced into a single message.

    :ivar event: the latest of its events.
    :ivar count: the number of events.
    :ivar since: time of the first one.
    :ivar summary: what has happened and why; empty: the event's text.
    :ivar command: the command that helps, if any.
    :ivar advice: the lines before the command, which say what it does and what it loses.
    :ivar alternatives: a line for each further remedy.
    :ivar logs: the last lines by app.
    """

    event: Event
    count: int = 1
    since: str = ""
    summary: str = ""
    command: str = ""
    advice: tuple[str, ...] = ()
    alternatives: tuple[str, ...] = ()
    logs: Mapping[str, tuple[str, ...]] = field(default_factory=dict)


@dataclass
class _Pending:
    """Coalescing state for one app, kind and outcome.

    :ivar sent: when the last message was sent; None: never.
    """

    event: Event
    count: int = 0
    since: str = ""
    sent: float | None = None

    @property
    def due(self) -> float:
        """Earliest time of the next message."""
        return float("-inf") if self.sent is None else self.sent + WINDOW_SECONDS


def _topic(event: Event) -> tuple[str, str]:
    kind = OPPOSITES.get(event.kind, event.kind)
    return event.app, str(event.id) if kind in DISTINCT else kind


class Coalescer:
    """Merges repeated events into rate-limited notifications for one channel."""

    def __init__(self) -> None:
        self._pending: dict[tuple[str, ...], _Pending] = {}
        self._recent: deque[float] = deque(maxlen=MESSAGES_PER_HOUR_MAX)

    def take(self, event: Event) -> None:
        key: tuple[str, ...] = (*_topic(event), event.data.get("outcome", event.kind))
        if key not in self._pending and len(self._pending) >= KEYS_MAX:
            key = ()
        pending = self._pending.setdefault(key, _Pending(event))
        if not pending.count:
            pending.since = event.time
        pending.event = event
        pending.count += 1

    def ready(self, now: float) -> list[Notification]:
        """Return the messages that are due."""
        batches = []
        for pending in [pending for pending, due in self._waiting() if due <= now]:
            if self._full_until(now) > now:
                break
            self._recent.append(now)
            batches.append(self._drain(pending, now))
        self._pending = {
            key: pending
            for key, pending in self._pending.items()
            if pending.count or pending.due > now
        }
        return batches

    def flush(self) -> list[Notification]:
        """Flush all pending events as messages, at shutdown."""
        return [self._drain(pending, 0.0) for pending, _ in self._waiting()]

    def due(self, now: float) -> float | None:
        """Return when to call :meth:`ready` again; None if nothing is pending."""
        moments = [due for _, due in self._waiting()]
        return max(min(moments), self._full_until(now), now) if moments else None

    def _waiting(self) -> Iterator[tuple[_Pending, float]]:
        """Yield the unsent messages, oldest first, with the time when each may be sent.

        None overtakes an older one on its topic, so the last message tells the current state.
        """
        unsent = (pending for pending in self._pending.values() if pending.count)
        due: dict[tuple[str, str], float] = {}
        for pending in sorted(unsent, key=lambda pending: pending.event.id):
            topic = _topic(pending.event)
            due[topic] = max(pending.due, due.get(topic, pending.due))
            yield pending, due[topic]

    def _full_until(self, now: float) -> float:
        """Return when the hourly limit allows another message."""
        full = len(self._recent) == MESSAGES_PER_HOUR_MAX
        return self._recent[0] + HOUR_SECONDS if full else now

    @staticmethod
    def _drain(pending: _Pending, now: float) -> Notification:
        batch = Notification(pending.event, pending.count, pending.since)
        pending.count, pending.sent = 0, now
        return batch
