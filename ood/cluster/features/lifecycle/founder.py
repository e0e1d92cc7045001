"""Turns a standalone machine into a member of a new or existing cluster."""

from __future__ import annotations

import os
import secrets
import shutil
import socket
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Mapping
from contextlib import asynccontextmanager
from functools import partial
from typing import Any

import msgspec
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.internet.threads import deferToThread
from twisted.logger import Logger
from zope.interface import implementer

import ood
from ood.cluster.etcd.external import (
    AUTHORITY_FILE,
    CLIENT_FILE,
    LOGIN_FILE,
    parse_endpoints,
    write_credentials,
)
from ood.cluster.etcd.files import last_log_message
from ood.cluster.etcd.gateway import EtcdRefusedError, NoAnswerError, endpoint_url
from ood.cluster.etcd.process import EtcdProcess, check_version, find_etcd
from ood.cluster.features.accounts.replica import record_join
from ood.cluster.features.accounts.restore import without_credentials
from ood.cluster.features.lifecycle.admission import JoinData, remove_etcd_member
from ood.cluster.features.lifecycle.documents import (
    KEEP,
    absent_apps,
    check_apps_choice,
    check_name_reuse,
    new_cluster_document,
    with_absent_apps_running,
    with_local_apps,
    without_apps,
    without_deleted_apps,
)
from ood.cluster.features.lifecycle.former_cluster import (
    NO_FORMER,
    FormerCluster,
    forget_former_cluster,
    read_former_cluster,
)
from ood.cluster.features.lifecycle.join_errors import etcd_failure
from ood.cluster.features.lifecycle.link import (
    EtcdLink,
    change_document,
    make_etcd_process,
    read_document,
)
from ood.cluster.features.lifecycle.machine import (
    choose_machine_address,
    choose_machine_name,
    own_addresses,
    parse_member_address,
    source_address_for,
)
from ood.cluster.features.lifecycle.superseded import SupersededCluster, add_superseded, end_passive
from ood.cluster.membership.identity import (
    CertificateAuthority,
    MemberIdentity,
    load_key,
    new_key,
    public_key_pin,
)
from ood.cluster.membership.invitations import Invitations, JoinToken, OpenInvitation
from ood.cluster.membership.join import request_admission
from ood.cluster.membership.memberfile import ETCD_DIRECTORY, Membership, write_membership
from ood.cluster.membership.recovery_proof import Recovery, RecoveryProof
from ood.cluster.membership.roster import MACHINES_FILE, Roster, RosterEntry
from ood.cluster.store.codec import DocumentCodec
from ood.cluster.store.document import DOCUMENT
from ood.cluster.store.replicated import SHARED
from ood.cluster.store.values import new_key as new_secret
from ood.cluster.versions import check_versions
from ood.common.atomic import replace_file
from ood.common.background import deferred
from ood.common.clock import to_rfc3339, wall_time
from ood.common.daemons import find_daemon
from ood.common.home import StateDirectory
from ood.common.paths import CLUSTER_DIRECTORY
from ood.databases.service import Databases
from ood.detect.facts import Facts
from ood.errors import ConflictError, InvalidError, OodError, Remedy, StoreError, UnavailableError
from ood.interfaces import IAppData, IClusterFounder, IStore
from ood.model.cluster.addresses import ADDRESSES
from ood.model.cluster.members import (
    ETCD_CLIENTS_PORT,
    ETCD_PEERS_PORT,
    MEMBERS_PORT,
    ClusterBackup,
    JoiningMachine,
    Machine,
    MachineOptions,
    NewCluster,
    NewMember,
)
from ood.model.cluster.merge import without_machine_settings
from ood.model.deployment.release import data_directory, release_directory
from ood.model.document import App, Document
from ood.model.schema import parse_document
from ood.net.listen import port_is_free
from ood.procmon.service_exec import NewVersionError, check_new_version

READY_SECONDS = 30.0
"""Time allowed for etcd to respond or catch up, which usually takes a second or two."""
POLL_SECONDS = 0.2

RestartService = Callable[[], "Deferred[None]"]
BringApps = Callable[[EtcdLink, Machine, list[Machine]], Awaitable[None]]
"""Given the joining machine and all members, adds that machine's apps to the cluster."""


