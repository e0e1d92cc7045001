"""How long a draining worker waits for its sticky clients."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.common.clock import Condition
from ood.interfaces import Backend
from ood.model.document import App
from ood.procmon.endpoints.pool import EndpointPool
from ood.procmon.workers.shutdown import VISIT_SECONDS, serve_sticky_clients


@dataclass
class _Member:
    backend: Backend


@dataclass
class _AppContext:
    settings: App
    pool: EndpointPool
    changes: Condition

    @property
    def has_others(self) -> bool:
        return self.settings.running


class LingerTests(SynchronousTestCase):
    """A draining worker with two processes."""

    def setUp(self) -> None:
        self.clock = Clock()
        self.clock.advance(1000)
        self.workers = [Backend("app", 0, accepting=False) for _ in range(2)]
        self.exited = False

    def begin(self, sticky: str = "cookie", *, running: bool = True) -> Deferred[None]:
        app = App(cwd="/", port=3001, sticky=sticky, running=running)
        context: Any = _AppContext(app, EndpointPool(), Condition(self.clock))
        endpoints: Any = [_Member(worker) for worker in self.workers]
        deadline = self.clock.seconds() + 100
        return Deferred.fromCoroutine(
            serve_sticky_clients(context, endpoints, lambda: self.exited, deadline)
        )

    def visit(self) -> None:
        self.workers[1].visited = self.clock.seconds()

    def pass_seconds(self, seconds: float) -> None:
        self.clock.pump([0.1] * int(seconds / 0.1))

    def test_worker_does_not_linger_without_sticky_clients(self) -> None:
        for sticky in ("off", "ip", "cookie"):
            self.successResultOf(self.begin(sticky))
        self.visit()
        self.successResultOf(self.begin("ip"))

    def test_worker_serves_its_clients_until_they_are_quiet(self) -> None:
        """The worker keeps serving its clients until they have been quiet for a while."""
        self.visit()
        waiting = self.begin()
        for _ in range(4):
            self.pass_seconds(VISIT_SECONDS - 0.5)
            self.assertTrue(all(one.lingers for one in self.workers))
            self.assertNoResult(waiting)
            self.visit()
        self.pass_seconds(VISIT_SECONDS + 0.5)
        self.successResultOf(waiting)
        self.assertFalse(any(one.lingers for one in self.workers))

    def test_a_long_poll(self) -> None:
        """A request in progress keeps the worker lingering, as in a long poll."""
        self.workers[0].busy = 1
        waiting = self.begin()
        self.pass_seconds(60)
        self.assertNoResult(waiting)
        self.workers[0].busy = 0
        self.pass_seconds(0.2)
        self.successResultOf(waiting)

    def test_lingering_ends_in_time_for_the_drain(self) -> None:
        """Lingering ends early enough to leave time for the drain, even if clients remain."""
        self.workers[0].busy = 1
        waiting = self.begin()
        self.pass_seconds(79)
        self.assertNoResult(waiting)
        self.pass_seconds(2)
        self.successResultOf(waiting)

    def test_stopped_app_does_not_linger(self) -> None:
        """A stopped app doesn't linger, and lingering ends when the process exits."""
        self.workers[0].busy = 1
        self.successResultOf(self.begin(running=False))
        waiting = self.begin()
        self.assertNoResult(waiting)
        self.exited = True
        self.pass_seconds(0.2)
        self.successResultOf(waiting)
