"""The cheap check that each request passes on its way to an app."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from twisted.internet.interfaces import IReactorTime

from ood.model.document import App, Document
from ood.net.handoffmessages import Backlog
from ood.proxy.connections import ConnectionRegistry
from ood.proxy.core.admission.policy import Admission
from ood.proxy.core.heads import Request
from ood.proxy.core.routed import RoutedRequest
from ood.proxy.queueing.app_queue import AppQueue, Turn
from ood.proxy.queueing.clients import crawler_of, is_exempt, is_named
from ood.proxy.queueing.shared_limit import LimitTable, SharedLimit
from ood.traffic.queues import QueueCounts

OBSERVED_PER_SECOND: Final = 150.0
"""Requests that the policy sees while an app has no limit, for under 1% of a CPU."""
BURST_SECONDS: Final = 10.0
"""That budget can be spent this far ahead, so that the start of a flood is seen in full."""
RECALL_SECONDS: Final = 2.0
"""Pause in hand-offs after a worker reported a backlog; it returns connections for half as long."""


class Gate:
    """Passes an app's requests to its queue: all while it has a limit, otherwise a sample."""

    def __init__(
        self, app: str, clock: IReactorTime, live: ConnectionRegistry, gates: Gates
    ) -> None:
        self._app = app
        self._live = live
        self._gates = gates
        self._spent_until = 0.0
        self._recalled_until = 0.0
        self.is_limited = False
        self.exempt_paths: tuple[bytes, ...] = ()
        self.queue = AppQueue(clock, Admission(self._announce), self.refresh)

    def _announce(self, route: str, seconds: float) -> None:
        if self._gates.on_backlog is not None:
            self._gates.on_backlog(self._app, route, seconds)

    def refresh(self) -> None:
        was_limited, self.is_limited = self.is_limited, self.queue.policy.limit > 0
        if was_limited or self.is_limited:
            self._gates.due[self._app] = self

    def wants(self, request: Request, address: str) -> bool:
        """Whether a request has to :meth:`enter`."""
        if not self._is_observing():
            return False
        is_fixed = self.queue.policy.fixed > 0
        if is_exempt(request, address, is_fixed=is_fixed) or (
            self.exempt_paths and is_named(request, self.exempt_paths)
        ):
            self._spend()
            return False
        return True

    def enter(self, routed: RoutedRequest) -> Turn | None:
        self._spend()
        return self.queue.enter(routed)

    def allows_handoff(self, request: Request) -> bool:
        """Whether a connection may go to a worker, where its requests can't be held."""
        if self._recalled_until:
            if self.queue.clock.seconds() < self._recalled_until:
                return False
            self._recalled_until = 0.0
        if not self._is_observing():
            return True
        if self.queue.policy.holds_people or crawler_of(request):
            return False
        self._spend()
        return True

    def backlog_reported(self, backlog: Backlog) -> None:
        self._recalled_until = self.queue.clock.seconds() + RECALL_SECONDS
        if backlog.path:
            self.queue.backlog_reported(backlog.ms / 1000, backlog.method, backlog.path)

    def _is_observing(self) -> bool:
        return self.is_limited or self._spent_until < self._live.now + BURST_SECONDS

    def _spend(self) -> None:
        if not self.is_limited:
            self._live.wake()  # its time stands still while all connections are handed off
            self._spent_until = max(self._spent_until, self._live.now) + 1 / OBSERVED_PER_SECOND


class Gates:
    """The gates of the apps whose ``concurrency`` isn't ``off``.

    :ivar due: those with something to report.
    :ivar on_backlog: has :meth:`backlog_found` called in the other proxy processes.
    :ivar table: where all proxy processes count their places in fixed limits.
    """

    def __init__(self, clock: IReactorTime, live: ConnectionRegistry) -> None:
        self._clock = clock
        self._live = live
        self._apps: dict[str, App] = {}
        self.due: dict[str, Gate] = {}
        self.on_backlog: Callable[[str, str, float], None] | None = None
        self.table: LimitTable | None = None
        self._rank = 0
        self._processes = 1
        self.by_app: dict[str, Gate] = {}

    def converge(self, document: Document) -> None:
        self._apps = dict(document.apps)
        self._apply()

    def share(self, rank: int, processes: int) -> None:
        """Set this proxy process's position among those that share fixed limits."""
        self._rank, self._processes = rank, processes
        self._apply()

    def stop(self) -> None:
        self._apps = {}
        self._apply()

    def _apply(self) -> None:
        before, self.by_app = self.by_app, {}
        for name, app in self._apps.items():
            if app.concurrency == "off":
                continue
            gate = before.pop(name, None) or Gate(name, self._clock, self._live, self)
            self.by_app[name] = gate
            gate.exempt_paths = tuple(path.rstrip("/").encode() for path in app.concurrency_exempt)
            self._set_limit(name, gate.queue, app.concurrency)
            gate.refresh()
            gate.queue.advance_soon()
        for gate in before.values():
            gate.refresh()
            gate.queue.close()

    def _set_limit(self, app: str, queue: AppQueue, setting: int | str) -> None:
        if not isinstance(setting, int):
            queue.unshare()
            queue.policy.configure(0, self._processes)
            return
        part = (setting + self._rank) // self._processes
        if self.table is not None:
            queue.shared = queue.shared or SharedLimit(self.table, app)
            queue.shared.configure(setting, self._processes, part)
        queue.policy.configure(max(1, part), self._processes, queue.shared)

    def backlog_reported(self, app: str, backlog: Backlog) -> None:
        gate = self.by_app.get(app)
        if gate is not None:
            gate.backlog_reported(backlog)

    def backlog_found(self, app: str, route: str, seconds: float) -> None:
        gate = self.by_app.get(app)
        if gate is not None:
            gate.queue.policy.backlog_found(self._clock.seconds(), seconds, route)
            gate.queue.advance_soon()

    def take_counts(self) -> dict[str, QueueCounts]:
        """Return the counts of the queues that were active since the last call."""
        counts = {app: gate.queue.take_counts() for app, gate in self.due.items()}
        self.due.clear()
        return counts
