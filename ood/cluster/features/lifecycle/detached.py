"""The base of the stand-ins for a cluster subsystem that can't or mustn't run."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.internet.interfaces import IReactorTime
from zope.interface import implementer

from ood.certs.replication.files import import_peer_certificates
from ood.cluster.features.dependencies import FeatureDependencies
from ood.cluster.features.lifecycle.admin import become_standalone
from ood.cluster.membership.memberfile import ETCD_DIRECTORY
from ood.common.background import deferred
from ood.common.daemons import find_daemon
from ood.common.home import StateDirectory
from ood.common.paths import CERTS_DIRECTORY, CLUSTER_DIRECTORY
from ood.errors import OodError
from ood.interfaces import IClusterAdmin, IStore
from ood.model.cluster.members import ClusterBackup, ClusterStatus, Invitation
from ood.model.document import Document


@implementer(IStore)
class ReadOnlyStore:
    """A read-only document store.

    :param error: the error with which changes fail.
    """

    unsaved = False

    def __init__(self, document: Document, error: OodError) -> None:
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
class DetachedMember:
    """Replaces :class:`~ood.cluster.features.subsystem.ClusterSubsystem`, and refuses changes.

    :param machine: this machine's name; empty if it is unknown.
    :param error: the error with which changes fail.
    :param restart_service: restarts this ood in place.
    """

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        home: StateDirectory,
        *,
        machine: str,
        document: Document,
        error: OodError,
        restart_service: Callable[[], Deferred[None]],
    ) -> None:
        self._reactor, self._clock, self._home = reactor, clock, home
        self._error, self._restart_service = error, restart_service
        self.admin: IClusterAdmin = self
        self.machine_name = machine
        self.store = ReadOnlyStore(document, error)
        if machine:
            import_peer_certificates(home.path / CERTS_DIRECTORY, machine)

    def connect(self, deps: FeatureDependencies) -> None:
        raise NotImplementedError

    async def close(self) -> None:
        """Stop an etcd that was left running."""
        left = find_daemon(self._reactor, self._home.path / CLUSTER_DIRECTORY / ETCD_DIRECTORY)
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

    @deferred
    async def leave(self, *, force: bool) -> bool:
        """Leave the cluster; this machine stays on the others' roster until they remove it."""
        if not force:
            raise self._error
        return await become_standalone(
            self._home,
            self.machine_name,
            await self._prepare_to_leave(),
            close=self.close,
            restart_service=self._restart_service,
        )

    async def _prepare_to_leave(self) -> Document:
        """Return the document with which this machine continues standalone."""
        return self.store.document
