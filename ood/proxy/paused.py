"""Requests that have to wait before they are handled."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from ood.proxy.core.localreply import LocalReply
from ood.proxy.downstream import Downstream, Handler


class PausedRequest(Handler):
    """A handler that holds a request until a Deferred fires or a timeout expires.

    It may wait for the end of maintenance, a password check or a cache fetch. Another handler then
    takes its place. The request's body is held back meanwhile.

    :param ready: fires at the end of the wait.
    :param seconds: timeout.
    :param timeout_page: response after the timeout; None to continue.
    :param resume: called when the wait is over.
    """

    def __init__(
        self,
        downstream: Downstream,
        ready: Deferred[None],
        *,
        seconds: float,
        timeout_page: LocalReply | None,
        resume: Callable[[], None],
    ) -> None:
        self._downstream = downstream
        self._ready = ready
        self._seconds = seconds
        self._timeout_page = timeout_page
        self._resume = resume
        self._active = True

    def start(self) -> None:
        self._downstream.touch(self._seconds)
        self._downstream.watch()
        _ = self._ready.addBoth(self._done)

    def _done(self, _: object) -> None:
        if self._active:
            self._active = False
            self._resume()

    def client_failed(self) -> None:
        self._active = False
        self._ready.cancel()

    def expired(self) -> None:
        self.client_failed()
        if self._timeout_page is None:
            self._resume()
        else:
            self._downstream.page(self._timeout_page)

    def drain(self) -> None:
        """Respond at once: the service is stopping, and a retry will reach its successor."""
        self.expired()
