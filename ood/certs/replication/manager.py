"""The certificate manager of a machine in a cluster: one machine at a time orders for all."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path
from uuid import uuid4

import msgspec
from twisted.internet.defer import Deferred, fail
from twisted.internet.task import deferLater

from ood.certs.context import CertificateContext
from ood.certs.core.schedule import RenewalState, renewal_state
from ood.certs.fromfiles import FileCertificate
from ood.certs.manager import CertificateManager
from ood.certs.replication.challenges import ClusterChallenges, ClusterResponder
from ood.certs.replication.directory import ReplicatedDirectory
from ood.certs.replication.files import DIRECTORY, ReplicatedCertificates
from ood.certs.store import host_from_stem
from ood.common.background import Background
from ood.common.waiting import Waiters
from ood.errors import UnavailableError
from ood.interfaces import Certificate, IMembers, IReplicatedStore, Lease
from ood.model.status import CertificateStatus

PREFIX = "certs/"
ANSWERS = "answers/"
FILES = "files/"
ORDERING = "ordering"
"""Key of the machine that orders."""
LEASE_CHECK_SECONDS = 1.0
"""Interval at which the ordering machine checks that it still holds the lease."""
BACKOFF_SECONDS = 60.0
"""Time for which a machine that can't order lets others try."""
NO_QUORUM = "no certificates are ordered while the cluster has no quorum"


Ask = Callable[[str, str, str], "Deferred[CertificateStatus]"]
"""``ask(machine, action, name)`` has another machine ``renew`` or ``revoke`` a certificate."""


@dataclass(frozen=True)
class ClusterDependencies:
    """The cluster services that certificate replication needs.

    :ivar agreed: the file with the last common version.
    :ivar has: whether an IP address belongs to a member of the cluster.
    """

    store: IReplicatedStore
    members: IMembers
    agreed: Path
    ask: Ask
    has: Callable[[str], bool]


class IssuingServer(msgspec.Struct, frozen=True):
    """The cluster member whose turn it is to order certificates from the CA.

    :ivar turn: unique for each turn.
    :ivar problem: why it can't order, although it is its turn.
    """

    machine: str
    turn: str
    problem: str = msgspec.field(default="", name="trouble")


