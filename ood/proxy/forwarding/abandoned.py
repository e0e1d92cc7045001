"""A request that counts towards a fixed limit although its client has left."""

from __future__ import annotations

from ood.proxy.queueing.app_queue import Turn
from ood.proxy.upstream.connection import UpstreamConnection

WAIT_SECONDS_MAX = 60.0
"""An app that never answers a request mustn't lose its place for good."""


class AbandonedRequest:
    """Keeps the place until the app responds, because most apps work on when a client leaves.

    :param seconds: the app's ``responseTimeout``.
    """

    def __init__(
        self, now: float, upstream: UpstreamConnection, turn: Turn, seconds: float
    ) -> None:
        self._upstream = upstream
        self._turn = turn
        upstream.deadline = now + min(seconds, WAIT_SECONDS_MAX)

    def upstream_connected(self) -> None:
        """Never called: the request has been sent."""

    def upstream_drained(self) -> None:
        """There is nothing more to send."""

    def upstream_received(self, data: bytes) -> None:  # noqa: ARG002
        self._end()

    def upstream_ended(self) -> None:
        self._end()

    def upstream_failed(self) -> None:
        self._end()

    def _end(self) -> None:
        self._upstream.drop()
        self._turn.abandon()
