"""Asks an app's workers for the errors of failed requests; see ``preload/errors.cjs``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Annotated

import msgspec
from msgspec import Meta
from twisted.internet.defer import gatherResults

from ood.common.background import deferred, with_plain_cancellation
from ood.diagnostics.errors.core.captures import SAMPLES, FailedCall, RouteCapture
from ood.diagnostics.errors.core.stacks import parse_frames, parse_stack_traces
from ood.diagnostics.errors.recorder import ErrorRecorder
from ood.diagnostics.locations import LocationResolver, own_location
from ood.diagnostics.workers import NodeProcess, NoReplyError, ask
from ood.traffic.routes.statistics import RouteStatistics

LEASE_SECONDS = 20.0
"""Time after which a worker ends a capture that ood hasn't renewed."""
REPLY_SECONDS = 5.0
"""A worker that takes longer has a blocked event loop, or an older preload module."""
ERRORS_MAX = 9
"""Errors of one request; like the limits below, it must match the preload module."""

_Text = Annotated[str, Meta(max_length=8192)]


class Capture(msgspec.Struct, tag="errors.capture"):
    """Starts, renews or, without routes, ends a capture.

    :ivar routes: for each, whether to pause on exceptions.
    """

    routes: Mapping[str, bool]
    seconds: float = LEASE_SECONDS


class FailedRequest(msgspec.Struct, rename="camel"):
    """A request that was answered with a server error.

    :ivar errors: stack traces that were thrown, rejected or logged during it, in this order.
    :ivar origin: the stack of the code that began the response.
    """

    method: _Text
    path: _Text
    status: Annotated[int, Meta(ge=500, le=999)]
    errors: Annotated[list[_Text], Meta(max_length=ERRORS_MAX)]
    origin: _Text
    with_exceptions: bool
    calls: Annotated[tuple[FailedCall, ...], Meta(max_length=3)] = ()


class Captured(msgspec.Struct):
    """The failed requests since the previous call."""

    requests: Annotated[list[FailedRequest], Meta(max_length=15)]


@dataclass(frozen=True)
class ErrorCapturer:
    """Runs captures in workers, and records what they find."""

    processes: Callable[[str], Sequence[NodeProcess]]
    routes: RouteStatistics
    recorder: ErrorRecorder
    locations: LocationResolver

    async def poll(self, app: str, release: str, captures: Mapping[str, RouteCapture]) -> None:
        """Have a release's workers run just these captures, and add their results so far."""
        request = Capture({route: capture.wants_exceptions for route, capture in captures.items()})
        failures: list[FailedRequest] = []

        @deferred
        async def collect(process: NodeProcess) -> None:
            with suppress(NoReplyError):
                reply = await ask(process, request, Captured, seconds=REPLY_SECONDS)
                failures.extend(reply.requests)

        asked = [collect(one) for one in self.processes(app) if one.release == release]
        await with_plain_cancellation(gatherResults(asked, consumeErrors=True))
        taken: Counter[str] = Counter()
        for failed in failures:
            route = self.routes.route_of(app, failed.method, failed.path)
            taken[route] += 1
            if route in captures and taken[route] <= SAMPLES:
                await self._record(app, release, route, captures[route], failed)

    async def _record(
        self, app: str, release: str, route: str, capture: RouteCapture, failed: FailedRequest
    ) -> None:
        traces = [(trace, 1) for text in failed.errors for trace in parse_stack_traces(text)]
        groups = await self.recorder.add(app, release, traces[-ERRORS_MAX:], route)
        capture.add(groups, with_exceptions=failed.with_exceptions)
        capture.calls = failed.calls
        if failed.with_exceptions and not any(group.location for group in groups):
            frames = parse_frames(failed.origin.split("\n"))
            (stack,) = await self.locations.resolve(app, release, [frames])
            capture.response = (failed.status, own_location(stack))
