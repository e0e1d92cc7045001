"""State that the operations of a node share: its core, its connections, members' addresses."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from twisted.logger import Logger

from ood.raft.core.machine import StateMachine
from ood.raft.core.types import Identity, Role
from ood.raft.driver import Driver
from ood.raft.errors import StoppedError
from ood.raft.events import Events, Removed
from ood.raft.links import Links
from ood.raft.machine import AddressedMachine, address_command
from ood.raft.network.wire import PROTOCOL_VERSION, Hello
from ood.raft.options import Settings

WILDCARDS = ("0.0.0.0", "[::]")  # noqa: S104  to recognize them

# Members whose announced address is kept; far more than a cluster has.
ANNOUNCED_MEMBERS_MAX = 256


def is_wildcard(address: Any) -> bool:
    """Whether an address is only for listening: connecting to it reaches the local machine."""
    return isinstance(address, str) and address.rpartition(":")[0] in WILDCARDS


class Member:
    """The base of :class:`~ood.raft.node.Node`, without its lifecycle and operations.

    :ivar address: how others connect to this node.
    """

    log = Logger()

    def __init__(
        self,
        id: str,
        cluster: str,
        *,
        clock: IReactorTime,
        machine: StateMachine,
        peers: Mapping[str, Any],
        settings: Settings,
    ) -> None:
        self.id = id
        self.cluster = cluster
        self.clock = clock
        self.machine = machine
        self.settings = settings
        self.events = Events()
        self.address: Any = None
        self._identity = Identity(cluster, id)
        self._addressed = AddressedMachine(machine)
        self._first_peers = dict(peers)
        self._announced: dict[str, Any] = {}
        self._driver: Driver | None = None
        self._links: Links | None = None
        self._stopped = ""
        self._is_removed = False

    @property
    def stopped(self) -> str:
        """Why the node is stopped, empty while it runs."""
        return self._stopped

    @property
    def driver(self) -> Driver:
        """The running core.

        :raises StoppedError: there is none.
        """
        if self._driver is None or self._stopped:
            raise StoppedError(self._stopped or "it was not started")
        return self._driver

    @property
    def last_driver(self) -> Driver:
        """The core, even after the node was stopped."""
        if self._driver is None:
            raise StoppedError("it was not started")
        return self._driver

    @property
    def links(self) -> Links:
        if self._links is None:
            raise StoppedError("it was not started")
        return self._links

    @property
    def identity(self) -> Identity:
        return self._identity if self._driver is None else self._driver.raw.identity

    @property
    def peers(self) -> list[str]:
        """The sorted ids of all known peers, without this node."""
        if self._driver is None:
            return sorted(self._first_peers)
        return sorted(self._driver.raw.configuration.members - {self.id})

    @property
    def leader(self) -> str | None:
        """The id of the leader, if known."""
        return self._driver.leader if self._driver is not None else None

    @property
    def role(self) -> Role:
        return self._driver.raw.status().role if self._driver is not None else Role.FOLLOWER

    def sleep(self, seconds: float) -> Deferred[None]:
        return deferLater(self.clock, seconds)

    # The others

    def address_of(self, member: str | None) -> Any:
        """Return how to connect to a member, ``None`` if unknown."""
        if member is None:
            return None
        # The address that a member announces is newer than the replicated one.
        sources = (self._announced, self._addressed.addresses, self._first_peers)
        known = [source[member] for source in sources if source.get(member) is not None]
        known.sort(key=is_wildcard)  # last: it only works on one machine
        return known[0] if known else None

    def own_addresses(self) -> dict[str, Any]:
        """Return the known addresses of members, including this node's."""
        known = {member: self.address_of(member) for member in self.peers}
        return {**known, self.id: self.address}

    def hello(self, to: Hello | None = None) -> Hello:
        """Return this node's identity for a handshake.

        :param to: the peer's identity, if this is an answer.
        """
        raw = self.driver.raw
        member = to is not None and bool(to.incarnation) and not to.empty
        return Hello(
            PROTOCOL_VERSION,
            self.cluster,
            self.id,
            raw.identity.incarnation,
            self.address,
            empty=not raw.configuration.members,
            removed=to is not None and member and raw.is_removed(to.id),
            origin=raw.identity.origin,
            replaced=to is not None and member and raw.is_replaced(to.id, to.incarnation),
        )

    def announce(self, addresses: dict[str, Any], deadline: float) -> Deferred[Any]:
        """Send these addresses to every member, through the log."""
        return self.driver.propose(address_command(addresses), None, 0, deadline)

    def heard_from(self, hello: Hello) -> None:
        """Record the address that a connecting member reports."""
        if hello.address is None or self.address_of(hello.id) == hello.address:
            return
        self._announced[hello.id] = hello.address
        while len(self._announced) > ANNOUNCED_MEMBERS_MAX:
            del self._announced[next(iter(self._announced))]
        self.connect_members()

    def connect_members(self) -> None:
        """Connect to the current members, and disconnect from all others."""
        if self._links is None or self._stopped:
            return
        if self._is_removed:
            self._links.want({})
            return
        members = set(self.peers)
        if self._driver is not None:
            members |= self._driver.committed_configuration.members
            members |= {self._driver.leader or self.id}
            members -= {self.id}
        if not members:
            members = {*self._first_peers, *self._announced}  # joined, but without the log yet
        wanted = {member: self.address_of(member) for member in members}
        self._links.want({key: value for key, value in wanted.items() if value is not None})

    def _answered(self, hello: Hello) -> None:
        """Handle a handshake response that reports this node as removed or replaced."""
        if hello.removed and not self._is_removed:
            self._is_removed = True
            self.connect_members()
            self.events.emit(Removed())
        if hello.replaced and self.driver.raw.stop_voting():
            self.log.error(
                "node {id} was a member with another directory, so the others don't count on it: "
                "remove it with leave({id!r}), then have it join with an empty directory and "
                "bootstrap=False",
                id=self.id,
            )

    def _lost(self, member: str) -> None:
        if self._driver is not None:
            self._driver.lost(member)
