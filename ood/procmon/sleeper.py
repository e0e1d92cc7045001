"""Puts apps without visitors to sleep."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import Periodic
from ood.procmon.app import NodeApp
from ood.procmon.core.join import Work
from ood.procmon.crashes.record import describe_seconds
from ood.procmon.endpoints.joined import JoinedEndpoint

LOOK_SECONDS = 1.0
"""Interval between idle checks."""
ASK_SECONDS = 10.0
"""Maximum interval between queries for background work, which keeps ``ood status`` up to date."""
QUIET_SECONDS = 10.0
"""Time after a visit during which activity, such as a request's timers, may still be due to it."""
UNSEEN = "work that ood can't see without its guard module in Node"
"""Assumed work of apps without the guard."""
UNTOLD = "processes that don't say what they do until they are restarted"
"""Assumed work of processes started by an earlier version of ood."""


class Sleeper(Periodic):
    """Polls the processes of apps that may sleep for visitors and background work."""

    def __init__(self, clock: IReactorTime, apps: Callable[[], Iterable[NodeApp]]) -> None:
        self._apps = apps
        super().__init__(clock, LOOK_SECONDS, self._look)
        self._due: dict[str, float] = {}
        self._unanswered: set[str] = set()

    def _look(self) -> None:
        before, self._due = self._due, {}
        for app in list(self._apps()):
            if not app.settings.may_sleep:
                app.work = ()
            elif app.wanted and app.answers and not app.restarting:
                self._due[app.name] = before.get(app.name, 0)
                self._look_at(app)
        self._unanswered &= self._due.keys()

    def _look_at(self, app: NodeApp) -> None:
        joined = [one for worker in app.workers for one in worker.joined()]
        told = [one.work for one in joined if one.work is not None]
        now = self._clock.seconds()
        if not joined:
            app.work = (UNSEEN,)
        elif len(told) == len(joined):
            self._unanswered.discard(app.name)
            left = self._decide(app, joined, told)
            self._due[app.name] = now + min(max(left, 0), ASK_SECONDS)
            for one in joined:
                one.work = None
        elif now >= self._due[app.name]:
            if app.name in self._unanswered:
                app.work = (UNTOLD,)
            self._unanswered.add(app.name)
            self._due[app.name] = now + ASK_SECONDS
            for one in joined:
                one.ask_work()

    def _decide(
        self, app: NodeApp, joined: Sequence[JoinedEndpoint], told: Sequence[Work]
    ) -> float:
        """Put ``app`` to sleep if it is idle; return the seconds until the next check."""
        texts = [text for one in told for text in one.keeps]
        for endpoint in joined:
            ports = (server.port for server in endpoint.servers.further())
            texts += [f"port {port}, whose visitors can't wake it" for port in ports]
        visited = any(one.worker.busy or one.worker.waiting for one in joined)
        idle = 0 if visited else min(one.idle for one in told) / 1000
        left = app.settings.idle_timeout / 1000 - idle
        if idle >= QUIET_SECONDS or left <= 0:
            app.work = tuple(dict.fromkeys(texts))
        elif app.work in ((UNSEEN,), (UNTOLD,)):
            app.work = ()
        if left <= 0 and not texts:
            pids = {one.pid for one in joined}
            names = [name for one in app.workers for name in one.tree.others(pids)]
            app.work = tuple(f"the process {name}" for name in dict.fromkeys(names))
        if left <= 0 and not app.work:
            app.resize(0, f"no visitors for {describe_seconds(round(idle))}")
        return left
