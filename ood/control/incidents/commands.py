"""The commands that clean up after an intrusion."""

from __future__ import annotations

from collections.abc import Collection

import msgspec
from zope.interface import implementer

from ood.common.background import deferred
from ood.control.cluster import RemoteRequest
from ood.control.databases.open_steps import OpenSteps
from ood.control.incidents.secret_rotation import SecretRotation
from ood.control.machines import Machines
from ood.interfaces.incidents import IIncidentCommands
from ood.intrusions.service import IntrusionMonitor
from ood.model.security.incidents import DismissedAlerts, RotationResult


@implementer(IIncidentCommands)
class IncidentCommands:
    """The commands for incident response: dismiss intrusion alerts and rotate secrets."""

    def __init__(
        self,
        machines: Machines,
        intrusions: IntrusionMonitor,
        steps: OpenSteps,
        rotation: SecretRotation,
    ) -> None:
        self._machines = machines
        self._intrusions = intrusions
        self._steps = steps
        self._rotation = rotation

    @deferred
    async def dismiss_step(self, name: str, step: str) -> None:
        await self._steps.dismiss(name, step)

    @deferred
    async def dismiss(self, name: str, *, expected: bool, everywhere: bool) -> DismissedAlerts:
        alerts = await self._intrusions.dismiss(name, expected=expected)
        body = {"expected": expected, "everywhere": False}
        for machine in self._machines.others() if everywhere else ():
            request = RemoteRequest("POST", f"/apps/{name}/dismiss", body)
            alerts += msgspec.convert(
                await self._machines.ask(machine, request), DismissedAlerts
            ).signs
        return DismissedAlerts(signs=tuple(alerts))

    @deferred
    async def rotate_secrets(self, name: str, keep: Collection[str]) -> RotationResult:
        return await self._rotation.rotate(name, keep)
