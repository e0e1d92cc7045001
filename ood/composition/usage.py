"""Connects the record of usage to the subsystems that measure apps."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime
from twisted.internet.threads import deferToThread

from ood.common.paths import USAGE_FILE
from ood.composition.foundation import SharedResources
from ood.composition.records import RecordsSubsystem
from ood.composition.runtime import RuntimeSubsystem
from ood.control.housekeeping.storage import StorageReports
from ood.errors import NotFoundError
from ood.interfaces import IApps, IStore
from ood.model.monitoring.conditions import DOWN
from ood.model.status import AppStatus
from ood.proxysupervisor.supervisor import ProxySupervisor
from ood.traffic.usage.book import Availability
from ood.traffic.usage.recorder import DiskSizes, UsageRecorder, UsageSources

REPORT_SECONDS = 1.0
"""Time for a process to report its counts; one that is blocked for longer does so later."""
FAILED = frozenset({"errored", "waiting-restart", "stopped"})
"""States of an app that should run, but whose workers have ended."""


def availability_of(status: AppStatus, *, is_down: bool) -> Availability | None:
    """Return whether an app serves; None while its visitors wait for a start or a restart.

    :param is_down: whether monitoring has found that its visitors only get errors.
    """
    if not status.running or status.job is not None:
        return "out of service"
    if is_down:
        return "down"
    workers = status.workers
    if status.state in {"online", "asleep"} or any(one.state == "online" for one in workers):
        return "serving"
    return "down" if status.state in FAILED or any(one.restarts for one in workers) else None


async def _catch_up(
    clock: IReactorTime, runtime: RuntimeSubsystem, proxies: ProxySupervisor
) -> None:
    joined = (endpoint for app in runtime.monitor.long_running() for endpoint in app.joined())
    reports = [Deferred.fromCoroutine(endpoint.report_now(REPORT_SECONDS)) for endpoint in joined]
    reports += (report.addTimeout(REPORT_SECONDS, clock) for report in proxies.report_usage())
    await DeferredList(reports, consumeErrors=True)


async def _measure_disk(storage: StorageReports, name: str) -> DiskSizes | None:
    measured = await storage.measured(name)
    if measured.measured is None:
        return None
    sizes = {use.kind: use.bytes for use in measured.uses}
    databases, snapshots = sizes.pop("databases", 0), sizes.pop("snapshots", 0)
    return sum(sizes.values()), None if measured.error else databases, snapshots


def make_usage_recorder(
    base: SharedResources,
    store: IStore,
    apps: IApps,
    *,
    records: RecordsSubsystem,
    runtime: RuntimeSubsystem,
    proxies: ProxySupervisor,
    storage: Callable[[], StorageReports],
) -> UsageRecorder:
    def read() -> Mapping[str, int]:
        proxies.read_retired_usage()
        return runtime.cpu.read_all()

    def availability(name: str) -> Availability | None:
        try:
            if store.document.app(name).maintenance is not None:
                return "out of service"
            status = apps.find(name).status()
        except NotFoundError:
            return None
        return availability_of(status, is_down=records.problems.condition(name) == DOWN)

    journal = records.rename_journal
    sources = UsageSources(
        traffic=records.traffic,
        catch_up=partial(_catch_up, base.clock, runtime, proxies),
        read=read,
        take_cpu_seconds=runtime.cpu.take,
        availability=availability,
        measure_disk=lambda name: _measure_disk(storage(), name),
        rename=lambda: journal.unfinished.rename if journal.unfinished else None,
    )
    return UsageRecorder(base.home.path / USAGE_FILE, base.clock, sources, deferToThread)
