"""Retries work that failed for a temporary reason, such as a full disk."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from twisted.application.service import Service
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IDelayedCall, IReactorTime

from ood.common.background import Background

RETRY_SECONDS = 5.0

Attempt = Callable[[], Awaitable[bool]]
"""``attempt()`` returns whether it has succeeded."""


class Retries(Service):
    """Retries work until it succeeds or the service stops."""

    def __init__(self, clock: IReactorTime) -> None:
        self._clock = clock
        self._waiting: dict[str, Attempt] = {}
        self._timer: IDelayedCall | None = None
        self._background = Background()

    def add(self, name: str, attempt: Attempt) -> None:
        """Retry ``attempt``, replacing another one with this name."""
        self._waiting[name] = attempt
        self._arm()

    def _arm(self) -> None:
        if self._timer is None:
            self._timer = self._clock.callLater(RETRY_SECONDS, self._begin)

    def _begin(self) -> None:
        self._background.run("retrying failed work", self._try_all())

    async def _try_all(self) -> None:
        try:
            for name, attempt in list(self._waiting.items()):
                if await attempt() and self._waiting.get(name) is attempt:
                    del self._waiting[name]
        finally:
            self._timer = None
            if self._waiting and self.running:
                self._arm()

    def stopService(self) -> Deferred[None]:
        """Stop retrying; fire when no attempt is in progress."""
        _ = super().stopService()  # type: ignore[no-untyped-call]
        if self._timer is not None and self._timer.active():
            self._timer.cancel()
        return self._background.stop()
