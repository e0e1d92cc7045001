"""Compares clocks, versions, certificates and addresses of the machines."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime, timedelta
from pathlib import Path
from typing import Any

import msgspec
from cryptography import x509
from twisted.internet.defer import Deferred, gatherResults

import ood
from ood.api.responses import WebRequest, json_response
from ood.cluster.features.view.fanout import FanoutClient
from ood.cluster.features.view.merge import Plain
from ood.common.clock import to_rfc3339, wall_time
from ood.model.cluster.members import ClusterStatus
from ood.net.interfaces import machine_addresses

MACHINES_PATH = "/machines"
VERSION_PATH = "/version"


class MachineCheckup:
    """Collects each member's version, clock offset, certificate expiry and addresses.

    :param certificate: the file with this machine's certificate for the others.
    """

    def __init__(
        self,
        others: FanoutClient,
        certificate: Path,
        now: Callable[[], datetime] = wall_time,
    ) -> None:
        self._others = others
        self._certificate = certificate
        self._now = now

    def _here(self) -> Plain:
        """Return this machine's state."""
        certificate = x509.load_pem_x509_certificate(self._certificate.read_bytes())
        return {
            "name": self._others.me,
            "version": ood.__version__,
            "time": to_rfc3339(self._now()),
            "certificateNotAfter": to_rfc3339(certificate.not_valid_after_utc),
            "addresses": sorted(machine_addresses()),
        }

    async def here(self, request: WebRequest) -> bytes:
        """Respond to another machine with this machine's state."""
        return json_response(request, 200, self._here())

    async def everywhere(self, request: WebRequest) -> bytes:
        """Respond with the state of every reachable machine."""
        names = self._others.all_names()
        asked = [Deferred.fromCoroutine(self.state_with_clock_offset(name)) for name in names]
        reports = dict(zip(names, await gatherResults(asked), strict=True))
        reports[self._others.me] = {**self._here(), "clockAheadMs": 0}
        known = self._others.summary()
        machines = [{**one, **reports.get(one["name"], {})} for one in known["machines"]]
        return json_response(request, 200, {**known, "machines": machines})

    async def refreshed(self, status: ClusterStatus) -> ClusterStatus:
        """Update a cluster's status by querying its machines now.

        Otherwise a failed machine would only be noticed several seconds later.
        """
        answered = await self._others.ask(VERSION_PATH, self._others.all_names())
        machines = tuple(
            msgspec.structs.replace(
                one,
                answering=one.answering and (one.here or one.name in answered),
                troubles=self._others.problems(one.name),
            )
            for one in status.machines
        )
        return msgspec.structs.replace(status, machines=machines)

    async def state_with_clock_offset(self, name: str) -> dict[str, Any]:
        """Return a machine's state with its clock offset; empty if it doesn't respond."""
        before = self._now()
        found = (await self._others.ask(MACHINES_PATH, [name])).get(name)
        if found is None:
            return {}
        theirs = datetime.fromisoformat(found["time"].replace("Z", "+00:00"))
        between = before + (self._now() - before) / 2
        return {**found, "clockAheadMs": (theirs - between) // timedelta(milliseconds=1)}
