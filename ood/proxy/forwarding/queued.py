"""A request that waits for its turn."""

from __future__ import annotations

from collections.abc import Callable

from ood.proxy.downstream import Downstream, Handler


class QueuedRequest(Handler):
    """Stands in for an exchange until its turn comes, and notices if the client leaves.

    :param seconds: the app's ``responseTimeout``, after which ``refuse`` is called.
    """

    def __init__(
        self, downstream: Downstream, exchange: Handler, seconds: float, refuse: Callable[[], None]
    ) -> None:
        self._downstream = downstream
        self._exchange = exchange
        self._seconds = seconds
        self._refuse = refuse

    def start(self) -> None:
        self._downstream.handler = self
        self._downstream.touch(self._seconds)
        self._downstream.watch()

    def client_ended(self) -> None:
        self.cancel()

    def client_failed(self) -> None:
        self._exchange.client_failed()

    def expired(self) -> None:
        self._refuse()
