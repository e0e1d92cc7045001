"""The base class of services that follow the cluster."""

from __future__ import annotations

from collections.abc import Callable

from twisted.application.service import Service
from twisted.internet.defer import Deferred

from ood.common.background import Background


class BackgroundService(Service):
    """A service whose subscriptions and background work end when it stops."""

    def __init__(self) -> None:
        self._background = Background()
        self._cleanups: list[Callable[[], None]] = []

    def on_stop(self, *cleanups: Callable[[], None]) -> None:
        """Register functions to call on stopping, such as those that end subscriptions."""
        self._cleanups += cleanups

    def stopService(self) -> Deferred[None]:
        """Cancel the background work; return a Deferred that fires when it has ended."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        while self._cleanups:
            self._cleanups.pop()()
        return self._background.stop()
