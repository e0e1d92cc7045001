"""Cluster members in one process, connected over TLS on loopback."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from datetime import timedelta
from pathlib import Path
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ec import EllipticCurvePrivateKey
from twisted.application.service import MultiService
from twisted.internet import reactor
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.trial.unittest import TestCase

from ood.api.site import Api
from ood.cluster.features.channel import MemberChannel
from ood.cluster.membership.identity import CertificateAuthority, MemberIdentity, new_authority
from ood.common.clock import MonotonicClock, wall_time
from ood.errors import OodError
from ood.model.cluster.members import Machine
from ood.testing.controller import MemoryController
from tests.support.cluster import SharedValues
from tests.support.ports import free_ports
from tests.support.turns import turn

ADDRESS = "127.0.0.1"


class Member:
    """One cluster machine.

    :param shared: the cluster's shared values.
    :param ahead: clock offset at the time its certificate was created.
    :ivar welcomed: machines that it has admitted.
    :ivar failure: if set, raised whenever a machine tries to join.
    """

    def __init__(
        self,
        directory: Path,
        name: str,
        shared: SharedValues,
        authority: CertificateAuthority,
        machine: Machine | None = None,
        key: EllipticCurvePrivateKey | None = None,
        ahead: timedelta = timedelta(0),
        clock: IReactorTime | None = None,
    ) -> None:
        self.directory = directory / name
        self.machine = machine or Machine(name=name, address=ADDRESS, port=free_ports(1)[0])
        self.identity = MemberIdentity.establish(
            self.directory,
            name,
            self.machine.address,
            authority=authority,
            key=key,
            now=lambda: wall_time() + ahead,
        )
        self.failure: OodError | None = None
        self.clock = clock or MonotonicClock(reactor)
        self.controller = MemoryController()
        self.token = f"token-of-{name}-0123456789"
        self.api = Api(self.controller, self.token)
        self.welcomed: list[Machine] = []
        self.channel = MemberChannel(
            reactor,
            self.clock,
            self.directory,
            self.machine,
            shared=shared,
            identity=self.identity,
        )
        self.members = self.channel.members
        self.service = MultiService()
        members, self.port = self.channel.services(self.api, self._prepare_join)
        for service in (members, self.port):
            service.setServiceParent(self.service)

    async def _prepare_join(self, machine: Machine) -> Mapping[str, Any]:
        if self.failure is not None:
            raise self.failure
        self.welcomed.append(machine)
        return {"welcomed by": self.machine.name}

    def start(self) -> None:
        self.service.startService()

    def stop(self) -> Deferred[None]:
        return self.service.stopService()

    async def invite(self) -> str:
        return str(await self.channel.invitations.invite())


async def until(condition: Callable[[], object]) -> None:
    """Spin the reactor until ``condition()`` is true or trial's timeout expires."""
    while not condition():
        await turn()


class ChannelCase(TestCase):
    """Base for tests whose machines share values in memory and talk over real TLS."""

    timeout = 60

    def setUp(self) -> None:
        self.shared = SharedValues()
        self.authority = new_authority(wall_time())
        self.directory = Path(self.mktemp()).absolute()
        self.started: list[Member] = []

    async def _stop(self) -> None:
        for member in self.started:
            if member.service.running:
                await member.stop()

    def tearDown(self) -> Deferred[None]:
        return Deferred.fromCoroutine(self._stop())

    def make(
        self,
        name: str,
        machine: Machine | None = None,
        key: EllipticCurvePrivateKey | None = None,
        **options: Any,
    ) -> Member:
        member = Member(self.directory, name, self.shared, self.authority, machine, key, **options)
        self.started.append(member)
        return member

    def again(self, member: Member) -> Member:
        """Restart a stopped machine."""
        started = self.make(member.machine.name, member.machine, member.identity.key)
        started.start()
        return started

    async def start(self, *names: str) -> list[Member]:
        """Start a cluster of machines with these names."""
        members = [self.make(name) for name in names]
        for member in members:
            if self.started[0] is not member:
                await self.started[0].channel.roster.add(member.machine, member.identity.pin)
            member.start()
        return members

    async def fails(self, kind: type[OodError], work: Any) -> OodError:
        return await self.assertFailure(Deferred.fromCoroutine(_wait(work)), kind)


async def _wait(work: Any) -> Any:
    return await work
