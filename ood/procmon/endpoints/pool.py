"""The endpoints of one app, which are reported to the proxy processes."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from operator import attrgetter

from ood.common.waiting import AVAILABLE_SECONDS, UnavailableReason
from ood.interfaces import BackendConnection
from ood.net.handoff import TRIES_MAX, PendingHandoff
from ood.procmon.endpoints.base import Endpoint, HandoffEndpoint

_load = attrgetter("handoffs.load")


class EndpointPool:
    """Tracks the endpoints of an app's workers, and which of them accept connections.

    :param obstacle: returns the reason why requests should not wait for a worker, or None.
    :param changed: called after endpoints, or their willingness to take connections, changed.
    :ivar wait_seconds: maximum time that a request waits for a worker.
    :ivar waking_seconds: the same while the app sleeps or is being woken; 0 if it is awake.
    :ivar asleep: whether a request wakes the app.
    """

    def __init__(
        self,
        obstacle: Callable[[], UnavailableReason | None] = lambda: None,
        changed: Callable[[], None] = lambda: None,
    ) -> None:
        self.obstacle = obstacle
        self.changed = changed
        self.wait_seconds = AVAILABLE_SECONDS
        self.waking_seconds = 0.0
        self.asleep = False
        self.all: list[Endpoint] = []

    @property
    def accepting(self) -> list[Endpoint]:
        """Endpoints that get new connections."""
        return [endpoint for endpoint in self.all if endpoint.backend.accepting]

    @property
    def sockets(self) -> list[HandoffEndpoint]:
        """The accepting endpoints that take sockets by handoff."""
        return [endpoint for endpoint in self.accepting if isinstance(endpoint, HandoffEndpoint)]

    def add(self, endpoint: Endpoint) -> None:
        """Add an endpoint, which doesn't accept connections yet."""
        endpoint.backend.accepting = False
        self.all.append(endpoint)
        self.changed()

    def remove(self, endpoint: Endpoint) -> None:
        """Remove an endpoint; connections that it hadn't acknowledged are lost."""
        if endpoint not in self.all:
            return
        self.all.remove(endpoint)
        self.accept(endpoint, False)
        if isinstance(endpoint, HandoffEndpoint):
            for sock, _, _ in endpoint.handoffs.take_all():
                sock.close()

    def accept(self, endpoint: Endpoint, accepting: bool) -> None:
        endpoint.backend.accepting = accepting
        self.changed()

    @contextmanager
    def queue_timeout(self, seconds: float) -> Iterator[None]:
        """Let requests wait up to ``seconds`` within the block, while no worker is serving."""
        before, self.wait_seconds = self.wait_seconds, seconds
        self.changed()
        try:
            yield
        finally:
            self.wait_seconds = before
            self.changed()

    # -- connections that the service opens itself

    def connect(self) -> BackendConnection | None:
        """Open a connection to a process; None if there is none."""
        opened = (endpoint.connect() for endpoint in self.accepting)
        return next((connection for connection in opened if connection is not None), None)

    def refused(self, endpoint: HandoffEndpoint, entry: PendingHandoff) -> None:
        """Hand a connection that ``endpoint`` refused to another process."""
        sock, _, tries = entry
        others = sorted((other for other in self.sockets if other is not endpoint), key=_load)
        if tries >= TRIES_MAX or not any(other.give(sock, tries + 1) for other in others):
            sock.close()
