"""Events of a node."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from twisted.logger import Logger

from ood.raft.core.types import Configuration, Role


@dataclass(frozen=True)
class RoleChanged:
    role: Role
    term: int


@dataclass(frozen=True)
class LeaderChanged:
    """The known leader has changed, or there is no longer one."""

    leader: str | None
    term: int


@dataclass(frozen=True)
class Committed:
    """Everything up to ``index`` is applied here."""

    index: int


@dataclass(frozen=True)
class SnapshotSaved:
    """A snapshot is durable; ``received`` if the leader sent it."""

    index: int
    received: bool


@dataclass(frozen=True)
class MembershipChanged:
    """A change of the members is committed."""

    configuration: Configuration


@dataclass(frozen=True)
class Removed:
    """This node was removed from the cluster."""


@dataclass(frozen=True)
class Stopped:
    """The node stopped; ``reason`` is empty if that was requested."""

    reason: str


Event = (
    RoleChanged | LeaderChanged | Committed | SnapshotSaved | MembershipChanged | Removed | Stopped
)
Watcher = Callable[[Event], object]


class Events:
    """Subscribers, in the order in which they subscribed."""

    log = Logger()

    def __init__(self) -> None:
        self._watchers: list[Watcher] = []

    def subscribe(self, watcher: Watcher) -> Callable[[], None]:
        """Call ``watcher(event)`` for each event; return a function that unsubscribes it."""
        self._watchers.append(watcher)

        def unsubscribe() -> None:
            if watcher in self._watchers:
                self._watchers.remove(watcher)

        return unsubscribe

    def emit(self, event: Event) -> None:
        """Notify all subscribers; an exception in one doesn't affect the node."""
        for watcher in list(self._watchers):
            self._notify(watcher, event)

    def _notify(self, watcher: Watcher, event: Event) -> None:
        try:
            watcher(event)
        except Exception:
            self.log.failure("a watcher of {event} failed", event=type(event).__name__)
