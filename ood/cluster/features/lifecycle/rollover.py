"""Replaces the cluster's CA after a machine has left, because every member knows the CA's key.

Until then the removed machine could issue itself certificates that etcd accepts. Connections
between members aren't affected: they rely on pinned keys, see :mod:`ood.cluster.membership.tls`.
etcd reads its CAs only when it starts, so it is restarted on one machine after the other.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from datetime import datetime, timedelta

import msgspec
from cryptography import x509
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.api.members import MemberRoutes
from ood.api.requests import json_body
from ood.api.responses import WebRequest, json_response
from ood.api.router import Route, Router
from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.process import EtcdProcess
from ood.cluster.membership.identity import (
    CertificateAuthority,
    MemberIdentity,
    new_authority,
    public_key_pin,
)
from ood.cluster.membership.roster import REMOVED, Roster
from ood.common.background import BackgroundService
from ood.common.clock import PeriodicCall, to_rfc3339, wall_time
from ood.errors import OodError, UnavailableError
from ood.interfaces import IMembers, IReplicatedStore

TOPIC = "authority"
CURRENT_CA_KEY = "authority"
"""Key of the shared value that holds the current CA's pin, set by the first rollover."""
CHECK_SECONDS = 10.0
"""Interval of checks whether the CA has to be replaced, or was replaced without this machine."""
READY_SECONDS = 30.0
"""Time allowed for etcd to restart and regain quorum, which usually takes a second or two."""
LOCK_SECONDS = 45
"""The lock outlasts a restart of etcd, during which two machines have no quorum. If it didn't,
slow machines would begin again and again.
"""
PAUSE_SECONDS = 0.2
QUIET_SECONDS, QUIET_SECONDS_MAX = 1.0, 10.0
"""Quiet period after which all machines know of a removal, and the longest wait for one."""
JOINING = timedelta(minutes=5)
"""Time allowed for a new machine to start as a member; until then it trusts only the old CA."""


class CaReport(msgspec.Struct, frozen=True):
    """A member's report of the cluster CA that it currently uses.

    :ivar majority: whether the machine has a quorum, in which case its CA is current.
    """

    authority: CertificateAuthority
    majority: bool


def rollover_steps(
    old: CertificateAuthority, new: CertificateAuthority, others: Iterable[str]
) -> Iterator[CertificateAuthority]:
    """Yield the stages of a CA replacement: trust the new CA, sign with it, drop the old one.

    :param others: further CAs in use, if an earlier replacement was interrupted.
    """
    before = (old.certificate, *dict.fromkeys(one for one in others if one != old.certificate))
    yield msgspec.structs.replace(old, trusted=(*before[1:], new.certificate))
    yield msgspec.structs.replace(new, trusted=before)
    yield new


