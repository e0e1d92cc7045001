"""Monitored members; subclasses define how messages travel."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable

from ood.raft.core.types import Configuration, Message, Options, Role
from ood.raft.sim.disk import Disk
from ood.raft.sim.member import SimulatedMember
from ood.raft.sim.monitors import Monitors


class Cluster(ABC):
    """Base class for a simulated Raft cluster; subclasses define how messages travel.

    :ivar name: the cluster's id in handshakes.
    :ivar wiped: nodes that lost their disk and aren't replaced yet.
    :ivar incarnations: whether handshakes include the incarnation.
    """

    def __init__(self, options: Options, jitter: Callable[[int], int]) -> None:
        self.name = "simulated"
        self.incarnations = True
        self.wiped: set[str] = set()
        self.options, self.jitter = options, jitter
        self.monitors = Monitors()
        self.make_disk: Callable[[], Disk] = Disk
        self.members: dict[str, SimulatedMember] = {}

    def add(
        self, name: str, voters: Iterable[str] = (), learners: Iterable[str] = ()
    ) -> SimulatedMember:
        """Add a node without starting it; without voters it waits to be added."""
        first = frozenset(voters)
        bootstrap = Configuration(voters=first, learners=frozenset(learners)) if first else None
        member = SimulatedMember(
            self, name, bootstrap=bootstrap, options=self.options, jitter=self.jitter
        )
        self.members[name] = member
        return member

    @abstractmethod
    def post(self, source: SimulatedMember, message: Message) -> None:
        """Carry a message, or lose it."""

    def observe(self, member: SimulatedMember) -> None:
        """Check a node's invariants after a step."""
        member.monitors.observe(member)

    def monitored(self) -> list[SimulatedMember]:
        """Return the members, except those that bootstrapped another cluster by mistake."""
        return [member for member in self.members.values() if member.monitors is self.monitors]

    def leader(self) -> SimulatedMember | None:
        """Return the leader of the highest term."""
        leaders = [m for m in self.monitored() if m.raw and m.core.role is Role.LEADER]
        return max(leaders, key=lambda m: m.core.term, default=None)
