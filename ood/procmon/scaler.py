"""Scales each app's number of workers with its load."""

from __future__ import annotations

from collections.abc import Callable, Iterable

from twisted.internet.interfaces import IReactorTime

from ood.common.clock import PeriodicCall
from ood.procmon.app import NodeApp
from ood.procmon.core.scaling import SAMPLE_SECONDS, AppLoad, ScalingPolicy
from ood.procmon.endpoints.joined import JoinedEndpoint
from ood.system.machine import WORKER_BYTES_MIN, FreeResources


class Autoscaler(PeriodicCall):
    """Periodically adjusts each app's number of workers to its load.

    :param machine: returns the resources for new workers.
    """

    def __init__(
        self,
        clock: IReactorTime,
        apps: Callable[[], Iterable[NodeApp]],
        machine: Callable[[], FreeResources],
    ) -> None:
        self._apps = apps
        self._machine = machine
        super().__init__(clock, SAMPLE_SECONDS, self._check)
        self._scaling = ScalingPolicy()

    def _check(self) -> None:
        awake = {app.name: app for app in list(self._apps()) if app.wanted}
        for app in awake.values():
            if app.settings.worker_count() > 1:  # a worker may be waiting at its gate
                app.check_data_files()
        ranged = [app for app in awake.values() if _has_range(app)]
        if not ranged:
            return
        for app in ranged:
            _, most = app.size.range
            if app.wanted < most and app.is_online and not _reports(app):
                app.resize(most, "ood can't measure the workers' load without its preload module")
        loads = [_load(app) for app in awake.values()]
        machine = self._machine()
        for change in self._scaling.observe(loads, machine.cores, machine.free_bytes):
            awake[change.name].resize(change.workers, change.reason)


def _has_range(app: NodeApp) -> bool:
    least, most = app.size.range
    return max(least, 1) < most


def _reports(app: NodeApp) -> bool:
    return any(worker.mode == "guard" for worker in app.workers)


def _load(app: NodeApp) -> AppLoad:
    """Return an app's load, with fixed limits while its number of workers is changing."""
    workers = app.wanted
    least, most = app.size.range
    joined = [endpoint for endpoint in app.pool.sockets if isinstance(endpoint, JoinedEndpoint)]
    if not joined or not app.is_online or app.restarting:
        least = most = workers
    queued = app.context.traffic.queue_report(app.name).queued
    return AppLoad(
        app.name,
        workers,
        least,
        most,
        loops=len(joined),
        busy=sum(endpoint.utilization for endpoint in joined),
        waiting=queued + sum(endpoint.backend.waiting for endpoint in joined),
        worker_bytes=max([WORKER_BYTES_MIN, *(int(endpoint.stats.rss) for endpoint in joined)]),
    )
