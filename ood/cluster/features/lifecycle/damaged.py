"""Stand-in for a cluster subsystem with damaged files: apps run, but changes are refused."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
from cryptography import x509
from twisted.internet.defer import Deferred, fail
from twisted.internet.interfaces import IReactorTime
from twisted.logger import Logger
from zope.interface import implementer

from ood.certs.replication.files import import_peer_certificates
from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.lifecycle.admin import become_standalone
from ood.cluster.features.lifecycle.documents import standalone_document
from ood.cluster.membership.identity import MACHINE_FILE, public_key_pin
from ood.cluster.membership.memberfile import ETCD_DIRECTORY
from ood.cluster.membership.roster import MACHINES_FILE, RosterEntry
from ood.common.daemons import find_daemon
from ood.common.home import StateDirectory
from ood.common.paths import CERTS_DIRECTORY, CLUSTER_DIRECTORY
from ood.errors import OodError, StoreError, UnavailableError
from ood.interfaces import IClusterAdmin, IStore
from ood.model.cluster.members import ClusterBackup, ClusterStatus, Invitation, Machine
from ood.model.document import Document


class ClusterDamagedError(UnavailableError, StoreError):
    """A change was refused because this machine's cluster files are damaged."""

    code = "cluster_damaged"


@implementer(IStore)
class ReadOnlyStore:
    """A read-only document store.

    :param error: the error with which changes fail.
    """

    unsaved = False

    def __init__(self, document: Document, error: ClusterDamagedError) -> None:
        self.document = document
        self._error = error

    def update(
        self,
        change: Callable[[Document], Document],  # noqa: ARG002 - the interface
        *,
        must_last: bool = True,  # noqa: ARG002 - the interface
    ) -> Deferred[Document]:
        return fail(self._error)

    def subscribe(self, callback: Callable[[Document], None]) -> Callable[[], None]:  # noqa: ARG002 - the interface
        """Do nothing: the document never changes."""
        return lambda: None


@implementer(IClusterAdmin)
class DamagedCluster:
    """A stand-in that keeps apps running but refuses changes if the cluster files are damaged.

    Replaces :class:`~ood.cluster.features.subsystem.ClusterSubsystem`.

    :param known: the document in ``config.json``.
    :param fault: what is wrong with the files.
    :param restart_service: restarts this ood in place.
    :ivar store: this machine's document.
    """

    log = Logger()

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        home: StateDirectory,
        known: Document,
        fault: OodError,
        *,
        restart_service: Callable[[], Deferred[None]],
    ) -> None:
        self._reactor = reactor
        self._clock = clock
        self._home = home
        self._restart_service = restart_service
        self.admin: IClusterAdmin = self
        self._error = ClusterDamagedError(
            f"nothing can be changed here: {fault.message}"
        ).with_advice_of(fault)
        self._directory = home.path / CLUSTER_DIRECTORY
        machine = _this_machine(self._directory)
        self.machine_name = machine.name if machine else ""
        if machine:
            import_peer_certificates(home.path / CERTS_DIRECTORY, machine.name)
        self.store = ReadOnlyStore(
            standalone_document(known, machine) if machine else known, self._error
        )
        self.log.error("{fault}. Apps keep running without the other servers", fault=str(fault))

    def connect(self, deps: FeatureDependencies) -> None:
        """Add the problem to every app's status."""
        deps.controller.machines.fault = self._error.message

    async def close(self) -> None:
        """Stop an etcd that was left running."""
        left = find_daemon(self._reactor, self._directory / ETCD_DIRECTORY)
        if left is not None:
            await left.end(self._clock)

    # -- commands

    def status(self) -> ClusterStatus:
        raise self._error

    def invite(self) -> Deferred[Invitation]:
        return fail(self._error)

    def remove(self, machine: str) -> Deferred[None]:  # noqa: ARG002 - the interface
        return fail(self._error)

    def backup(self) -> Deferred[ClusterBackup]:
        return fail(self._error)

    def leave(self, *, force: bool) -> Deferred[bool]:
        """Leave the cluster; this machine stays on the others' roster until they remove it."""
        if not force:
            return fail(self._error)
        leaving = become_standalone(
            self._home,
            self.machine_name,
            self.store.document,
            close=self.close,
            restart_service=self._restart_service,
        )
        return Deferred.fromCoroutine(leaving)


def _this_machine(directory: Path) -> Machine | None:
    """Return this machine as the others know it; None if unknown.

    :param directory: the cluster's files.
    """
    try:
        certificate = x509.load_pem_x509_certificate((directory / MACHINE_FILE).read_bytes())
        content = (directory / MACHINES_FILE).read_bytes()
        entries = msgspec.json.decode(content, type=dict[str, RosterEntry])  # noqa: TID251 - ood's own file
    except (OSError, ValueError, msgspec.MsgspecError):
        return None
    pin = public_key_pin(certificate.public_key())
    return next((one.machine for one in entries.values() if one.pin == pin), None)
