"""Creates the monitors that explain why an app is failing, slow or leaking."""

from __future__ import annotations

from ood.composition.assembly import Subsystems
from ood.diagnostics.locations import LocationResolver
from ood.diagnostics.service import DiagnosticsService
from ood.model.monitoring.problems import ProblemSource


class DiagnosticsSubsystem:
    """The monitors of errors, slowness, leaks and new releases.

    :ivar sources: of problems, by name. Problem IDs are derived from these names, so they must not
        change.
    """

    def __init__(self, subsystems: Subsystems) -> None:
        self.service = DiagnosticsService(subsystems.store)
        self.sources: dict[str, ProblemSource] = {}
        self.locations = LocationResolver(
            subsystems.runtime.context, subsystems.store, subsystems.runtime.releases.placed
        )
