"""Updating a service that refuses while one of its workers starts or drains."""

from __future__ import annotations

import io
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.task import Clock
from twisted.trial.unittest import SynchronousTestCase

from ood.cli.connection.access import ApiError
from ood.cli.connection.requests import Request
from ood.cli.console.output import Output
from ood.cli.server import switchover
from ood.cli.session import Invocation
from ood.errors import ConflictError


class BusyServiceTests(SynchronousTestCase):
    def setUp(self) -> None:
        self.clock, self.busy = Clock(), True
        self.done: list[str] = []
        self.patch(switchover, "find_access", lambda _home: None)
        self.patch(switchover, "connect", lambda _reactor, _access: self)
        self.patch(switchover, "MonotonicClock", lambda _reactor: self.clock)
        self.patch(switchover, "deferLater", self.later)
        self.patch(switchover, "run_coroutine", self.run_switch)
        invocation = Invocation(Output(io.StringIO(), io.StringIO()), home=self.mktemp())
        switchover.bring_up(invocation, lambda: self.done.append("restarted"), True)

    def later(self, _reactor: object, seconds: float) -> Deferred[None]:
        waiter: Deferred[None] = Deferred()
        self.clock.callLater(seconds, waiter.callback, None)
        return waiter

    def run_switch(self, switch: Any) -> None:
        self.switching: Deferred[None] = Deferred.fromCoroutine(switch())

    async def ask(self, request: Request[object], timeout: float | None) -> Any:
        if request.path == "/renew":
            if self.busy:
                raise ApiError({"code": ConflictError.code, "message": "worker 0 of shop is busy"})
            self.done.append("renewed")
        return {"apps": []}

    def test_request_is_repeated_until_the_service_accepts_it(self) -> None:
        self.clock.pump([1] * 60)
        self.busy = False
        self.clock.pump([1] * 60)
        self.successResultOf(self.switching)
        self.assertEqual(self.done, ["renewed"])

    def test_service_that_keeps_refusing_is_left_running(self) -> None:
        """A service that keeps refusing is left running, and the error names the worker."""
        self.clock.pump([1] * 200)
        error = self.failureResultOf(self.switching, ApiError).value
        self.assertIn("worker 0 of shop", error.message)
        self.assertEqual(self.done, [])
