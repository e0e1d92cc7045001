"""The counting schedulers, as in the kernel: round robin, least connections, locality.

A scheduler sees its service's targets as one list, newest first, and ties go to the first in
it. It is told when a target is added, removed or changed.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from math import gcd
from typing import NamedTuple

ACTIVE_COST = 256
"""Weight of an active connection, relative to an inactive one."""

UNCHANGED_SECONDS = 24 * 3600
"""lblcr shrinks its set after a day without changes, as the kernel does."""


class Flow(NamedTuple):
    """Source and destination of a new connection.

    :ivar source: the client's address, 4 or 16 bytes.
    :ivar destination: the service's address, 4 or 16 bytes.
    :ivar time: in seconds.
    """

    source: bytes
    source_port: int
    destination: bytes
    time: float = 0.0


@dataclass(slots=True, eq=False)
class Target:
    """A backend server as the load balancer's schedulers see it: weight, limits and load.

    Counts and thresholds follow the kernel: a connection begins inactive and is active while a TCP
    connection is established; a UDP flow stays inactive. Thresholds count both.

    :ivar last_weight: the latest weight other than 0, by which Maglev keeps a quiesced server's
        slots.
    :ivar excluded: True while it must not be chosen, because it has refused the connection.
    :ivar available: False once the server was removed from its service.
    """

    address: bytes
    port: int
    weight: int = 1
    upper: int = 0
    lower: int = 0
    active: int = 0
    inactive: int = 0
    persistent: int = 0
    overloaded: bool = False
    excluded: bool = False
    available: bool = True
    last_weight: int = field(init=False)

    def __post_init__(self) -> None:
        self.last_weight = self.weight

    @property
    def usable(self) -> bool:
        """Whether the target takes new connections."""
        return self.weight > 0 and not self.overloaded and not self.excluded

    @property
    def connections(self) -> int:
        """The connection count that is compared with the thresholds."""
        return self.active + self.inactive

    def edit(self, weight: int, upper: int, lower: int) -> None:
        """Change the settings; raising or removing a limit ends an overload."""
        if upper == 0 or upper > self.upper:
            self.overloaded = False
        self.weight = weight
        if weight:
            self.last_weight = weight
        self.upper = upper
        self.lower = lower

    def bind(self) -> None:
        """Count a new connection."""
        self.inactive += 1
        if self.upper and self.connections >= self.upper:
            self.overloaded = True

    def activate(self) -> None:
        """Count a connection as established."""
        self.inactive -= 1
        self.active += 1

    def release(self, *, active: bool) -> None:
        """Count a connection that ended; this may end an overload."""
        if active:
            self.active -= 1
        else:
            self.inactive -= 1
        if self.lower:
            lifted = self.connections < self.lower
        else:
            lifted = not self.upper or self.connections * 4 < self.upper * 3
        if lifted:
            self.overloaded = False


class Scheduler:
    """Base class for the algorithms that choose a backend server for a new connection.

    :ivar targets: the service's targets, newest first; shared, not copied.
    :ivar flags: names of the service's flags.
    """

    flags: frozenset[str] = frozenset()

    def __init__(self, targets: list[Target]) -> None:
        self.targets = targets
        self.changed()

    def changed(self) -> None:
        """Called after a target was added or edited."""

    def removed(self, _target: Target, _index: int) -> None:
        """Called after a target was removed from position ``_index``."""
        self.changed()

    def pick(self, flow: Flow) -> Target | None:
        """Return the target for a connection; None refuses it."""
        raise AssertionError(f"{type(self).__name__} does not schedule {flow}")


class RoundRobin(Scheduler):
    """The ``rr`` scheduler: chooses the next usable server in the list."""

    last: Target | None = None

    def removed(self, target: Target, index: int) -> None:
        """Step back if the last chosen target was removed."""
        if target is self.last:
            self.last = self.targets[index - 1] if index else None

    def pick(self, _flow: Flow) -> Target | None:
        start = 0 if self.last is None else self.targets.index(self.last) + 1
        for target in (*self.targets[start:], *self.targets[:start]):
            if target.usable:
                self.last = target
                return target
        return None


class WeightedRoundRobin(Scheduler):
    """The ``wrr`` scheduler: chooses servers in turn, in proportion to their weights.

    It passes over the list with a required weight that decreases by the weights' gcd.
    """

    def __init__(self, targets: list[Target]) -> None:
        self.current = 0
        super().__init__(targets)
        self.current = self.highest

    def changed(self) -> None:
        """Restart at the head of the list with the new weights."""
        self.at = -1
        weights = [target.weight for target in self.targets if target.weight > 0]
        self.step = gcd(*weights) or 1
        self.highest = max(weights, default=0) - (self.step - 1)
        if self.current > self.highest or not self.current:
            self.current = self.highest
        elif self.step > 1:
            self.current = self.current // self.step * self.step + 1

    def pick(self, _flow: Flow) -> Target | None:
        if not self.highest:
            return None
        start = self.at
        begin, stop = start + 1, len(self.targets)
        last_pass = restarted = False
        while True:
            for index in range(begin, stop):
                target = self.targets[index]
                if target.usable and target.weight >= self.current:
                    self.at = index
                    return target
            if last_pass and restarted and start >= 0:
                self.at = start
                return None
            begin = 0
            self.current -= self.step
            if self.current <= 0:
                self.current = self.highest
                if last_pass or start < 0:
                    self.at = -1
                    return None
                restarted = True
            last_pass = self.current <= self.step
            if last_pass and restarted and start >= 0:
                stop = start + 1


def overhead(target: Target) -> int:
    """Return a backend server's load for the least-connection schedulers, as in IPVS."""
    return target.active * ACTIVE_COST + target.inactive


