"""A cluster's floating IPs, from one machine's point of view.

===========================  ==================================================================
``addresses/at/ADDRESS``     a floating IP, and its number in VRRP
``addresses/from/MACHINE``   a machine's data for its configuration
===========================  ==================================================================
"""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any

import msgspec
import psutil
from twisted.internet.defer import Deferred
from twisted.internet.interfaces import IReactorTime

from ood.cluster.address import check
from ood.cluster.address.configuration import (
    InterfaceBinding,
    Interfaces,
    NoInterfaceError,
    VrrpInstance,
    find_binding,
    interface_address,
    render_configuration,
)
from ood.cluster.address.keepalived import Keepalived, find_keepalived, only_root_can_change
from ood.common.background import BackgroundService, deferred
from ood.common.clock import PeriodicCall
from ood.common.recordfile import RecordFile
from ood.errors import OodError, UnavailableError
from ood.interfaces import IMembers, IReplicatedStore
from ood.model.cluster.addresses import ADDRESSES, FLOATING, AddressFault, FloatingAddress
from ood.model.cluster.members import Machine
from ood.model.monitoring.findings import Finding, member_fault

MACHINES = f"{ADDRESSES}from/"
"""Key prefix for per-machine data."""
LOOPBACK = "127.0.0.1"
CHECK_SECONDS = 30.0
"""Interval of checks whether this machine's own addresses have changed."""
ROUTERS_MAX = 255
"""Maximum number of addresses: VRRP has only this many router IDs."""


class StoredAddress(msgspec.Struct, frozen=True):
    """A floating IP and its VRRP router ID, as stored in etcd."""

    floating: FloatingAddress
    router: int

    def as_values(self) -> dict[str, bytes]:
        return {f"{FLOATING}{self.floating.address}": msgspec.msgpack.encode(self)}


class KnownAddresses(msgspec.Struct, frozen=True):
    """The floating IPs as of this machine's last contact with a quorum."""

    addresses: tuple[StoredAddress, ...] = ()


def address_file(directory: Path) -> RecordFile[KnownAddresses]:
    """Open the record in keepalived's directory, which a recovery needs after a reboot."""
    return RecordFile(directory / "addresses.json", KnownAddresses)


class VrrpPeer(msgspec.Struct, frozen=True):
    """The data that other machines need to configure a machine as their VRRP peer.

    :ivar host: its HTTP endpoint; empty if it has none.
    :ivar sources: its source address for VRRP, by floating IP that it can take.
    """

    host: str
    sources: dict[str, str]


class MachineAddresses(msgspec.Struct, frozen=True):
    """A machine's report of its IP addresses and its problems with floating IPs.

    :ivar addresses: all its IP addresses.
    :ivar problems: why it can't take floating IPs.
    """

    addresses: list[str] = msgspec.field(name="own")
    problems: dict[str, AddressFault] = msgspec.field(name="troubles")


