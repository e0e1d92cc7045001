"""The commands that clean up after a break-in."""

from __future__ import annotations

from collections.abc import Collection

import msgspec
from zope.interface import implementer

from ood.common.background import deferred
from ood.control.cluster import RemoteRequest
from ood.control.incidents.secret_rotation import SecretRenewal
from ood.control.machines import Machines
from ood.interfaces.breakins import IBreakIns
from ood.intrusions.service import Intrusions
from ood.model.security.incidents import Dismissed, Renewal


@implementer(IBreakIns)
class BreakIns:
    def __init__(self, machines: Machines, intrusions: Intrusions, renewal: SecretRenewal) -> None:
        self._machines = machines
        self._intrusions = intrusions
        self._renewal = renewal

    @deferred
    async def dismiss(self, name: str, *, expected: bool, everywhere: bool) -> Dismissed:
        signs = await self._intrusions.dismiss(name, expected=expected)
        body = {"expected": expected, "everywhere": False}
        for machine in self._machines.others() if everywhere else ():
            request = RemoteRequest("POST", f"/apps/{name}/dismiss", body)
            signs += msgspec.convert(await self._machines.ask(machine, request), Dismissed).signs
        return Dismissed(signs=tuple(signs))

    @deferred
    async def renew_secrets(self, name: str, keep: Collection[str]) -> Renewal:
        return await self._renewal.renew(name, keep)
