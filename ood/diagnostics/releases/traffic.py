"""Collects the statistics of two releases from all machines."""

from __future__ import annotations

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial

import msgspec

from ood.diagnostics.releases.core.comparison import Failures, Routes, merge_routes
from ood.model.monitoring.diagnostics import ErrorGroup, RouteStats
from ood.traffic.queues import QueueReport
from ood.traffic.routes.statistics import RouteStatistics


class TrafficQuery(msgspec.Struct, frozen=True):
    """Asks for the last ``seconds`` of an app's release, and the end of the previous release.

    :ivar is_total: asks for all of the release instead.
    """

    app: str
    previous: str
    release: str
    seconds: float
    is_total: bool = False


class TrafficReply(msgspec.Struct, frozen=True):
    """One machine's answer to a :class:`TrafficQuery`."""

    before: Sequence[RouteStats]
    after: Sequence[RouteStats]
    errors: Sequence[ErrorGroup]
    flood_limit: int = 0
    witnesses_before: Mapping[str, Sequence[int]] = {}
    witnesses: Mapping[str, Sequence[int]] = {}
    not_found: Mapping[str, int] = {}
    lapses_before: Mapping[str, int] = {}


@dataclass(frozen=True)
class Measurement:
    """The sum of all machines' replies.

    :ivar errors: each route's most telling error.
    :ivar missing: the machines that run the app, and haven't replied.
    :ivar flood_limit: the highest concurrency limit where the app is overloaded; else 0.
    :ivar with_old_errors: the routes whose errors all came before the release.
    """

    before: Routes
    after: Routes
    errors: Mapping[str, ErrorGroup]
    missing: Sequence[str]
    flood_limit: int
    failures: Failures
    with_old_errors: frozenset[str]


AskPeers = Callable[[TrafficQuery], Awaitable[Mapping[str, TrafficReply | None]]]


class ReleaseTraffic:
    """Measures releases.

    :ivar ask_peers: returns the other members' replies by name; None without a cluster.
    """

    ask_peers: AskPeers | None = None

    def __init__(
        self,
        routes: RouteStatistics,
        errors: Callable[[str], Sequence[ErrorGroup]],
        queue: Callable[[str], QueueReport],
    ) -> None:
        self._routes, self._errors, self._queue = routes, errors, queue

    def here(self, query: TrafficQuery) -> TrafficReply:
        queue = self._queue(query.app)
        seconds = None if query.is_total else query.seconds
        before = self._routes.baseline(query.app, query.previous)
        after = self._routes.release_counts(query.app, query.release, seconds)
        return TrafficReply(
            before.routes,
            after.routes,
            self._errors(query.app),
            (queue.limit or 1) if queue.flood else 0,
            before.witnesses,
            after.witnesses,
            after.not_found,
            before.lapses,
        )

    def local_name(self, app: str, route: str) -> str:
        """Return a route's current name here: each machine learns the patterns by itself."""
        method, _, path = route.partition(" ")
        return self._routes.route_of(app, method, path)

    async def measure(self, query: TrafficQuery, since: str = "") -> Measurement:
        """Add up all machines' numbers.

        :param since: errors that were last seen before this time are left out.
        """
        peers = await self.ask_peers(query) if self.ask_peers else {}
        replies = [self.here(query), *filter(None, peers.values())]

        local_name = partial(self.local_name, query.app)

        def merged(parts: Iterable[RouteStats]) -> Routes:
            return merge_routes(
                msgspec.structs.replace(part, route=local_name(part.route)) for part in parts
            )

        def clients(parts: Iterable[Mapping[str, Sequence[int]]]) -> Counter[str]:
            pairs = {
                (local_name(name), id_) for part in parts for name in part for id_ in part[name]
            }
            return Counter(route for route, _ in pairs)

        def total(parts: Iterable[Mapping[str, int]]) -> Counter[str]:
            counts = Counter[str]()
            for route, count in (item for part in parts for item in part.items()):
                counts[local_name(route)] += count
            return counts

        failures = Failures(
            clients(reply.witnesses_before for reply in replies),
            clients(reply.witnesses for reply in replies),
            total(reply.not_found for reply in replies),
            total(reply.lapses_before for reply in replies),
        )
        known = [error for reply in replies for error in reply.errors]
        after = merged(stats for reply in replies for stats in reply.after)

        def has_old_errors(route: str) -> bool:
            """Until ood has captured a route's errors, those in the log stand in for them."""
            own = [error for error in known if route in map(local_name, error.routes)]
            recent = [error for error in own if error.last_seen >= since]
            logged = [error for error in known if error.last_seen >= since and not error.routes]
            found = recent or logged or own
            return bool(found) and all(error.first_release <= query.previous for error in found)

        errors = sorted(
            (error for error in known if error.last_seen >= since),
            key=lambda error: (error.first_release == query.release, error.count),
        )
        return Measurement(
            merged(stats for reply in replies for stats in reply.before),
            after,
            {local_name(route): error for error in errors for route in error.routes},
            [machine for machine, reply in peers.items() if reply is None],
            max(reply.flood_limit for reply in replies),
            failures,
            frozenset(route for route in after if after[route].errors and has_old_errors(route)),
        )