class FloatingAddresses(BackgroundService):
    """Keeps this machine's keepalived configured for the cluster's floating IPs.

    :param directory: the directory for keepalived's files.
    :param machine: this machine.
    :param port: ood's HTTP port on this machine; 0 if there is none.
    :param belongs: returns whether this machine is still in the cluster.
    """

    name = "addresses"

    def __init__(
        self,
        reactor: Any,
        clock: IReactorTime,
        directory: Path,
        shared: IReplicatedStore,
        members: IMembers,
        *,
        machine: Machine,
        port: int,
        belongs: Callable[[], bool],
    ) -> None:
        super().__init__()
        self._clock = clock
        self._shared = shared
        self._members = members
        self._machine = machine
        self._port = port
        address = f"[{machine.address}]" if ":" in machine.address else machine.address
        self._host = f"{address}:{port}" if port else ""
        self._belongs = belongs
        self._keepalived = Keepalived(reactor, clock, directory)
        self._file = address_file(directory)
        self._stored: dict[str, StoredAddress] = {}
        self._peers: dict[str, VrrpPeer] = {}
        self._known = self._is_removed = False
        self._problems: dict[str, OodError] = {}

    def startService(self) -> None:
        super().startService()  # type: ignore[no-untyped-call]
        self._keepalived.start()
        self.on_stop(
            self._shared.watch(ADDRESSES, self._shared_changed),
            self._members.subscribe(self.converge),
        )
        periodic = PeriodicCall(self._clock, CHECK_SECONDS, self.converge)
        periodic.call_now()
        self.on_stop(periodic.stop)

    @deferred
    async def stopService(self) -> None:
        """Stop managing the addresses; they stay, because ood may only be restarting."""
        # keepalived first, because visitors no longer get responses
        keepalived = self._keepalived.stop() if self._belongs() else self._keepalived.end()
        stopping = Deferred.fromCoroutine(keepalived)
        await super().stopService()
        await stopping

    def permit(self, *, is_member: bool, is_removed: bool) -> None:
        """Take addresses only as a confirmed member, and give them up after a removal."""
        self._is_removed = is_removed
        self._keepalived.permit(may_start=is_member)
        if self.running:
            self.converge()

    async def release_all(self) -> None:
        """Release all addresses to other machines now."""
        await self._keepalived.end()

    def _shared_changed(self, values: Mapping[str, bytes | None]) -> None:
        for key, value in values.items():
            name = key.rpartition("/")[2]
            known: dict[str, Any] = self._stored if key.startswith(FLOATING) else self._peers
            kind: Any = StoredAddress if known is self._stored else VrrpPeer
            if value is None:
                known.pop(name, None)
            else:
                known[name] = msgspec.msgpack.decode(value, type=kind)
        self._known = True
        self._file.change(addresses=tuple(self._stored.values()))
        self.converge()

    # -- this machine's part

    def converge(self) -> None:
        """Apply the shared data to keepalived."""
        machines = self._members.machines
        if self._is_removed:
            self._keepalived.configure("")
            return
        if self._machine.witness or not self._known or self._machine.name not in machines:
            return  # until the shared data is known, nothing changes
        bindings = self._bindings()
        peer = VrrpPeer(self._host, {address: one.source for address, one in bindings.items()})
        if peer != self._peers.get(self._machine.name, VrrpPeer(self._host, {})):
            self._peers[self._machine.name] = peer
            self._background.run("publishing VRRP addresses", self._publish(peer))
        instances = [self._instance(address, one) for address, one in bindings.items()]
        program = f"{sys.executable} -I -S {check.__file__}"
        command = f"{program} {self._keepalived.upgrade_file}"
        hosts = [f"{LOOPBACK}:{self._port}", *self._other_hosts()] if self._port else []
        text = render_configuration(
            self._machine.name,
            instances,
            command,
            hosts,
            secure=only_root_can_change(sys.executable),
        )
        self._keepalived.configure(text if instances else "")

    def _other_hosts(self) -> list[str]:
        """Return the HTTP endpoints of the other machines that could take over an address."""
        return [
            peer.host
            for name, peer in sorted(self._peers.items())
            if name != self._machine.name and name in self._members.machines and peer.host
        ]

    def _bindings(self) -> dict[str, InterfaceBinding]:
        """Return the binding of each address that this machine can carry."""
        interfaces, member, found = _interfaces(), self._machine.address, {}
        self._problems = {}
        for address, stored in sorted(self._stored.items()):
            try:
                found[address] = find_binding(
                    stored.floating, interfaces, self._stored.keys(), member
                )
            except NoInterfaceError as error:
                self._problems[address] = error
        return found

    def _instance(self, address: str, binding: InterfaceBinding) -> VrrpInstance:
        """Return this machine's VRRP instance for an address.

        Removed machines remain peers: one that returns would otherwise take the address, too,
        because it hears no advertisements.
        """
        router, me = self._stored[address].router, self._machine.name
        machines = sorted(name for name, peer in self._peers.items() if address in peer.sources)
        # the order differs by address, so that each machine gets some of them
        turn = router % len(machines)
        order = machines[turn:] + machines[:turn]
        peers = [self._peers[name].sources[address] for name in machines if name != me]
        return VrrpInstance(self._stored[address].floating, router, binding, peers, order.index(me))

    async def _publish(self, peer: VrrpPeer) -> None:
        value = msgspec.msgpack.encode(peer) if peer.sources else None
        try:
            await self._shared.put({f"{MACHINES}{self._machine.name}": value})
        except UnavailableError:  # reported at the next check
            self._peers.pop(self._machine.name, None)

    def check(self) -> None:
        """Raise :class:`~ood.errors.StartupError` if this machine couldn't take any address."""
        if not self._machine.witness:
            find_keepalived()

    def local_state(self) -> MachineAddresses:
        """Return this machine's state."""
        addresses_here = {str(one.ip) for addresses in _interfaces().values() for one in addresses}
        problems = {
            address: AddressFault(code=error.code, reason=error.message, hint=error.hint)
            for address in self._stored
            if (error := self._problems.get(address) or self._keepalived.problem)
        }
        return MachineAddresses(sorted(addresses_here), problems)

    def problems(self) -> Iterator[Finding]:
        """Yield the reasons why this machine can't take over addresses."""
        problem = self._keepalived.problem
        if problem is not None:
            yield member_fault(
                f"this server can't take a floating IP: {problem}", code="keepalived"
            )
        for address, error in self._problems.items():
            cause = f"{address} can't be assigned to this server: {error}"
            yield member_fault(cause, code="address_unassignable", subject=address)

    # -- shared by all machines

    @property
    def addresses(self) -> tuple[str, ...]:
        return tuple(sorted(self._stored))

    async def add(self, floating: FloatingAddress) -> None:
        """Add an address, or change its prefix length."""
        lease = await self._shared.acquire_lease("addresses")
        try:
            values = await self._shared.read(FLOATING)
            stored = {
                key.removeprefix(FLOATING): msgspec.msgpack.decode(one, type=StoredAddress)
                for key, one in values.items()
            }
            known = stored.get(floating.address)
            router = (
                known.router if known else _free_router_id({one.router for one in stored.values()})
            )
            await self._shared.put(StoredAddress(floating, router).as_values())
        finally:
            lease.release()

    async def remove(self, address: str) -> None:
        await self._shared.put({f"{FLOATING}{address}": None})


def _free_router_id(taken: set[int]) -> int:
    for number in range(1, ROUTERS_MAX + 1):
        if number not in taken:
            return number
    raise UnavailableError(
        f"the cluster already has {ROUTERS_MAX} floating IPs", "remove one first"
    )


def _interfaces() -> Interfaces:
    return {
        name: [
            interface_address(one.address, one.netmask)
            for one in addresses
            if one.family.name in {"AF_INET", "AF_INET6"}
        ]
        for name, addresses in psutil.net_if_addrs().items()
    }