class ClusterCertificateManager(CertificateManager):
    """Serves the certificates of all machines, and orders them while it holds the lease."""

    def __init__(self, deps: ClusterDependencies, context: CertificateContext) -> None:
        self._replicated_files = ReplicatedCertificates(context.directory / DIRECTORY)
        super().__init__(context)
        self.ordering = False
        self._clock = clock = context.clock
        self._deps, self._store, self._members = deps, deps.store, deps.members
        self._me = deps.members.me
        self._turn: IssuingServer | None = None
        self._replica = ReplicatedDirectory(
            self.directory, deps.agreed, clock, self._put_under(FILES), self._reload
        )
        self._answers = ClusterChallenges(
            self._me, self._reachable, clock, self.responders, self._put_under(ANSWERS)
        )
        self.responders = tuple(
            ClusterResponder(one.challenge_type, self._answers) for one in self.responders
        )
        self._changed = Waiters()
        self._turns = Background()
        self._unwatch: Callable[[], None] = lambda: None

    def from_files(self) -> Mapping[str, FileCertificate]:
        """Return user-supplied certificates by name, whichever machine has their files."""
        return {**self._replicated_files.certificates, **self.file_certificates.certificates}

    def replicated(self) -> Deferred[None]:
        """Fire when stored data is replicated to a quorum of the machines.

        Fails with :class:`~ood.errors.UnavailableError` if there is no quorum.
        """
        if not self._store.quorum:
            reason = "this server has no quorum"
            return fail(UnavailableError(reason, "nothing can be changed until quorum returns"))
        return self._replica.save()

    def order_problem(self, name: str) -> str:
        """Return why no certificate can be ordered; lack of quorum counts once it is due."""
        issued = self.issued.by_name.get(name)
        validity = None if issued is None else issued.leaf.validity
        is_due = renewal_state(validity, self.now().timestamp()) is not RenewalState.VALID
        return NO_QUORUM if is_due and not self._store.quorum else super().order_problem(name)

    def is_member(self, address: str) -> bool:
        return self._deps.has(address)

    def forward(self, action: str, status: CertificateStatus) -> Deferred[CertificateStatus] | None:
        """Forward an operation to the machine that has the files or orders certificates. Returns
        None if that is this machine.
        """
        machine = self._me
        if status.source == "file":
            machine = self._replicated_files.machine_of(status.name)
        elif status.source == "acme" and not self.ordering:
            machine = self._turn.machine if self._turn else ""
            if machine in {"", self._me}:
                raise UnavailableError("no server orders certificates yet", "try again shortly")
        return None if machine == self._me else self._deps.ask(machine, action, status.name)

    def remove_from_files(self, name: str) -> None:
        """Remove a user-supplied certificate from all machines; its files remain."""
        if name in self.file_certificates.certificates:
            self.file_certificates.remove(name)
        self._replicated_files.remove(name)

    def start(self) -> None:
        super().start()
        self._replicated_files.publish(self._me, self.file_certificates.certificates)
        self._unwatch = self._store.watch(PREFIX, self._learn)
        self._turns.run("ordering certificates", self._take_turns())

    async def stop(self) -> None:
        """Hand ordering over to another machine, then stop."""
        self._unwatch()
        await self._turns.stop()
        await self._answers.stop()
        await self._replica.stop()
        await super().stop()

    def _reachable(self) -> frozenset[str]:
        """Return the other machines that visitors, and so a CA, can reach."""
        return frozenset(
            name
            for name in self._members.answering
            if name != self._me
            and name in self._members.machines
            and not self._members.machines[name].witness
        )

    def _put_under(self, prefix: str) -> Callable[[Mapping[str, bytes | None]], Deferred[None]]:
        def put(values: Mapping[str, bytes | None]) -> Deferred[None]:
            return self._store.put({PREFIX + prefix + key: one for key, one in values.items()})

        return put

    def _learn(self, values: Mapping[str, bytes | None]) -> None:
        """Apply values from the cluster."""
        sections: dict[str, dict[str, bytes | None]] = {FILES: {}, ANSWERS: {}, "": {}}
        for key, value in values.items():
            name = key.removeprefix(PREFIX)
            section = next(one for one in sections if name.startswith(one))
            sections[section][name.removeprefix(section)] = value
        self._replica.learn(sections[FILES])
        self._answers.learn(sections[ANSWERS])
        announced = sections[""].get(ORDERING)
        if announced is not None:
            self._turn = msgspec.msgpack.decode(announced, type=IssuingServer)
            if not self.ordering:
                machine, problem = self._turn.machine, self._turn.problem
                self.acme_problem = problem and f"{machine}: {problem}"
        self._changed.release()

    async def _take_turns(self) -> None:
        while True:
            lease = await self._store.acquire_lease("certificates")
            pause = LEASE_CHECK_SECONDS
            try:
                if await self._take_turn(lease):
                    pause = BACKOFF_SECONDS
            except UnavailableError as error:
                self.log.info("certificates are ordered elsewhere: {error}", error=error)
            finally:
                await self._set_ordering(False)
                lease.release()
            await deferLater(self._clock, pause)

    async def _take_turn(self, lease: Lease) -> bool:
        """Order until the lease is lost or the CA is unusable; return True in the latter case."""
        turn = IssuingServer(self._me, uuid4().hex)
        await self._announce(turn)
        while self._turn != turn:  # until then, changes of other machines may be unknown
            if not lease.held:
                return False
            await self._changed.wait()
        await self._answers.end_all()
        await self._set_ordering(True)
        while lease.held and not self.acme_problem:
            await deferLater(self._clock, LEASE_CHECK_SECONDS)
        problem = self.acme_problem
        if lease.held:
            await self._announce(IssuingServer(self._me, turn.turn, problem))
        return bool(problem)

    async def _announce(self, ordering: IssuingServer) -> None:
        await self._store.put({PREFIX + ORDERING: msgspec.msgpack.encode(ordering)})

    async def _set_ordering(self, ordering: bool) -> None:
        """Start or stop ordering, and wait until the change has taken effect."""
        if ordering != self.ordering:
            self.ordering = ordering
            await self._replace_ca()

    def _reload(self, records: frozenset[str]) -> None:
        """Load records that others changed."""
        for record in sorted(records):
            directory, _, last = record.rpartition("/")
            if directory == "acme":
                self.issued.read(host_from_stem(last))
            elif directory == "files":
                self._read_file(last)
            elif directory == "local":
                self.local.forget()
            elif record == "journal":
                self.journal.read()
        if any(record.startswith(("acme/", "files/", "local/")) for record in records):
            self.update_wanted_names()
            super().update_table()

    def _read_file(self, record: str) -> None:
        name = self._replicated_files.read(record)
        if (
            name in self.file_certificates.certificates
            and self._replicated_files.machine_of(name) != self._me
        ):
            self.file_certificates.remove(name)  # it was removed, or added on another machine

    def update_table(self) -> None:
        """Update the table, here and on the other machines."""
        super().update_table()
        self._replicated_files.publish(self._me, self.file_certificates.certificates)
        self._replica.save_soon()

    def _acme_ended(self, name: str, obtained: bool) -> None:
        super()._acme_ended(name, obtained)
        self._replica.save_soon()

    def find(self, server_name: str) -> Certificate | None:
        made = len(self.local.made)
        found = super().find(server_name)
        if len(self.local.made) != made:
            self._replica.save_soon()  # share the CA that signed it
        return found