def least_loaded(targets: Iterable[Target]) -> Target | None:
    """Return the usable backend server with the lowest connection load per weight."""
    least: Target | None = None
    load = 0
    for target in targets:
        if not target.usable:
            continue
        cost = overhead(target)
        if least is None or load * target.weight > cost * least.weight:
            least, load = target, cost
    return least


def shortest_delay_target(targets: Iterable[Target]) -> Target | None:
    """Return the usable backend server with the lowest ``(active + 1) / weight``."""
    least: Target | None = None
    for target in targets:
        if not target.usable:
            continue
        if least is None or (least.active + 1) * target.weight > (target.active + 1) * least.weight:
            least = target
    return least


class LeastConnections(Scheduler):
    """The ``lc`` scheduler: chooses the least loaded server, whatever its weight."""

    def pick(self, _flow: Flow) -> Target | None:
        usable = [target for target in self.targets if target.usable]
        return min(usable, key=overhead, default=None)


class WeightedLeastConnections(Scheduler):
    """The ``wlc`` scheduler: chooses the server with the lowest load per weight."""

    def pick(self, _flow: Flow) -> Target | None:
        return least_loaded(self.targets)


class ShortestExpectedDelay(Scheduler):
    """The ``sed`` scheduler: chooses the server that would serve a connection soonest."""

    def pick(self, _flow: Flow) -> Target | None:
        return shortest_delay_target(self.targets)


class NeverQueue(Scheduler):
    """The ``nq`` scheduler: chooses an idle server, or else the shortest expected delay."""

    def pick(self, _flow: Flow) -> Target | None:
        idle = (target for target in self.targets if target.usable and not target.active)
        return next(idle, None) or shortest_delay_target(self.targets)


def highest_weight_target(targets: Iterable[Target]) -> Target | None:
    """Return the first backend server with the highest weight; None if there are none."""
    return max(targets, key=lambda target: target.weight, default=None)


class Failover(Scheduler):
    """The ``fo`` scheduler: always chooses the usable server with the highest weight."""

    def pick(self, _flow: Flow) -> Target | None:
        return highest_weight_target(target for target in self.targets if target.usable)


class Overflow(Scheduler):
    """The ``ovf`` scheduler: fills servers in order of weight, the highest first.

    A server is full when it has more active connections than its weight.
    """

    def pick(self, _flow: Flow) -> Target | None:
        return highest_weight_target(
            target for target in self.targets if target.usable and target.active <= target.weight
        )


class LocalityScheduler(Scheduler):
    """Base class for schedulers that fill one server before the next, to use its caches.

    The kernel keeps servers for each destination; a relayed service has only one address.
    """

    def crowded(self, target: Target) -> bool:
        """Return whether ``target`` is overloaded while another one is at half its capacity."""
        return target.active > target.weight and any(
            other.active * 2 < other.weight for other in self.targets
        )


class LocalityLeastConnections(LocalityScheduler):
    """The ``lblc`` scheduler: keeps choosing the same server until it is overloaded."""

    last: Target | None = None

    def pick(self, _flow: Flow) -> Target | None:
        last = self.last
        # the kernel heeds weight 0 here, but not an overload by thresholds
        usable = last is not None and last.available and last.weight and not last.excluded
        if last is None or not usable or self.crowded(last):
            last = least_loaded(self.targets)
            self.last = last or self.last
        return last


class LocalityReplication(LocalityScheduler):
    """The ``lblcr`` scheduler: uses a subset of the servers, which grows under overload.

    The subset is kept newest first.
    """

    def __init__(self, targets: list[Target]) -> None:
        self._replicas: list[Target] = []
        self._modified = 0.0
        super().__init__(targets)

    def pick(self, flow: Flow) -> Target | None:
        """Return the least loaded server of the set, or add one to it."""
        least = least_loaded(target for target in self._replicas if target.available)
        self._shrink(flow.time)
        if least is not None and not self.crowded(least):
            return least
        chosen = least_loaded(self.targets)
        if chosen is not None and chosen not in self._replicas:
            self._replicas.insert(0, chosen)
            self._modified = flow.time
        return chosen

    def _shrink(self, now: float) -> None:
        """Remove the most loaded server if the set has been unchanged for a day."""
        if len(self._replicas) < 2 or now <= self._modified + UNCHANGED_SECONDS:
            return
        most: Target | None = None
        for target in self._replicas:
            if target.weight and (
                most is None or overhead(most) * target.weight < overhead(target) * most.weight
            ):
                most = target
        if most is not None:
            self._replicas.remove(most)
            self._modified = now
