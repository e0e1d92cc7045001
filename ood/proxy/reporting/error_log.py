"""Reports visitors' errors in the apps' logs."""

from __future__ import annotations

from collections.abc import Callable, Set

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import Throttle
from ood.model.apps.types import PROXY
from ood.model.document import Document
from ood.proxy.core.heads import Request
from ood.proxy.core.localreply import LocalReply

REPORT_SECONDS = 10.0
"""Interval between reports for an app."""
PATH_BYTES_MAX = 200
"""Length of the reported path, without its query, which may contain secrets."""

AppLog = Callable[[str, str], None]
"""``app_log(app, text)`` writes to the app's log."""


class ErrorLog:
    """Logs the details of errors that are hidden from visitors.

    Apps of type proxy report failures of their servers themselves.
    """

    def __init__(self, clock: IReactorTime, app_log: AppLog) -> None:
        self._clock = clock
        self._app_log = app_log
        self._apps: Set[str] = frozenset()
        self._throttles: dict[str, Throttle] = {}

    def converge(self, document: Document) -> None:
        self._apps = {name for name, app in document.apps.items() if app.type != PROXY}
        self._throttles = {
            app: throttle for app, throttle in self._throttles.items() if app in self._apps
        }

    def add(self, app: str, page: LocalReply, request: Request | None) -> None:
        """Report why ``request`` was answered with ``page``, if the app is the cause."""
        if page.status < 500 or not page.reason or app not in self._apps:
            return
        throttle = self._throttles.get(app)
        if throttle is None:
            throttle = self._throttles[app] = Throttle(self._clock, REPORT_SECONDS)
        missed = throttle.missed
        if throttle.allows():
            more = f" ({missed} more errors since the last report)" if missed else ""
            self._app_log(
                app, f"{_describe(request)} was answered with {page.status}: {page.reason}{more}"
            )


def _describe(request: Request | None) -> str:
    if request is None:
        return "a request"
    path = request.target.partition(b"?")[0][:PATH_BYTES_MAX]
    return (request.method + b" " + path).decode("latin-1")
