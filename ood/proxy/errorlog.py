"""Reports visitors' errors in the apps' logs."""

from __future__ import annotations

from collections.abc import Callable, Set

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import Throttle
from ood.model.apptypes import PROXY
from ood.model.document import Document
from ood.proxy.core.heads import Request
from ood.proxy.core.localreply import LocalReply

TOLD_SECONDS = 10.0
"""Interval between reports for an app."""
PATH_SHOWN_MAX = 200
"""Length of the reported path, without its query, which may contain secrets."""

Tell = Callable[[str, str], None]
"""``tell(app, text)`` writes to the app's log."""


class ErrorLog:
    """Logs the details of errors that are hidden from visitors.

    Apps of type proxy report failures of their servers themselves.
    """

    def __init__(self, clock: IReactorTime, tell: Tell) -> None:
        self._clock = clock
        self._tell = tell
        self._apps: Set[str] = frozenset()
        self._throttles: dict[str, Throttle] = {}

    def converge(self, document: Document) -> None:
        self._apps = {name for name, app in document.apps.items() if app.type != PROXY}
        self._throttles = {app: one for app, one in self._throttles.items() if app in self._apps}

    def add(self, app: str, page: LocalReply, request: Request | None) -> None:
        """Report why ``request`` was answered with ``page``, if the site is the cause."""
        if page.status < 500 or not page.reason or app not in self._apps:
            return
        throttle = self._throttles.get(app)
        if throttle is None:
            throttle = self._throttles[app] = Throttle(self._clock, TOLD_SECONDS)
        missed = throttle.missed
        if throttle.allows():
            more = f" ({missed} more errors since the last one told)" if missed else ""
            self._tell(
                app, f"{_named(request)} was answered with {page.status}: {page.reason}{more}"
            )


def _named(request: Request | None) -> str:
    if request is None:
        return "a request"
    path = request.target.partition(b"?")[0][:PATH_SHOWN_MAX]
    return (request.method + b" " + path).decode("latin-1")
