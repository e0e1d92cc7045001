"""Scheduling of one service: targets, scheduler, persistence, thresholds.

This mirrors the kernel's virtual service; the userspace engine drives it.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from ood.balancer.core.hashing import DestinationHashing, MaglevHashing, SourceHashing
from ood.balancer.core.schedulers import (
    Failover,
    Flow,
    LeastConnections,
    LocalityLeastConnections,
    LocalityReplication,
    NeverQueue,
    Overflow,
    RoundRobin,
    Scheduler,
    ShortestExpectedDelay,
    Target,
    WeightedLeastConnections,
    WeightedRoundRobin,
)
from ood.balancer.core.state import Counts, ServerKey, ServerSettings, VirtualSettings

SCHEDULERS: dict[str, type[Scheduler]] = {
    "rr": RoundRobin,
    "wrr": WeightedRoundRobin,
    "lc": LeastConnections,
    "wlc": WeightedLeastConnections,
    "lblc": LocalityLeastConnections,
    "lblcr": LocalityReplication,
    "dh": DestinationHashing,
    "sh": SourceHashing,
    "sed": ShortestExpectedDelay,
    "nq": NeverQueue,
    "mh": MaglevHashing,
    "fo": Failover,
    "ovf": Overflow,
}

EXTENSION_SECONDS = 60.0
"""Extension of an expired template that still has connections; the kernel's value."""


@dataclass(slots=True, eq=False)
class PersistenceTemplate:
    """A sticky session: the backend server that gets all connections of one client."""

    target: Target
    connections: int = 0
    expires: float = 0.0


class ScheduledConnection:
    """A connection that counts towards its backend server's load until it is released."""

    __slots__ = ("_active", "_released", "_template", "target")

    def __init__(self, target: Target, template: PersistenceTemplate | None) -> None:
        self.target = target
        self._template = template
        self._active = False
        self._released = False
        target.bind()
        if template is not None:
            template.connections += 1

    def established(self) -> None:
        """Count the connection as active."""
        if not self._active and not self._released:
            self._active = True
            self.target.activate()

    def release(self) -> None:
        if self._released:
            return
        self._released = True
        self.target.release(active=self._active)
        if self._template is not None:
            self._template.connections -= 1


class ServerPool:
    """The backend servers of one relayed service; chooses one for each new connection.

    :ivar targets: newest first, as in the kernel.
    """

    def __init__(self, settings: VirtualSettings) -> None:
        self.targets: list[Target] = []
        self._by_key: dict[ServerKey, Target] = {}
        self._removed: dict[ServerKey, Target] = {}
        self._templates: dict[bytes, PersistenceTemplate] = {}
        self._use(settings)

    def _use(self, settings: VirtualSettings) -> None:
        self.settings = settings
        self._scheduler = SCHEDULERS[settings.scheduler](self.targets)
        self._scheduler.flags = frozenset(settings.flag_names())

    def edit(self, settings: VirtualSettings) -> None:
        """Change the settings; the scheduler's state is lost only if the scheduler changes."""
        if settings.scheduler != self.settings.scheduler:
            self._use(settings)
        self.settings = settings
        self._scheduler.flags = frozenset(settings.flag_names())

    def __contains__(self, key: ServerKey) -> bool:
        return key in self._by_key

    def add(self, key: ServerKey, settings: ServerSettings) -> None:
        """Add a server; one that was removed with open connections resumes its counts."""
        target = self._removed.pop(key, None)
        if target is None:
            target = Target(key.address, key.port)
        target.available = True
        target.edit(settings.weight, settings.upper, settings.lower)
        target.last_weight = settings.weight
        self._by_key[key] = target
        self.targets.insert(0, target)
        self._scheduler.changed()

    def edit_server(self, key: ServerKey, settings: ServerSettings) -> None:
        self._by_key[key].edit(settings.weight, settings.upper, settings.lower)
        self._scheduler.changed()

    def remove(self, key: ServerKey) -> None:
        """Remove a server; its connections continue."""
        target = self._by_key.pop(key)
        index = self.targets.index(target)
        del self.targets[index]
        target.available = False
        if target.connections:
            self._removed[key] = target
        self._scheduler.removed(target, index)

    def counts(self, key: ServerKey) -> Counts:
        target = self._by_key[key]
        return Counts(target.active, target.inactive, target.persistent)

    def open(self, flow: Flow, refused: Sequence[Target] = ()) -> ScheduledConnection | None:
        """Choose a server for a new connection; None refuses it.

        :param refused: servers that refused the connection already.
        """
        for target in refused:
            target.excluded = True
        try:
            return self._choose(flow)
        finally:
            for target in refused:
                target.excluded = False

    def _choose(self, flow: Flow) -> ScheduledConnection | None:
        if not self.settings.timeout:
            target = self._scheduler.pick(flow)
            return None if target is None else ScheduledConnection(target, None)
        template = self._template(flow)
        return None if template is None else ScheduledConnection(template.target, template)

    def _template(self, flow: Flow) -> PersistenceTemplate | None:
        network = mask_address(flow.source, self.settings.netmask)
        template = self._templates.get(network)
        if template is None or not self._is_valid(template, flow.time):
            self._forget(network)
            target = self._scheduler.pick(flow)
            if target is None:
                return None
            template = self._templates[network] = PersistenceTemplate(target)
            target.persistent += 1
        template.expires = flow.time + self.settings.timeout
        return template

    def _is_valid(self, template: PersistenceTemplate, now: float) -> bool:
        # Persistent clients stay with an overloaded server, but leave one that has weight 0 or
        # refuses.
        target = template.target
        alive = template.connections > 0 or now < template.expires
        return alive and target.available and target.weight > 0 and not target.excluded

    def _forget(self, network: bytes) -> None:
        template = self._templates.pop(network, None)
        if template is not None:
            template.target.persistent -= 1

    def expire(self, now: float) -> None:
        """Drop expired templates, and removed servers without connections."""
        for network, template in list(self._templates.items()):
            if now < template.expires:
                continue
            if template.connections:
                template.expires = now + EXTENSION_SECONDS
            else:
                self._forget(network)
        for key, target in list(self._removed.items()):
            if not target.connections:
                del self._removed[key]


def mask_address(address: bytes, netmask: int) -> bytes:
    """Mask a client's address: by a netmask for IPv4, by a prefix length for IPv6."""
    size = len(address)
    mask = netmask if size == 4 else ((1 << netmask) - 1) << (128 - netmask)
    return (int.from_bytes(address, "big") & mask).to_bytes(size, "big")
