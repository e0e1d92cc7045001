"""Interfaces to the other machines of a cluster; unused on a standalone machine."""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping
from typing import Any, Protocol

from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from ood.model.cluster.addresses import AddressStatus
from ood.model.cluster.members import (
    ClusterBackup,
    ClusterStatus,
    Invitation,
    JoiningMachine,
    Machine,
    NewCluster,
    NewMember,
)
from ood.model.data.moves import MemberMoveOrder, MemberMoveResult
from ood.model.deployment.release import OnStep


class Lease(Protocol):
    """A cluster-wide lock that one machine holds for a limited time.

    :ivar held: false once the connection to the quorum is lost.
    :ivar ends: the earliest time on the monotonic clock at which another machine can have it.
    """

    @property
    def ends(self) -> float: ...

    @property
    def held(self) -> bool: ...

    def release(self) -> None:
        """Release the lease."""


class IReplicatedStore(Interface):
    """Replicated values of a cluster, besides the document.

    Keys are paths such as ``certs/acme/shop.example``. Only members can read the values.
    """

    quorum: bool = Attribute("Whether this server is part of a quorum.")

    def subscribe(changed: Callable[[], None]) -> Callable[[], None]:
        """Call ``changed`` when ``quorum`` changes; return a function that unsubscribes."""

    def read(prefix: str) -> Deferred[Mapping[str, bytes]]:
        """Fire with all values whose keys begin with ``prefix``, as a quorum has them now.

        This includes all earlier changes by any machine. Fails with
        :class:`~ood.errors.UnavailableError` if there is no quorum.
        """

    def watch(
        prefix: str, changed: Callable[[Mapping[str, bytes | None]], None]
    ) -> Callable[[], None]:
        """Call ``changed`` with all values whose keys begin with ``prefix``, then with changes.

        The first call needs a quorum; None means that a value was removed.
        Returns a function that ends the calls.
        """

    def put(values: Mapping[str, bytes | None]) -> Deferred[None]:
        """Set all these values atomically; None removes a value.

        Fires when a quorum has them; fails with :class:`~ood.errors.UnavailableError` if there is
        none.
        """

    def announce(key: str, value: bytes) -> Callable[[], None]:
        """Set a value for as long as this machine is connected to the quorum.

        It disappears some seconds after a disconnection, and returns with the machine; others see
        both with :meth:`watch`. Returns a function that removes it.
        """

    def acquire_lease(what: str, seconds: int | None = None) -> Deferred[Lease]:
        """Acquire the cluster-wide lease for a task. Cancel the Deferred to stop waiting.

        :param seconds: how long it lasts without a quorum; by default, as an announcement does.
        """


class IMembers(Interface):
    """The machines of the cluster, including this one."""

    me: str = Attribute("The name of this server.")

    machines: Mapping[str, Machine] = Attribute("All cluster members, by name.")

    answering: frozenset[str] = Attribute("Names of the members that are part of the quorum.")

    def subscribe(changed: Callable[[], None]) -> Callable[[], None]:
        """Call ``changed`` when machines join, leave or stop answering; return a function that
        unsubscribes.
        """

    def ask(
        machine: str, method: str, path: str, body: Any = None, *, seconds: float = 10.0
    ) -> Deferred[Any]:
        """Send a request to another machine's API, as admin; fire with the response's JSON.

        ``path`` is a whole path, such as ``/api/v1/apps``, or one below ``/cluster/``, which only
        members can use. ``body`` is sent as JSON, unless it is bytes. Fails with the other
        machine's :class:`~ood.errors.OodError`, or with :class:`~ood.errors.UnavailableError` if it
        can't be reached.
        """

    def receive(
        machine: str,
        path: str,
        received: Callable[[bytes], Deferred[None] | None],
        method: str = "GET",
        body: Any = None,
        *,
        headers: Mapping[str, str] | None = None,
    ) -> Deferred[None]:
        """Receive a stream from another machine's API until it ends; cancel it to end it sooner.

        If ``received`` returns a Deferred, no more is read until it has fired. Fails as :meth:`ask`
        does.
        """

    def upgrade(machine: str, path: str) -> Deferred[Any]:
        """Fire with a :class:`~ood.net.relay.RelayEnd` for a connection upgraded by a route of
        another machine.

        Fails with :class:`~ood.errors.UnavailableError`; :meth:`ask` then tells the reason.
        """


class IFloatingAddresses(Interface):
    """Manages floating IPs, each assigned to one machine of the cluster at a time."""

    known: Collection[str] = Attribute("All floating IPs.")

    def addresses() -> Deferred[list[AddressStatus]]:
        """Fire with all floating IPs and their machines."""

    def add_address(address: str) -> Deferred[AddressStatus]:
        """Add a floating IP, such as ``203.0.113.10/24``; fires when a machine has it."""

    def remove_address(address: str) -> Deferred[None]:
        """Remove a floating IP; fires when no machine has it."""


class IMemberMoves(Interface):
    """Moves apps with their data from other members to this one."""

    def move(app: str, order: MemberMoveOrder, report: OnStep) -> Deferred[MemberMoveResult]:
        """Fire when the app runs here; after a failure, it runs where it did."""


class IClusterFounder(Interface):
    """Creates or joins a cluster.

    After a failure nothing has changed. Each method fires with True if this ood is about to restart
    itself as a member; otherwise the user has to restart it.
    """

    def create(order: NewCluster) -> Deferred[bool]:
        """Create a single-machine cluster with this machine's current document."""

    def join(order: NewMember) -> Deferred[bool]:
        """Join a cluster."""

    def restore(place: JoiningMachine, backup: ClusterBackup) -> Deferred[bool]:
        """Create a single-machine cluster from a backup."""


class IClusterAdmin(Interface):
    """Administration of a cluster on one of its machines, for the API."""

    def status() -> ClusterStatus:
        """Return the present state of all machines."""

    def invite() -> Deferred[Invitation]:
        """Create an invitation for another machine."""

    def leave(*, force: bool) -> Deferred[bool]:
        """Leave the cluster; the machine's apps continue.

        Fires as :class:`IClusterFounder` does.

        :param force: leave without a quorum, which then still counts this machine.
        """

    def remove(machine: str) -> Deferred[None]:
        """Remove a machine that doesn't answer."""

    def backup() -> Deferred[ClusterBackup]:
        """Fire with everything that the machines share."""
