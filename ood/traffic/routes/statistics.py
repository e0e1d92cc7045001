"""The statistics by route of all apps on this machine."""

from __future__ import annotations

from collections.abc import Sequence

from ood.model.monitoring.diagnostics import RouteStats
from ood.traffic.failures import path_of


class RouteStatistics:
    """Counts each app's requests by route."""

    def route_of(self, app: str, method: str, target: str) -> str:
        """Return a request's route. Given a route's own pattern, return its current name."""
        return f"{method} {path_of(target.encode())}"

    def active_apps(self, seconds: float) -> Sequence[str]:
        """Return the apps that have answered a request in the last ``seconds``."""
        return ()

    def recent(self, app: str, seconds: float, release: str | None = None) -> Sequence[RouteStats]:
        """Return the app's own responses in the last ``seconds``, of one release or of all."""
        return ()

    def of_release(self, app: str, release: str) -> Sequence[RouteStats]:
        """Return a release's latest responses on each route, however long ago they were."""
        return ()
