"""Floating IPs: the API's operations, and requests between machines."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

import msgspec
from twisted.internet.defer import Deferred, DeferredList
from twisted.internet.interfaces import IReactorTime
from twisted.internet.task import deferLater
from zope.interface import implementer

from ood.api.responses import WebRequest, json_response
from ood.api.router import Route, Router
from ood.cluster.address.floating import FloatingAddresses, MachineAddresses
from ood.cluster.features.dependencies import ClusterContext, FeatureDependencies
from ood.cluster.membership.memberfile import read_membership
from ood.cluster.membership.standing import MemberState
from ood.common.background import deferred
from ood.common.paths import KEEPALIVED_DIRECTORY, MEMBER_FILE
from ood.errors import ConflictError, NotFoundError, Remedy, UnavailableError
from ood.interfaces import IFloatingAddresses, IMembers
from ood.model.cluster.addresses import AddressStatus, parse_address

TOPIC = "addresses"
SETTLED_SECONDS = 15.0
"""Time allowed for an address to be assigned or released: machines agree within 3 s."""
POLL_SECONDS = 0.2
"""Interval between checks."""
ANSWER_SECONDS = 2.0
"""Timeout for fetching another machine's state."""


def connect(cluster: ClusterContext, deps: FeatureDependencies) -> None:
    """Set up floating IPs between the machines that serve visitors."""
    home, members = deps.home.path, cluster.members
    machine = read_membership(home).machine
    floating = FloatingAddresses(
        deps.reactor,
        deps.clock,
        home / KEEPALIVED_DIRECTORY,
        cluster.shared,
        members,
        machine=machine,
        port=deps.http_port,
        belongs=(home / MEMBER_FILE).exists,
    )

    def permit() -> None:
        state = cluster.standing.state
        floating.permit(
            is_member=state is MemberState.MEMBER, is_removed=state is MemberState.REMOVED
        )

    permit()
    cluster.standing.subscribe(permit)
    floating.setServiceParent(deps.service)  # type: ignore[no-untyped-call]
    deps.before_shutdown.insert(0, floating.release_all)
    cluster.problem_sources.append(floating.problems)

    async def here(request: WebRequest) -> bytes:
        return json_response(request, 200, floating.local_state())

    cluster.routes.mount(TOPIC, Router([(Route("GET", "/here"), here)]))
    deps.api.address_handlers.addresses = FloatingAddressAdmin(floating, members, deps.clock)


@implementer(IFloatingAddresses)
class FloatingAddressAdmin:
    """Lists, adds and removes the cluster's floating IPs for the API.

    See :class:`~ood.interfaces.IFloatingAddresses`.
    """

    def __init__(self, floating: FloatingAddresses, members: IMembers, clock: IReactorTime) -> None:
        self._floating = floating
        self._members = members
        self._clock = clock

    @property
    def known(self) -> tuple[str, ...]:
        return self._floating.addresses

    def addresses(self) -> Deferred[list[AddressStatus]]:
        return Deferred.fromCoroutine(self._statuses(self._floating.addresses))

    async def _statuses(self, addresses: Iterable[str]) -> list[AddressStatus]:
        others = sorted(self._members.answering - {self._members.me})
        asked: list[Deferred[Any]] = [
            self._members.ask(name, "GET", f"/cluster/{TOPIC}/here", seconds=ANSWER_SECONDS)
            for name in others
        ]
        answers: Any = await DeferredList(asked, consumeErrors=True)
        found = {
            name: msgspec.convert(here, MachineAddresses)
            for name, (answered, here) in zip(others, answers, strict=True)
            if answered
        }
        found[self._members.me] = self._floating.local_state()
        return [_status(address, found) for address in addresses]

    @deferred
    async def add_address(self, address: str) -> AddressStatus:
        floating = parse_address(address)
        address = floating.address
        for machine in self._members.machines.values():
            if machine.address == address:
                reason = f"{address} is {machine.name}'s own address"
                raise ConflictError(reason, "choose an address that no server has")
        self._floating.check()
        await self._floating.add(floating)
        status = await self._settled(address, lambda one: bool(one.machines))
        if not status.machines:
            reasons = "; ".join(f"{name}: {one.reason}" for name, one in status.troubles.items())
            hints = [one.hint for one in status.troubles.values()]
            raise UnavailableError(
                f"no server has taken {address} yet{reasons and f' ({reasons})'}",
                hints[0] if hints else "does ood answer on its HTTP port there?",
            )
        return status

    @deferred
    async def remove_address(self, address: str) -> None:
        address = parse_address(address).address
        if address not in self._floating.addresses:
            raise NotFoundError(
                f"{address} isn't a floating IP of the cluster",
                Remedy("see", "ood cluster address"),
            )
        await self._floating.remove(address)
        status = await self._settled(address, lambda one: not one.machines)
        if status.machines:
            raise UnavailableError(f"{', '.join(status.machines)} still has {address}")

    async def _settled(self, address: str, done: Callable[[AddressStatus], bool]) -> AddressStatus:
        """Return an address's state once ``done`` accepts it, or after a timeout."""
        deadline = self._clock.seconds() + SETTLED_SECONDS
        while True:
            (status,) = await self._statuses([address])
            if done(status) or self._clock.seconds() > deadline:
                return status
            await deferLater(self._clock, POLL_SECONDS)


def _status(address: str, found: Mapping[str, MachineAddresses]) -> AddressStatus:
    machines = tuple(name for name, here in sorted(found.items()) if address in here.addresses)
    problems = {
        name: here.problems[address]
        for name, here in sorted(found.items())
        if address in here.problems
    }
    return AddressStatus(address=address, machines=machines, troubles=problems)
