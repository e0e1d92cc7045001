"""Keeps the load of each app's processes even by moving idle client connections."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import NamedTuple

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import PeriodicCall
from ood.procmon.app import NodeApp
from ood.procmon.core.rebalance import SAMPLE_SECONDS, ProcessLoad, RebalancePolicy
from ood.procmon.endpoints.joined import JoinedEndpoint


class _Watched(NamedTuple):
    """An app's processes that accept connections, and their recorded load."""

    endpoints: list[JoinedEndpoint]
    rebalance: RebalancePolicy


class Rebalancer(PeriodicCall):
    """Evens out the load of each app's processes by periodically moving idle connections."""

    def __init__(self, clock: IReactorTime, apps: Callable[[], Iterable[NodeApp]]) -> None:
        self._apps = apps
        super().__init__(clock, SAMPLE_SECONDS, self._check)
        self._watched: dict[str, _Watched] = {}

    def _check(self) -> None:
        before, self._watched = self._watched, {}
        for app in self._apps():
            # sticky clients must not be moved
            if len(app.pool.sockets) > 1 and app.settings.stickiness() == "off":
                self._watched[app.name] = self._rebalance(app, before.get(app.name))

    @staticmethod
    def _rebalance(app: NodeApp, watched: _Watched | None) -> _Watched:
        endpoints = [
            endpoint for endpoint in app.pool.sockets if isinstance(endpoint, JoinedEndpoint)
        ]
        if watched is None or watched.endpoints != endpoints:
            watched = _Watched(endpoints, RebalancePolicy())
        for move in watched.rebalance.observe([_load(endpoint) for endpoint in endpoints]):
            endpoints[move.source].shed_load(move.share, endpoints[move.target].backend)
        return watched


def _load(endpoint: JoinedEndpoint) -> ProcessLoad:
    stats = endpoint.stats
    return ProcessLoad(endpoint.requests_per_second(), stats.in_flight, stats.busy)
