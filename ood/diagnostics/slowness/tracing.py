"""Traces an app: its workers, its databases and the server, all at once."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from contextlib import suppress
from dataclasses import dataclass

from twisted.internet.defer import Deferred, FirstError, gatherResults
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.common.speed import monitoring_speed
from ood.diagnostics.queries.core.summary import ObservedQuery
from ood.diagnostics.queries.observer import QueryObserver
from ood.diagnostics.slowness.contention import ContentionMeter
from ood.diagnostics.slowness.core.messages import Record, Stop
from ood.diagnostics.slowness.core.observation import Contention, Observation, ProcessTrace
from ood.diagnostics.slowness.profiles import Profiles, busiest_first
from ood.diagnostics.workers import NodeProcess, NoReplyError, ask, serving_workers
from ood.model.monitoring.profiles import CpuProfile
from ood.procmon.endpoints.joined import LoopStrain
from ood.procmon.monitor import ProcessMonitor

PROCESSES_MAX = 4
"""Processes to trace at once; the others run the same code."""
ROUTES_MAX = 8
"""Routes whose call sites are captured, which takes up to 50 ms for each."""
STARTING_SECONDS = 10.0
"""Time after a start in which loading code may block the event loop."""
PAUSE_MS_MAX = 200.0
"""Time for which starting the profiler may block a process that doesn't block itself for longer."""


@dataclass
class AppTracer:
    """Collects the measurements from which slowness is explained.

    :ivar clock: runs at the speed of the workers' own clocks.
    :ivar databases: returns the names of an app's database engines by port.
    """

    clock: IReactorTime
    monitor: ProcessMonitor
    profiles: Profiles
    queries: QueryObserver
    databases: Callable[[str], Mapping[int, str]]

    log = Logger()

    async def observe(self, app: str, routes: Collection[str], seconds: float) -> Observation:
        """Trace an app; the result has no suspects or routes yet."""
        processes = busiest_first(self.monitor, app)[:PROCESSES_MAX]
        workers = {one.worker for one in processes} or serving_workers(self.monitor, app)
        pids = [one.pid for one in processes] or [
            one.pid for worker in workers for one in worker.tree.alive()
        ]
        meter = ContentionMeter(pids, [one.tree.group for one in workers if one.tree.group])
        traces: list[tuple[ProcessTrace, CpuProfile | None]] = []
        queries: list[ObservedQuery] = []
        contention: list[Contention] = []

        async def trace(process: NodeProcess) -> None:
            order = Record(seconds, _pause_ms_max(process), tuple(routes)[:ROUTES_MAX])
            try:
                traces.append(await self.profiles.trace(app, process, order))
            except NoReplyError as error:
                self.log.info("can't trace a worker of {app}: {error!r}", app=app, error=error)

        async def sample() -> None:
            queries.extend(await self.queries.observe(app, seconds))

        work = [Deferred.fromCoroutine(part) for part in (sample(), *map(trace, processes))]
        work.append(deferLater(self.clock, seconds, lambda: contention.append(meter.read())))
        try:
            await gatherResults(work, consumeErrors=True)
        except FirstError as error:
            error.subFailure.raiseException()
        if profiles := [profile for _, profile in traces if profile]:
            self.profiles.keep(app, max(profiles, key=lambda profile: profile.busy_ms))
        return Observation(
            seconds=seconds,
            suspects=(),
            processes=[trace for trace, _ in traces],
            queries=queries,
            databases=self.databases(app),
            contention=contention[0],
        )

    async def interrupt(self, app: str) -> None:
        """End the recordings in an app's workers."""
        for process in busiest_first(self.monitor, app):
            with suppress(NoReplyError):
                await ask(process, Stop(), type(None))


def warm_strain(process: NodeProcess) -> list[LoopStrain]:
    """Return the recent reports of a busy event loop, except for those of its start."""
    warm = process.worker.answered + STARTING_SECONDS / monitoring_speed()
    return [report for report in process.endpoint.strain() if report.time > warm]


def _pause_ms_max(process: NodeProcess) -> float:
    """Return how long the profiler may block a process; 0 if its event loop hasn't been busy."""
    return max((max(report.lag, PAUSE_MS_MAX) for report in warm_strain(process)), default=0)
