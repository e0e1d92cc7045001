"""A recovered cluster's side of the members that it has left behind."""

from __future__ import annotations

from contextlib import suppress
from datetime import timedelta
from typing import Any, NamedTuple

import msgspec
from twisted.internet.defer import Deferred, gatherResults
from twisted.internet.task import deferLater

from ood.api.requests import json_body
from ood.api.responses import WebRequest
from ood.api.router import Route, Router
from ood.cluster.features.channel import MemberChannel
from ood.cluster.features.databases import SETTLED_PATH
from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.lifecycle.superseded import SupersededCluster, read_superseded
from ood.cluster.membership.client import (
    WORK_SECONDS_MAX,
    ConnectionBrokenError,
    UnreachableError,
    temporary_client,
)
from ood.cluster.membership.members import POLL_SECONDS, member_endpoint
from ood.cluster.membership.probe import ANSWER_SECONDS, ProbeVerdict, probe_membership
from ood.cluster.membership.recovery_proof import PROOFS_PATH, TOPIC, RecoveryProof
from ood.cluster.membership.roster import RosterEntry
from ood.cluster.membership.standing import StandingMonitor
from ood.cluster.membership.tls import pin_of_peer
from ood.common.background import BackgroundService, wait_shielded, with_plain_cancellation
from ood.common.clock import wall_time
from ood.errors import ConflictError, NotFoundError, OodError, Remedy, UnavailableError
from ood.interfaces import IClusterAdmin
from ood.model.cluster.recovery import readmit_remedy
from ood.model.monitoring.problems import Trouble

INVITATION_PATH = f"{PROOFS_PATH}/invitation"
CHECK_SECONDS = 5.0
"""Interval between attempts to reach the old members."""
SEARCH_TIME = timedelta(days=30)
"""After this, a silent member's address may be somebody else's; it can still ask by itself."""
RESTART_SECONDS = 60.0
"""Time for a member to restart ood, as a passive one or in this cluster."""
SETTLE_SECONDS = 60.0
"""Further time for it to stop its former standbys, and to set their data aside."""


class _OldMember(NamedTuple):
    entry: RosterEntry
    cluster: SupersededCluster


