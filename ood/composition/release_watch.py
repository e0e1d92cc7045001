"""Creates the monitor of new releases."""

from __future__ import annotations

from ood.common.paths import BUILDS_DIRECTORY
from ood.composition.assembly import Subsystems
from ood.diagnostics.releases.monitor import ReleaseMonitor
from ood.diagnostics.releases.traffic import ReleaseTraffic
from ood.diagnostics.releases.watch import WatchDependencies
from ood.diagnostics.slowness.monitor import SlownessMonitor


def make_release_monitor(
    subsystems: Subsystems, traffic: ReleaseTraffic, slowness: SlownessMonitor
) -> ReleaseMonitor:
    """Create the monitor, and have it watch every deployment."""
    controller, records = subsystems.controller, subsystems.records
    deps = WatchDependencies(
        clock=records.problems.clock,
        store=subsystems.store,
        builds=subsystems.state.builds,
        locks=controller.locks,
        releases=subsystems.runtime.releases,
        traffic=traffic,
        rollback=controller.make_auto_rollback(records.actions),
        problems=records.problems.of_app,
        unanswered=lambda app: [finding.summary for finding in slowness.unanswered(app)],
    )
    monitor = ReleaseMonitor(deps, subsystems.base.home.path / BUILDS_DIRECTORY)
    controller.deployments.switched = monitor.watch
    return monitor
