"""Reads and follows an app's output or access log."""

from __future__ import annotations

from collections.abc import Callable

from twisted.internet.defer import Deferred

from ood.control.dependencies import Dependencies
from ood.interfaces import ILogs
from ood.model.status import ACCESS_STREAM, LogLine


class LogReader:
    """Reads and follows an app's output or access log."""

    def __init__(self, deps: Dependencies) -> None:
        self._deps, self._store = deps, deps.store

    def tail(self, name: str, lines: int, stream: str | None) -> Deferred[list[LogLine]]:
        return self._log_of(name, stream).tail(name, lines, stream)

    def follow(
        self, name: str, callback: Callable[[LogLine], None], stream: str | None = None
    ) -> Callable[[], None]:
        return self._log_of(name, stream).follow(name, callback)

    def _log_of(self, name: str, stream: str | None) -> ILogs:
        self._store.document.app(name)
        return (
            self._deps.records.access_logs if stream == ACCESS_STREAM else self._deps.records.logs
        )
