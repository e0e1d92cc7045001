"""Scales idle apps to zero."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import PeriodicCall
from ood.procmon.app import NodeApp
from ood.procmon.core.join import ActivityReport
from ood.procmon.crashes.record import describe_seconds
from ood.procmon.endpoints.joined import JoinedEndpoint

CHECK_SECONDS = 1.0
"""Interval between idle checks."""
QUERY_SECONDS = 10.0
"""Maximum interval between queries for background work, which keeps ``ood status`` up to date."""
QUIET_SECONDS = 10.0
"""Time after a visit during which activity, such as a request's timers, may still be due to it."""
UNSEEN = "work that ood can't see without its preload module"
"""Assumed work of apps without the preload module."""
UNREPORTED = "processes that don't report their activity until they are restarted"
"""Assumed work of processes started by an earlier version of ood."""


class IdleScaler(PeriodicCall):
    """Scales apps that may sleep to zero once they have no visitors or background work."""

    def __init__(self, clock: IReactorTime, apps: Callable[[], Iterable[NodeApp]]) -> None:
        self._apps = apps
        super().__init__(clock, CHECK_SECONDS, self._check)
        self._due: dict[str, float] = {}
        self._unanswered: set[str] = set()

    def _check(self) -> None:
        before, self._due = self._due, {}
        for app in list(self._apps()):
            if not app.settings.may_sleep:
                app.work = ()
            elif app.wanted and app.is_online and not app.restarting:
                self._due[app.name] = before.get(app.name, 0)
                self._check_app(app)
        self._unanswered &= self._due.keys()

    def _check_app(self, app: NodeApp) -> None:
        joined = [endpoint for worker in app.workers for endpoint in worker.joined()]
        reports = [endpoint.work for endpoint in joined if endpoint.work is not None]
        now = self._clock.seconds()
        if not joined:
            app.work = (UNSEEN,)
        elif len(reports) == len(joined):
            self._unanswered.discard(app.name)
            remaining = self._decide(app, joined, reports)
            self._due[app.name] = now + min(max(remaining, 0), QUERY_SECONDS)
            for endpoint in joined:
                endpoint.work = None
        elif now >= self._due[app.name]:
            if app.name in self._unanswered:
                app.work = (UNREPORTED,)
            self._unanswered.add(app.name)
            self._due[app.name] = now + QUERY_SECONDS
            placeholders = app.context.logins(app.name).items()
            ports = [int(value) for name, value in placeholders if name.endswith(".port}")]
            for endpoint in joined:
                endpoint.ask_work(ports)

    def _decide(
        self, app: NodeApp, joined: Sequence[JoinedEndpoint], reports: Sequence[ActivityReport]
    ) -> float:
        """Put ``app`` to sleep if it is idle; return the seconds until the next check."""
        texts = [text for report in reports for text in report.keeps]
        for endpoint in joined:
            ports = (server.port for server in endpoint.servers.additional())
            texts += [f"port {port}, where connections can't wake it" for port in ports]
        visited = any(endpoint.backend.busy or endpoint.backend.waiting for endpoint in joined)
        idle = 0 if visited else min(report.idle for report in reports) / 1000
        remaining = app.settings.idle_timeout / 1000 - idle
        if idle >= QUIET_SECONDS or remaining <= 0:
            app.work = tuple(dict.fromkeys(texts))
        elif app.work in ((UNSEEN,), (UNREPORTED,)):
            app.work = ()
        if remaining <= 0 and not texts:
            pids = {endpoint.pid for endpoint in joined}
            names = [name for worker in app.workers for name in worker.tree.others(pids)]
            app.work = tuple(f"the process {name}" for name in dict.fromkeys(names))
        if remaining <= 0 and not app.work:
            app.resize(0, f"no visitors for {describe_seconds(round(idle))}")
        return remaining