class OldMembers(BackgroundService):
    """Gives old members the proof of a recovery, reports those that return, and readmits them."""

    def __init__(
        self,
        deps: FeatureDependencies,
        channel: MemberChannel,
        standing: StandingMonitor,
        admin: IClusterAdmin,
    ) -> None:
        super().__init__()
        self._reactor, self._clock, self._members = deps.reactor, deps.clock, channel.members
        self._standing, self._admin = standing, admin
        self._clusters = read_superseded(deps.home)
        self._has_asked: set[str] = set()
        self._returning: set[str] = set()
        self._is_passive: dict[str, bool | None] | None = None if self._clusters else {}
        routes = [(Route("GET", "/"), self._proofs), (Route("POST", "/"), self._receive)]
        channel.routes.mount(TOPIC, Router(routes))
        for_guests = Router([(Route("GET", PROOFS_PATH), self._proofs)])
        channel.guests.update({pin: for_guests for old in self._clusters for pin in old.pins})

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        if self._clusters:
            self._background.run("looking for old members", self._keep_looking())

    async def _proofs(self, request: WebRequest) -> object:
        self._has_asked.add(pin_of_peer(request.channel.transport))
        return [cluster.proof for cluster in self._clusters]

    async def _receive(self, request: WebRequest) -> object:
        self._standing.consider(msgspec.convert(json_body(request), RecoveryProof))
        return {"passive": False}

    @property
    def _outside(self) -> dict[str, _OldMember]:
        addresses = {machine.address for machine in self._members.machines.values()}
        return {
            name: _OldMember(entry, cluster)
            for cluster in self._clusters
            for name, entry in cluster.members.items()
            if entry.machine.address not in addresses and name != self._members.me
        }

    # -- monitoring

    async def _keep_looking(self) -> None:
        while self.running:
            sought = {name: old for name, old in self._outside.items() if self._is_sought(old)}
            told = [Deferred.fromCoroutine(self._tell(old)) for old in sought.values()]
            states = await with_plain_cancellation(gatherResults(told, consumeErrors=True))
            self._is_passive = dict(zip(sought, states, strict=True))
            if self.running:  # a cancelled request may fail with another error
                await deferLater(self._clock, CHECK_SECONDS)

    def _is_sought(self, old: _OldMember) -> bool:
        """Whether to look for a member. The others leave that to the one that has recovered."""
        recovery = old.cluster.proof.recovery
        if recovery.machine in self._members.answering - {self._members.me}:
            return False
        return wall_time() < recovery.time + SEARCH_TIME or old.entry.pin in self._has_asked

    async def _tell(self, old: _OldMember) -> bool | None:
        """Send the proof; return whether the member is passive, or None if it isn't there."""
        tcp = member_endpoint(self._reactor, old.entry.machine)
        verdict = await probe_membership(self._clock, tcp, old.cluster.tls({old.entry.pin}))
        if verdict is not ProbeVerdict.ACCEPTS:
            return False if verdict is ProbeVerdict.REFUSES else None
        try:
            answer = await self._post(old, PROOFS_PATH, old.cluster.proof, ANSWER_SECONDS)
        except OodError as error:
            return None if isinstance(error, UnreachableError) else False
        return bool(answer["passive"])

    async def _post(self, old: _OldMember, path: str, body: object, seconds: float) -> Any:
        machine, tls = old.entry.machine, old.cluster.tls({old.entry.pin})
        tcp = member_endpoint(self._reactor, machine)
        async with temporary_client(self._reactor, self._clock, tcp, tls) as client:
            return await client.ask(machine.name, "POST", path, body, seconds)

    def __call__(self) -> list[Trouble] | None:
        if self._is_passive is None:
            return None
        outside = [
            _passive(name, self._members.me) if is_passive else _active(name)
            for name in self._outside
            if (is_passive := self._is_passive.get(name)) is not None
            if name not in self._returning
        ]
        return [*outside, *map(_returning, sorted(self._returning))]

    # -- the command

    async def readmit(self, name: str) -> None:
        """Invite a passive member, and wait until it lists the data that only it has."""
        if name not in self._outside and name not in self._members.machines:
            raise NotFoundError(
                f"this server has not recovered from a cluster with {name}",
                (
                    "repeat the command on the server that has",
                    Remedy("to add a new server", "ood cluster invite"),
                ),
            )
        await wait_shielded(self._background.start(self._take_back(name)))

    async def _take_back(self, name: str) -> None:
        self._returning.add(name)
        try:
            if old := self._outside.get(name):
                await self._invite(name, old)
            deadline = self._clock.seconds() + RESTART_SECONDS + SETTLE_SECONDS
            while not await self._is_settled(name):
                if self._clock.seconds() > deadline:
                    is_online = name in self._members.answering
                    what = "finished checking its data" if is_online else "come online"
                    hint = Remedy(f"on {name}, see", "ood problems")
                    raise UnavailableError(f"{name} hasn't {what} in this cluster", hint)
                await deferLater(self._clock, POLL_SECONDS)
        finally:
            self._returning.discard(name)

    async def _is_settled(self, name: str) -> bool:
        if name not in self._members.answering:
            return False
        try:
            return bool(await self._members.ask(name, "GET", SETTLED_PATH, seconds=ANSWER_SECONDS))
        except OodError as error:  # the last release has no such route
            return not isinstance(error, UnavailableError)

    async def _invite(self, name: str, old: _OldMember) -> None:
        deadline = self._clock.seconds() + RESTART_SECONDS
        while not (is_passive := await self._tell(old)):  # it may be booting, or restarting ood
            if self._clock.seconds() < deadline:
                await deferLater(self._clock, POLL_SECONDS)
            elif is_passive is None:
                anew = Remedy("if it has left or was reinstalled", "ood cluster invite")
                raise UnavailableError(f"{name} doesn't respond", (f"start {name} first", anew))
            else:
                raise ConflictError(f"{name} is not passive", _active(name).remedies)
        invitation = await self._admin.invite()
        with suppress(ConnectionBrokenError):  # it restarts ood
            await self._post(old, INVITATION_PATH, invitation, WORK_SECONDS_MAX)


def _passive(name: str, me: str) -> Trouble:
    return Trouble(
        kind="old_member",
        subject=name,
        topic="passive",
        cause=f"{name} is back, but the cluster was recovered without it. It is passive, and may "
        "have data that the cluster lacks.",
        remedies=(readmit_remedy(name, me),),
    )


def _returning(name: str) -> Trouble:
    """Continue the problem of a passive member until that lists its own."""
    cause = f"{name} is being taken back, and may have data that the cluster lacks."
    return Trouble(kind="old_member", subject=name, topic="passive", cause=cause)


def _active(name: str) -> Trouble:
    return Trouble(
        kind="old_member",
        subject=name,
        topic="active",
        cause=f"{name} is still in the old cluster, and may run the same apps on other data: its "
        "ood is older, or that cluster has removed this server.",
        remedies=(Remedy(f"upgrade ood on {name}, or run there", "sudo systemctl stop ood"),),
        after_seconds=RESTART_SECONDS,
    )
