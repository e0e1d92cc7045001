"""A machine's etcd, and its connection to the shared data."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

from twisted.internet.interfaces import IReactorTime

from ood.cluster.etcd.client import EtcdClient
from ood.cluster.etcd.external import ExternalCredentials
from ood.cluster.etcd.gateway import MemberCredentials, endpoint_url
from ood.cluster.etcd.process import EtcdOptions, EtcdProcess
from ood.cluster.etcd.writer import CHANGE_SECONDS
from ood.cluster.membership.identity import MemberIdentity
from ood.cluster.membership.memberfile import ETCD_DIRECTORY, Membership
from ood.cluster.store.codec import DocumentCodec, UnreadableSettings
from ood.cluster.store.document import DOCUMENT
from ood.cluster.store.replicated import ReplicatedStore
from ood.cluster.store.values import EncryptedValues, ValueCipher
from ood.common.home import StateDirectory
from ood.common.paths import CLUSTER_DIRECTORY
from ood.model.cluster.members import ETCD_CLIENTS_PORT, Machine
from ood.model.document import Document


class EtcdLink:
    """A member's connection to etcd: its identity, the client, and the stores built on it.

    :ivar directory: ``$OOD_HOME/cluster``, with the identity's files.
    :ivar values: the encrypted values; a service.
    :ivar shared: the features' interface to those values.
    """

    def __init__(
        self, reactor: Any, clock: IReactorTime, home: StateDirectory, membership: Membership
    ) -> None:
        self.clock = clock
        self.membership = membership
        self.directory = home.path / CLUSTER_DIRECTORY
        machine = membership.machine
        self.identity = MemberIdentity(self.directory, machine.name, machine.address)
        if membership.runs_etcd:
            credentials = MemberCredentials(
                self.identity.authority_file, self.identity.machine_file
            )
            self.client = EtcdClient(reactor, clock, membership.etcd, credentials)
        else:
            external = ExternalCredentials(self.directory)
            self.client = EtcdClient(reactor, clock, membership.etcd, external, external.login)
        vault = ValueCipher(membership.secret)
        self.values = EncryptedValues(self.client, clock, vault, membership.prefix, machine.name)
        self.shared = ReplicatedStore(self.values)


async def change_document(values: EncryptedValues, change: Callable[[Document], Document]) -> None:
    """Change the cluster's configuration directly in etcd, retrying on conflicts.

    :raises OodError: an error of ``change``, or there is no quorum.
    """
    written: object = None
    while not isinstance(written, int):
        revision, document, unread = await read_document(values)
        new = change(document)
        content = DocumentCodec().encode(new, unread.after_change(document, new))
        written = await values.change({DOCUMENT: content}, {DOCUMENT: revision})


async def read_document(values: EncryptedValues) -> tuple[int, Document, UnreadableSettings]:
    """Read the cluster's configuration; return its revision, content and unreadable settings.

    :raises OodError: there is no quorum.
    """
    found = (await values.read(DOCUMENT, values.clock.seconds() + CHANGE_SECONDS))[DOCUMENT]
    return found.revision, *DocumentCodec().decode(found.content)


def make_etcd_process(
    reactor: Any,
    clock: IReactorTime,
    home: StateDirectory,
    membership: Membership,
    peers: Mapping[str, str] | None = None,
) -> EtcdProcess:
    """Create the service that runs this machine's etcd.

    :param peers: the members for etcd's first start, including this one.
    """
    directory, machine = home.path / CLUSTER_DIRECTORY, membership.machine
    options = EtcdOptions(machine.name, machine.address, members=peers or {})
    return EtcdProcess(reactor, clock, directory, directory / ETCD_DIRECTORY, options)


def etcd_endpoints(me: Machine, machines: Mapping[str, Machine]) -> tuple[str, ...]:
    """Return etcd's URLs for the machine ``me``: its own first, then the others.

    :param machines: the cluster's machines; if ``me`` was removed, only its URL is returned.
    """
    others = [one for one in machines.values() if me.name in machines and one.name != me.name]
    return tuple(endpoint_url(one.address, ETCD_CLIENTS_PORT) for one in (me, *others))
