"""Plans the steps from an engine's actual to its desired state, keeping live connections.

:func:`make_plan` compares the two and returns steps in this order:

1. new services, with their servers;
2. new servers of existing services, so that there is always somewhere to send connections;
3. edits in place, of servers and then of services;
4. servers to remove: first weight 0, and removal once they have no connections left (or
   their time is up);
5. services to remove, after their last server.

Steps are values, so that plans can be compared.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import NamedTuple, TypeAlias

from ood.balancer.core.state import (
    PROTOCOLS,
    Actual,
    ActualServer,
    ActualService,
    Desired,
    DesiredService,
    ServerKey,
    ServerSettings,
    VirtualKey,
    VirtualSettings,
)


class AddService(NamedTuple):
    """A plan step that creates a load balancer service."""

    service: VirtualKey
    settings: VirtualSettings


class EditService(NamedTuple):
    """A plan step that changes a load balancer service's settings in place."""

    service: VirtualKey
    settings: VirtualSettings


class RemoveService(NamedTuple):
    """A plan step that removes a load balancer service and any remaining servers."""

    service: VirtualKey


class AddServer(NamedTuple):
    """A plan step that adds a backend server to a load balancer service."""

    service: VirtualKey
    server: ServerKey
    settings: ServerSettings


class EditServer(NamedTuple):
    """A plan step that changes a backend server's weight or other settings in place."""

    service: VirtualKey
    server: ServerKey
    settings: ServerSettings


class RemoveServer(NamedTuple):
    """A plan step that removes a backend server from a load balancer service."""

    service: VirtualKey
    server: ServerKey


Step: TypeAlias = AddService | EditService | RemoveService | AddServer | EditServer | RemoveServer

ServerRef: TypeAlias = tuple[VirtualKey, ServerKey]
"""A server in a service."""


@dataclass(frozen=True)
class Plan:
    """The changes that bring the load balancer from its actual to its desired state.

    :ivar steps: the steps, in order of execution.
    :ivar draining: servers to remove, with their drain deadlines.
    """

    steps: tuple[Step, ...]
    draining: Mapping[ServerRef, float]


def make_plan(
    desired: Desired,
    actual: Actual,
    owned: Mapping[VirtualKey, int],
    draining: Mapping[ServerRef, float],
    now: float,
) -> Plan:
    """Return the steps that bring the load balancer from ``actual`` to ``desired``.

    :param owned: the services that ood may remove, with the seconds that their servers may take
        to drain; others stay as they are.
    :param draining: the ``draining`` of the previous plan.
    """
    planner = Planner(draining, now)
    for key, wanted in desired.items():
        existing = actual.get(key)
        if existing is None:
            planner.create(key, wanted)
        elif existing.settings != wanted.settings or not _same(wanted, existing):
            planner.change(key, wanted, existing)
    for key, seconds in owned.items():
        if key in actual and key not in desired:
            planner.end(key, actual[key], seconds)
    return planner.plan()


def _same(wanted: DesiredService, existing: ActualService) -> bool:
    if len(wanted.servers) != len(existing.servers):
        return False
    servers = existing.servers
    for key, settings in wanted.servers.items():
        server = servers.get(key)
        if server is None or server.settings != settings:
            return False
    return True


class Planner:
    """Collects load balancer changes in phases, so that additions precede removals."""

    def __init__(self, before: Mapping[ServerRef, float], now: float) -> None:
        self.before = before
        self.now = now
        self.created: list[Step] = []
        self.joining: list[Step] = []
        self.edits: list[Step] = []
        self.leaving: list[Step] = []
        self.ending: list[Step] = []
        self.draining: dict[ServerRef, float] = {}

    def plan(self) -> Plan:
        order = (self.created, self.joining, self.edits, self.leaving, self.ending)
        return Plan(tuple(step for phase in order for step in phase), self.draining)

    def create(self, key: VirtualKey, wanted: DesiredService) -> None:
        self.created.append(AddService(key, wanted.settings))
        for server, settings in wanted.servers.items():
            self.created.append(AddServer(key, server, settings))

    def change(self, key: VirtualKey, wanted: DesiredService, existing: ActualService) -> None:
        for server, settings in wanted.servers.items():
            present = existing.servers.get(server)
            if present is None:
                self.joining.append(AddServer(key, server, settings))
            elif present.settings != settings:
                self.edits.append(EditServer(key, server, settings))
        if existing.settings != wanted.settings:
            self.edits.append(EditService(key, wanted.settings))
        for server, present in existing.servers.items():
            if server not in wanted.servers:
                self.leave((key, server), present, 0 if server in wanted.dead else wanted.drain)

    def leave(self, ref: ServerRef, present: ActualServer, seconds: int) -> bool:
        """Add the next step of removing a server; return whether it is removed after that."""
        deadline = self.before.get(ref)
        quiesced = present.settings.weight == 0
        drained = deadline is not None and quiesced and self._is_drained(ref, present, deadline)
        if seconds == 0 or drained:
            self.leaving.append(RemoveServer(*ref))
            return True
        if not quiesced:
            self.leaving.append(EditServer(*ref, present.settings._replace(weight=0)))
        # A server that is already draining keeps its deadline.
        self.draining[ref] = self.now + seconds if deadline is None else deadline
        return False

    def _is_drained(self, ref: ServerRef, present: ActualServer, deadline: float) -> bool:
        if self.now >= deadline:
            return True
        counts = present.counts
        # a closed TCP connection stays inactive for minutes; a UDP flow is never active
        return not (counts.active or (ref[0].protocol == PROTOCOLS["udp"] and counts.inactive))

    def end(self, key: VirtualKey, existing: ActualService, seconds: int) -> None:
        """Drain a service, then remove it."""
        servers = existing.servers.items()
        gone = [self.leave((key, server), present, seconds) for server, present in servers]
        if all(gone):
            self.ending.append(RemoveService(key))
