"""Runs an app's admission policy with real requests and a clock."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable

from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.proxy.core.admission.policy import Admission
from ood.proxy.core.admission.tickets import Ticket
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.queueing.clients import address_of, crawler_of
from ood.proxy.queueing.routes import route_of
from ood.proxy.queueing.shared_limit import SharedLimit
from ood.traffic.histogram import BOUNDS_MS
from ood.traffic.queues import AFFECTED_SECONDS, NAMES_MAX, QueueCounts
from ood.traffic.routes.grouping import RouteTree

TICK_SECONDS = 0.1
"""Resolution of the policy's timeouts."""
POLL_SECONDS = 0.01
"""Interval at which waiting requests look for a place that another proxy process has freed."""
READ_AHEAD_BYTES = 65_536
"""About as much of a waiting request's body is read."""


class Turn:
    """A request's part in the queue. Exactly one of its methods must be called.

    :ivar decided: if it is waiting, called with whether it may be sent.
    """

    __slots__ = ("_queue", "arrived", "decided", "is_waiting", "ticket")

    def __init__(self, queue: AppQueue, ticket: Ticket) -> None:
        self._queue = queue
        self.ticket = ticket
        self.arrived = ticket.since
        self.is_waiting = False
        self.decided: Callable[[bool], None] | None = None

    @property
    def is_fixed(self) -> bool:
        return self._queue.policy.fixed > 0

    def answered(self) -> None:
        """Record that the app has sent its whole response."""
        self._queue.policy.answered(self.ticket, self._queue.clock.seconds())
        self._queue.advance_soon()

    def release(self) -> None:
        """Free its place, without a response time that says anything about the app."""
        self._queue.stop_waiting(self)
        self._queue.policy.release(self.ticket)
        self._queue.advance_soon()

    def abandon(self) -> None:
        """Record that the client has left."""
        self._queue.counts.abandoned += self.is_waiting
        self._queue.stop_waiting(self)
        self._queue.policy.abandon(self.ticket, self._queue.clock.seconds())
        if self.is_fixed:
            self._queue.advance_soon()


class AppQueue:
    """One app's queue in this proxy process. It has no timer unless requests are limited.

    :param changed: called when a limit may have begun or ended.
    :ivar counts: since the last report.
    :ivar shared: a fixed limit that the other proxy processes use too.
    """

    def __init__(self, clock: IReactorTime, policy: Admission, changed: Callable[[], None]) -> None:
        self.clock = clock
        self.policy = policy
        self.counts = QueueCounts()
        self.shared: SharedLimit | None = None
        self._changed = changed
        self._routes = RouteTree()
        self._waiting: dict[Ticket, Turn] = {}
        self._soon: IDelayedCall | None = None
        self._timer: IDelayedCall | None = None
        self._is_closed = False

    def enter(self, routed: RoutedRequest) -> Turn | None:
        """Admit or queue a request; return None for an upload, whose pace the client sets."""
        request, policy = routed.request, self.policy
        is_upload = not 0 <= request.length <= READ_AHEAD_BYTES
        if is_upload and not policy.fixed:
            return None
        method, target = request.method.decode("latin-1"), request.target.decode("latin-1")
        key, route = route_of(self._routes, method, target)
        crawler = crawler_of(request)
        client = crawler or address_of(request, routed.peer)
        size = request.end + (READ_AHEAD_BYTES if is_upload else request.length)
        ticket = Ticket(policy.route(key), client, bool(crawler), size, self.clock.seconds())
        turn = Turn(self, ticket)
        if not policy.arrive(ticket):
            turn.is_waiting = True
            self._waiting[ticket] = turn
            # Most of a flood just joins the line, which the next response or tick advances.
            has_room = not policy.fixed and policy.may_go(ticket, ticket.since)
            if self._timer is None or has_room or policy.queue.excess():
                self.advance_soon()
        if self._timer is not None:
            _count(self.counts.crawlers if crawler else self.counts.addresses, client)
            _count(self.counts.routes, self._routes.public(route))
        return turn

    def backlog_reported(self, seconds: float, method: str, target: str) -> None:
        """Limit the route of a request that has waited in a worker's backlog."""
        key, _ = route_of(self._routes, method, target)
        self.policy.backlog_found(self.clock.seconds(), seconds, key)
        self.advance_soon()

    def stop_waiting(self, turn: Turn) -> None:
        if turn.is_waiting:
            turn.is_waiting, turn.decided = False, None
            del self._waiting[turn.ticket]
            if self.clock.seconds() - turn.arrived >= AFFECTED_SECONDS:
                self._count_affected(turn.ticket)

    def advance_soon(self) -> None:
        """Let requests go after the current event, which may be in the middle of a connection."""
        self._publish()
        if self._waiting and self._soon is None:
            self._soon = self.clock.callLater(0, self._advance)
        is_active = self._waiting or (self.policy.limit and not self.policy.fixed)
        if is_active and self._timer is None and not self._is_closed:
            seconds = TICK_SECONDS if self.shared is None else POLL_SECONDS
            self._timer = self.clock.callLater(seconds, self._tick)
            self._changed()

    def take_counts(self) -> QueueCounts:
        counts, self.counts = self.counts, QueueCounts()
        if not self._is_closed:
            counts.limit, counts.queued = self.policy.limit, len(self._waiting)
            counts.overloaded = self.policy.is_overloaded
            if self.shared is not None:
                counts.limit = self.shared.reported
        return counts

    def close(self) -> None:
        """Send all waiting requests to the app."""
        self._is_closed = True
        self.unshare()
        for call in (self._soon, self._timer):
            if call is not None and call.active():
                call.cancel()
        for ticket in [*self._waiting]:
            if ticket in self._waiting:
                self.policy.admit(ticket, self.clock.seconds())
                self._decide(ticket, is_sent=True)

    def unshare(self) -> None:
        if self.shared is not None:
            self.shared.close()
            self.shared = None

    def _publish(self) -> None:
        if self.shared is not None:
            self.shared.update(self.policy.places_taken, is_waiting=bool(self._waiting))

    def _tick(self) -> None:
        self._timer = None
        if self.shared is not None:
            self.shared.reclaim()
        self.policy.tick(self.clock.seconds())
        self._changed()
        self.advance_soon()

    def _advance(self) -> None:
        self._soon = None
        while decision := self.policy.advance(self.clock.seconds()):
            self._decide(decision[0], is_sent=decision[1])
        self._publish()

    def _decide(self, ticket: Ticket, *, is_sent: bool) -> None:
        turn = self._waiting[ticket]
        decided = turn.decided
        self.stop_waiting(turn)
        if is_sent:
            self.counts.waits[bisect_left(BOUNDS_MS, (ticket.since - turn.arrived) * 1000)] += 1
        else:
            self.counts.refused += 1
            self._count_affected(ticket)
        assert decided is not None
        decided(is_sent)

    def _count_affected(self, ticket: Ticket) -> None:
        if not ticket.is_crawler and len(self.counts.affected) < NAMES_MAX:
            self.counts.affected.add(ticket.client)


def _count(counts: dict[str, int], name: str) -> None:
    if name in counts or len(counts) < NAMES_MAX:
        counts[name] = counts.get(name, 0) + 1
