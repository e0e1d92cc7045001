"""Requests to sites that neither wake them nor keep them awake."""

from __future__ import annotations

import math
from collections.abc import Callable

from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.health import ask_status
from ood.interfaces import Backend, BackendConnection
from ood.model.document import App
from ood.net.connect import connect_local
from ood.problems.sources.looking import ANSWER_SECONDS
from ood.problems.speed import watch_clock
from ood.procmon.app import NodeApp
from ood.procmon.workers.worker import Worker
from ood.traffic.traffic import Traffic

AFTER_VISIT_SECONDS = 90.0
"""A site that may sleep is asked for this long after a request: long enough to find a problem."""
SILENT_SECONDS = 15.0
"""A worker that has missed three heartbeats is blocked; requests to it would only pile up."""
TIMEOUT_SECONDS = ANSWER_SECONDS - 1
"""Timeout of a request, which ends before the look does."""


class Asker:
    """:param program: returns an app that keeps workers running; None for all others."""

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        traffic: Traffic,
        program: Callable[[str], NodeApp | None],
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._now = watch_clock(clock).seconds
        self._traffic = traffic
        self._program = program
        self._visits: dict[str, tuple[int, float]] = {}

    def workers(self, name: str, *, failing: bool) -> list[Worker]:
        """Return the workers of a site that may be asked now."""
        app = self._program(name)
        if app is None or app.restarting or not self._may_disturb(name, app.settings, failing):
            return []
        return [
            slot.worker
            for slot in app.slots.values()
            if slot.worker is not None and slot.is_online and not is_blocked(slot.worker)
        ]

    def _may_disturb(self, name: str, app: App, failing: bool) -> bool:
        """Whether a request can't keep a site awake, as through the timers that it sets."""
        if not app.may_sleep:
            self._visits.pop(name, None)
            return True
        count = sum(sum(tally.classes) for tally in self._traffic.of(name).tallies.values())
        before, at = self._visits.get(name, (0, -math.inf))
        if count != before:
            self._visits[name] = (count, self._now())
            return True
        return not app.wake_on_checks and (failing or self._now() - at < AFTER_VISIT_SECONDS)

    async def ask_worker(self, name: str, worker: Worker, path: str) -> int | None:
        """Return the status of a worker's response; None if there is none."""
        return await self._ask(
            worker.app.settings.main_host(name), worker.endpoints.connect(), path
        )

    async def ask_port(self, name: str, app: App, path: str) -> int | None:
        """The same for a site without workers. This request counts as a visitor's."""
        sock = connect_local(app.port)
        connection = None if sock is None else BackendConnection(sock, Backend(name, 0), pipe=False)
        return await self._ask(app.main_host(name), connection, path)

    async def _ask(self, host: str, connection: BackendConnection | None, path: str) -> int | None:
        return await ask_status(
            self._reactor, self._clock, connection, host, path, seconds=TIMEOUT_SECONDS
        )


def is_blocked(worker: Worker) -> bool:
    """Whether the event loop of one of a worker's processes has stopped turning."""
    serving = (endpoint for endpoint in worker.joined() if endpoint.servers)
    return any(endpoint.silent_seconds() > SILENT_SECONDS for endpoint in serving)