@implementer(IClusterFounder)
class ClusterFounder:
    """Makes a standalone machine a member by creating, restoring or joining a cluster.

    See :class:`~ood.interfaces.IClusterFounder`.

    :param store: the document of this machine.
    :param facts: returns the result of an app's source analysis.
    :param data: reports which files apps have written.
    :param restart_service: restarts this ood in place.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        home: StateDirectory,
        store: IStore,
        *,
        facts: Callable[[str, App], Awaitable[Facts]],
        data: IAppData,
        databases: Databases,
        restart_service: RestartService,
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._store = store
        self._facts = facts
        self._data, self._databases = data, databases
        self._home = home
        self._directory = home.path / CLUSTER_DIRECTORY
        self._restart_service = restart_service

    # -- a new cluster

    @deferred
    async def create(self, order: NewCluster) -> bool:
        machine, document = _machine(order), self._store.document
        former = read_former_cluster(self._home)
        own = without_apps(document, absent_apps(document, former)).apps
        writing = [name for name, app in own.items() if await self._writes(name, app)]
        values: dict[str, bytes] = {}
        for address in former.floating if order.recover else ():
            values |= {SHARED + key: value for key, value in address.as_values().items()}
        return await self._create(order, machine, document, values, writing=writing, former=former)

    def _has_release(self, name: str, app: App) -> bool:
        """Whether an app's code is here; if it isn't, its user may be missing too."""
        return app.release is not None and os.path.isdir(
            release_directory(str(self._home.apps), name, app.release)
        )

    async def _writes(self, name: str, app: App) -> bool:
        """Whether a released app has a database, or keeps files in its own directory."""
        if not app.is_program or app.release is None:
            return False
        if self._databases.of(name) or app.shared:
            return True
        return self._has_release(name, app) and bool(
            (await self._data.written(name, app)).persistent
        )

    @deferred
    async def restore(self, place: JoiningMachine, backup: ClusterBackup) -> bool:
        try:
            document = parse_document(backup.document)
        except InvalidError as error:
            raise StoreError(
                f"the backup can't be used: {error.message}",
                f"it was written by ood {backup.version}; this server runs {ood.__version__}",
            ) from None
        machine = _machine(place)
        local = without_apps(self._store.document, document.apps)
        check_apps_choice(local, place.apps)
        if place.apps == KEEP:
            document = with_local_apps(document, local, machine, root=os.geteuid() == 0)
        values = {
            f"{SHARED}{name}": content
            for name, content in without_credentials(backup.values, self._home.path).items()
            if not name.startswith(ADDRESSES)  # the machines of the backup may be alive
        }
        return await self._create(NewCluster(), machine, document, values)

    async def _create(
        self,
        order: NewCluster,
        machine: Machine,
        document: Document,
        values: Mapping[str, bytes],
        *,
        writing: Collection[str] = (),
        former: FormerCluster = NO_FORMER,
    ) -> bool:
        """Create a cluster with ``document`` and other shared values.

        :param writing: as in :func:`.new_cluster_document`, like ``former``.
        """
        await self._check(runs_etcd=not order.etcd)
        facts = {
            name: (await self._facts(name, app)).runtime
            for name, app in document.apps.items()
            if app.is_program and self._has_release(name, app)
        }
        document = new_cluster_document(document, machine, facts, writing, former)
        if order.recover:
            document = with_absent_apps_running(document, former)
        membership = Membership(
            machine=machine,
            etcd=parse_endpoints(order.etcd) or (endpoint_url(machine.address, ETCD_CLIENTS_PORT),),
            runs_etcd=not order.etcd,
            prefix=f"/ood/{secrets.token_hex(4)}/",
            secret=new_secret(),
        )
        external = {
            AUTHORITY_FILE: order.etcd_ca,
            CLIENT_FILE: order.etcd_cert,
            LOGIN_FILE: order.etcd_login,
        }
        external = {name: content for name, content in external.items() if content}
        async with (
            self._files(machine, external=external),
            self._etcd(membership, {}) as etcd,
            self._link(membership) as link,
        ):
            await self._wait_for_etcd(etcd, lambda: link.client.range(membership.prefix.encode()))
            for name, content in values.items():
                await link.values.change({name: content})
            await link.values.change(
                {DOCUMENT: DocumentCodec().encode(without_machine_settings(document))}
            )
            if order.recover and former.key:
                await deferToThread(add_superseded, self._home, _superseded(former, machine))
            machines = {machine.name: RosterEntry(machine, link.identity.pin)}
            return await self._become_member(membership, machines)

    # -- an existing cluster

    @deferred
    async def join(self, order: NewMember) -> bool:
        check_apps_choice(self._store.document, order.apps, witness=order.witness)
        return await self.enter(order, partial(self._bring_apps, order))

    async def enter(
        self, order: NewMember, bring_apps: BringApps, *, is_listening: bool = False
    ) -> bool:
        """Join a cluster; return whether ood restarts itself.

        :param is_listening: whether this service already has the members' port.
        """
        host, port = parse_member_address(order.host)
        source = await deferToThread(source_address_for, host, port)
        machine = _machine(msgspec.structs.replace(order, address=order.address or source))
        machine = msgspec.structs.replace(machine, witness=order.witness)
        await self._check(runs_etcd=True, is_listening=is_listening)
        key = new_key()
        pin = public_key_pin(key.public_key())
        admission = await request_admission(
            self._reactor,
            self._clock,
            host=host,
            port=port,
            token=order.token,
            machine=machine,
            pin=pin,
        )
        data = msgspec.convert(admission.data, JoinData)
        here = (endpoint_url(machine.address, ETCD_CLIENTS_PORT),) if data.peers else ()
        membership = Membership(
            machine=admission.machine,
            etcd=(*here, *data.etcd),
            runs_etcd=bool(data.peers),
            prefix=data.prefix,
            secret=data.secret,
        )
        others = msgspec.structs.replace(membership, etcd=data.etcd)
        async with (
            self._files(machine, admission.authority, key, external=data.files),
            self._etcd(membership, data.peers) as etcd,
            self._link(others) as link,
        ):
            try:
                members = [entry.machine for entry in data.machines.values()]
                check_versions(members)
                await self._wait_for_etcd(etcd, lambda: self._promote(link, machine))
                await bring_apps(link, machine, members)
                return await self._become_member(membership, data.machines)
            except BaseException:
                await self._withdraw(link, machine, pin, JoinToken.parse(order.token))
                raise

    async def _bring_apps(
        self, order: NewMember, link: EtcdLink, machine: Machine, members: list[Machine]
    ) -> None:
        _, shared, _ = await read_document(link.values)
        check_name_reuse(shared, machine, self._has_data)
        brought = self._store.document if order.apps == KEEP else Document()
        record_join(self._directory, brought, shared)
        if order.apps == KEEP:
            await change_document(link.values, partial(self._add_apps, machine, members))

    def _has_data(self, name: str) -> bool:
        is_kept = name in self._store.document.apps
        return is_kept or os.path.isdir(data_directory(str(self._home.apps), name))

    def _add_apps(self, machine: Machine, members: list[Machine], shared: Document) -> Document:
        root, former = os.geteuid() == 0, read_former_cluster(self._home)
        others = {member.name for member in members} - {machine.name}
        local = without_deleted_apps(self._store.document, shared, former, others)
        recovered = [
            name
            for name, app in shared.apps.items()
            if self._databases.has_standby(name) and others & {*app.machines}
            if name in local.apps and local.apps[name].source == app.source
        ]
        local = without_apps(local, recovered)  # their databases here will be set aside
        return with_local_apps(shared, local, machine, root=root, former=former)

    async def _promote(self, link: EtcdLink, machine: Machine) -> None:
        """Promote this machine's etcd to a voting member once it has caught up."""
        peer_url = endpoint_url(machine.address, ETCD_PEERS_PORT)
        for member in await link.client.members():
            if peer_url in member.peerURLs and member.isLearner:
                await link.client.promote(member.ID)

    async def _withdraw(self, link: EtcdLink, machine: Machine, pin: str, token: JoinToken) -> None:
        """Undo an unfinished admission, and restore the invitation."""
        roster = Roster(self._directory, link.shared, link.identity, machine)
        invitations = Invitations(link.shared, link.identity)
        try:
            await remove_etcd_member(link, machine)
            await invitations.restore(token.pin, OpenInvitation(to_rfc3339(token.ends)))
            await roster.undo_add(machine, pin)
        except OodError as error:
            self.log.warn(
                "{name} did not join, but the other servers may list it as a member: {error}; on "
                "one of them: ood cluster remove {name}",
                name=machine.name,
                error=str(error),
            )

    # -- steps, each of which is undone after a failure

    async def _check(self, *, runs_etcd: bool, is_listening: bool = False) -> None:
        """Check that this machine has the required programs and free ports.

        :raises OodError: something is missing.
        """
        left = find_daemon(self._reactor, self._directory / ETCD_DIRECTORY)
        if left is not None:  # left by an interrupted attempt
            await left.end(self._clock)
        ports = [] if is_listening else [MEMBERS_PORT]
        if runs_etcd:
            await deferToThread(check_version, find_etcd())
            ports += [ETCD_CLIENTS_PORT, ETCD_PEERS_PORT]
        for port in ports:
            if not port_is_free(port):
                raise ConflictError(
                    f"port {port} is in use on this server, and the cluster needs it",
                    Remedy("see what is listening", f"sudo ss -ltnp sport = :{port:d}"),
                )
        await deferToThread(check_new_version, str(self._home.path))

    @asynccontextmanager
    async def _files(
        self,
        machine: Machine,
        authority: CertificateAuthority | None = None,
        key: Any = None,
        *,
        external: Mapping[str, str],
    ) -> AsyncIterator[None]:
        """Create the certificates of a member.

        :param authority: the cluster's CA; a new one if absent.
        :param key: the machine's key; a new one if absent.
        :param external: credentials for an external etcd, see :mod:`ood.cluster.etcd.external`.
        """
        await deferToThread(shutil.rmtree, self._directory, ignore_errors=True)
        try:
            MemberIdentity.establish(
                self._directory, machine.name, machine.address, authority=authority, key=key
            )
            write_credentials(self._directory, external)
            yield
        except BaseException:
            await deferToThread(shutil.rmtree, self._directory, ignore_errors=True)
            raise

    @asynccontextmanager
    async def _etcd(
        self, membership: Membership, peers: Mapping[str, str]
    ) -> AsyncIterator[EtcdProcess | None]:
        """Run an etcd, if necessary.

        :param peers: its members, including this one; empty if it is the first.
        """
        if not membership.runs_etcd:
            yield None
            return
        alone = {membership.machine.name: endpoint_url(membership.machine.address, ETCD_PEERS_PORT)}
        etcd = make_etcd_process(self._reactor, self._clock, self._home, membership, peers or alone)
        etcd.startService()
        try:
            yield etcd
        except BaseException:
            await etcd.stopService()
            raise

    @asynccontextmanager
    async def _link(self, membership: Membership) -> AsyncIterator[EtcdLink]:
        """Connect to the cluster's shared data temporarily."""
        link = EtcdLink(self._reactor, self._clock, self._home, membership)
        try:
            yield link
        finally:
            await link.client.close()

    async def _wait_for_etcd(
        self, etcd: EtcdProcess | None, work: Callable[[], Awaitable[object]]
    ) -> None:
        """Retry ``work`` until it succeeds, because etcd takes a moment to become ready.

        :raises UnavailableError: etcd has exited, or the attempts timed out.
        """
        end = self._clock.seconds() + READY_SECONDS
        while True:
            try:
                await work()
                return
            except (UnavailableError, NoAnswerError, EtcdRefusedError) as error:
                problem = etcd.problem if etcd else ""
                if problem or self._clock.seconds() > end:
                    reason = problem and (
                        last_log_message(self._directory / ETCD_DIRECTORY) or problem
                    )
                    raise etcd_failure(reason or error.message) from None
            await deferLater(self._clock, POLL_SECONDS)

    async def _become_member(
        self, membership: Membership, machines: Mapping[str, RosterEntry]
    ) -> bool:
        """Continue as a member; return whether ood restarts itself for that.

        :param machines: all members, including this one.
        """
        content = msgspec.json.encode(machines)
        await deferToThread(replace_file, self._directory / MACHINES_FILE, content)
        await deferToThread(write_membership, self._directory, membership)
        await deferToThread(forget_former_cluster, self._home)
        restarts = True
        try:
            await self._restart_service()
        except NewVersionError:
            raise
        except UnavailableError as error:
            self.log.warn("{error}", error=str(error))
            restarts = False
        end_passive(self._home)  # last, because a failure undoes the membership
        return restarts


def _superseded(former: FormerCluster, machine: Machine) -> SupersededCluster:
    recovery = Recovery(machine.name, wall_time(), former.apps, former.revision)
    proof = RecoveryProof.sign(recovery, load_key(former.key))
    return SupersededCluster(proof, former.key, former.members)


def _machine(order: MachineOptions) -> Machine:
    """Return the description of this machine for the roster."""
    return Machine(
        name=choose_machine_name(order.name, socket.gethostname()),
        address=choose_machine_address(order.address, own_addresses()),
        version=ood.__version__,
    )