class CaRollover(BackgroundService):
    """Replaces the cluster's CA after a removal, because the removed machine knows its key.

    :param etcd: this machine's etcd.
    :param endpoint: its URL for clients.
    """

    log = Logger()

    def __init__(
        self,
        clock: IReactorTime,
        identity: MemberIdentity,
        roster: Roster,
        members: IMembers,
        shared: IReplicatedStore,
        *,
        client: EtcdClient,
        etcd: EtcdProcess,
        endpoint: str,
    ) -> None:
        super().__init__()
        self._clock = clock
        self._identity = identity
        self._roster = roster
        self._members = members
        self._shared = shared
        self._client = client
        self._etcd = etcd
        self._endpoint = endpoint
        self._periodic = PeriodicCall(clock, CHECK_SECONDS, self.check)
        self._current_pin = ""

    def mount(self, routes: MemberRoutes) -> None:
        """Add the routes that other machines call."""
        requests = ((Route("GET", "/"), self._get), (Route("PUT", "/"), self._put))
        routes.mount(TOPIC, Router(requests))

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self.on_stop(self._shared.watch(CURRENT_CA_KEY, self._replaced))
        self._periodic.start()
        self.on_stop(self._periodic.stop)

    def _replaced(self, values: Mapping[str, bytes | None]) -> None:
        self._current_pin = (values.get(CURRENT_CA_KEY) or b"").decode()

    def check(self) -> None:
        """Replace the CA, or fetch the others' CA, if that is due."""
        if self._background:
            return
        if not self._shared.quorum:
            self._background.run("requesting the cluster's CA", self._catch_up())
        elif self._roster.removed:
            self._background.run("replacing the cluster's CA", self._replace_later())
        elif self._is_behind():
            self._background.run("requesting the cluster's CA", self._catch_up_locked())

    def _is_behind(self) -> bool:
        """Whether this machine has missed a step of a rollover."""
        local = self._identity.shared_authority()
        return bool(self._current_pin) and (bool(local.trusted) or _pin(local) != self._current_pin)

    # -- all machines

    async def _replace_later(self) -> None:
        try:
            await self.replace()
        except OodError as error:
            self.log.info("replacing the cluster's CA is postponed: {error}", error=str(error))

    async def replace(self) -> None:
        """Replace the CA if a removed machine knows its key; wait until all machines switch.

        Machines that don't respond follow when they are back.

        :raises OodError: the rollover is impossible now; it will be retried.
        """
        async with self._roster.locked(LOCK_SECONDS) as lease:
            removed = await self._shared.read(REMOVED)
            if not removed or self._members.me not in self._members.machines:
                return
            self._check_joining(wall_time())
            await self._until_quiet()
            machines = self._responsive()
            known = [(await self._ask(machine)).authority for machine in machines]
            others = [one for found in known for one in (found.certificate, *found.trusted)]
            new = new_authority(wall_time())
            for step in rollover_steps(self._identity.shared_authority(), new, others):
                for machine in machines:
                    if not lease.held:
                        raise UnavailableError("this server has lost quorum")
                    await self._set(machine, step)
            await self._shared.put({**dict.fromkeys(removed), CURRENT_CA_KEY: _pin(new).encode()})
        self.log.info("the cluster has a new CA, which removed servers don't know")

    async def _until_quiet(self) -> None:
        """Wait until all machines know of the removal: restarts of etcd would delay that."""
        end, before = self._clock.seconds() + QUIET_SECONDS_MAX, 0
        while self._clock.seconds() < end:
            revision = (await self._client.newest(b"/")).header.revision
            if revision == before:
                return
            before = revision
            await deferLater(self._clock, QUIET_SECONDS)

    def _check_joining(self, now: datetime) -> None:
        for name, entry in self._roster.entries.items():
            if not entry.serials and entry.machine.joined > to_rfc3339(now - JOINING):
                raise UnavailableError(f"{name} is still joining")

    def _responsive(self) -> list[str]:
        """Return the machines that respond.

        :raises UnavailableError: too few respond for etcd to keep its quorum.
        """
        responsive = sorted(self._members.answering)
        if 2 * len(responsive) <= len(self._members.machines):
            raise UnavailableError("too few servers respond")
        return responsive

    async def _ask(self, machine: str) -> CaReport:
        """Ask a machine which CA it uses.

        :raises OodError: the machine is offline.
        """
        if machine == self._members.me:
            return self._known()
        found = await self._members.ask(machine, "GET", f"/cluster/{TOPIC}/")
        return msgspec.convert(found, CaReport)

    async def _set(self, machine: str, authority: CertificateAuthority) -> None:
        if machine == self._members.me:
            await self._adopt(authority)
            return
        body = msgspec.to_builtins(authority)
        try:
            await self._members.ask(
                machine, "PUT", f"/cluster/{TOPIC}/", body, seconds=2 * READY_SECONDS
            )
        except UnavailableError as error:
            self.log.warn("{machine} gets the new CA later: {error}", machine=machine, error=error)

    # -- this machine

    def _known(self) -> CaReport:
        return CaReport(self._identity.shared_authority(), self._shared.quorum)

    async def _catch_up_locked(self) -> None:
        """Catch up while no other machine replaces the CA."""
        async with self._roster.locked():
            if self._is_behind():
                await self._catch_up()

    async def _catch_up(self) -> None:
        """Adopt the other machines' CA, because their etcd rejects earlier ones."""
        local = self._identity.shared_authority()
        for machine in self._members.machines:
            if machine == self._members.me:
                continue
            try:
                found = await self._ask(machine)
            except OodError:  # it is away
                continue
            is_current = self._shared.quorum and _pin(found.authority) == self._current_pin
            is_other = (local.key, len(local.trusted)) != (
                found.authority.key,
                len(found.authority.trusted),
            )
            if is_other and (is_current or (found.majority and not self._shared.quorum)):
                await self._adopt(found.authority)
                return

    async def _adopt(self, authority: CertificateAuthority) -> None:
        """Switch to another CA, and wait until etcd has switched too.

        :raises UnavailableError: etcd doesn't reach a quorum in time.
        """
        self._identity.adopt(authority)
        self._roster.update_entry()
        self._etcd.maintain()
        await self._etcd.reload()
        end = self._clock.seconds() + READY_SECONDS
        while True:
            try:
                await self._client.newest(b"/", self._endpoint)
                return
            except UnavailableError:
                if self._clock.seconds() > end:
                    raise
            await deferLater(self._clock, PAUSE_SECONDS)

    async def _get(self, request: WebRequest) -> bytes:
        return json_response(request, 200, msgspec.to_builtins(self._known()))

    async def _put(self, request: WebRequest) -> bytes:
        await self._adopt(msgspec.convert(json_body(request), CertificateAuthority))
        return json_response(request, 200, {})


def _pin(authority: CertificateAuthority) -> str:
    return public_key_pin(
        x509.load_pem_x509_certificate(authority.certificate.encode()).public_key()
    )
