"""Enforces ``allowOutgoing``, and keeps clones from production's ports."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from ipaddress import ip_network
from pathlib import Path
from typing import TypeVar

from twisted.logger import Logger

from ood.model.data.engines import MONGODB, PORTS
from ood.model.logins import Login
from ood.model.security.outgoing import Destination, is_port, parse_destinations
from ood.model.security.sandbox import NOT_ROOT
from ood.system.accounts import SystemUser
from ood.system.sandbox.nftables import NftTable
from ood.system.sandbox.tables import CloneRules, CloneTable, OutgoingTable, PacketMatch

DOWNLOADS, BUILDS, INSTALLS = 65520, 65521, 65522
"""Group ids that mark commands with more destinations. Debian and systemd assign them to nobody.

Downloads may connect anywhere. A clone's package managers are marked as installs instead.
"""
DNS_PORTS, WEB_PORTS, GIT_PORTS = (53,), (80, 443), (22, 9418)
ASSIGNED_PORTS = Path("/proc/sys/net/ipv4/ip_local_port_range")
"""What a program gets for port 0. Browsers and bundlers talk to their children that way."""
LOOPBACK_NETWORKS = (ip_network("127.0.0.0/8"), ip_network("::1"))

Rules = TypeVar("Rules")


def with_marker_group(account: SystemUser, group: int) -> SystemUser:
    """Return ``account`` with a primary group for which the firewall allows more traffic.

    :param group: the reserved group ID that marks a command as a download, build or package
        installation: :data:`DOWNLOADS`, :data:`BUILDS` or :data:`INSTALLS`.
    """
    return replace(account, gid=group, groups=account.groups | {group})


@dataclass
class OutgoingPolicy:
    """The network destinations to which an app's system user may connect.

    :ivar values: the entries of the app's ``allowOutgoing`` setting; empty for no restriction.
    :ivar local: local ports that are always allowed: of the app, linked apps and its databases.
    :ivar inherited: for a clone, the original's ``allowOutgoing``. These entries never give access
        to production's databases.
    :ivar registries: the ports of the package registries from which a clone is installing.
    """

    values: set[str] = field(default_factory=set)
    local: set[int] = field(default_factory=set)
    is_clone: bool = False
    inherited: set[str] = field(default_factory=set)
    registries: set[int] = field(default_factory=set)

    def outgoing_rules(self) -> frozenset[PacketMatch]:
        # NAT may lead other addresses into a container, whose listeners have no visible owner.
        networks = LOOPBACK_NETWORKS if self.is_clone else (None,)
        assigned = (PacketMatch(network, assigned_ports(), is_local=True) for network in networks)
        return frozenset({*self._essential(), *self._allowed(), *assigned})

    def clone_rules(self, production: frozenset[PacketMatch]) -> CloneRules:
        chosen = parse_destinations(self.values - self.inherited)
        exact = (_match(one) for one in chosen if one.network is not None and one.port)
        allowed = self._allowed() if self.values else (PacketMatch(),)
        return CloneRules(
            frozenset({*self._essential(), *exact}),
            production,
            frozenset(allowed),
            assigned_ports(),
        )

    def _essential(self) -> Iterator[PacketMatch]:
        yield from _ports(self.local, is_local=True)
        yield from _ports(DNS_PORTS)
        yield from _ports(WEB_PORTS, BUILDS)  # for fonts and binaries
        yield from _ports((*WEB_PORTS, *GIT_PORTS), INSTALLS)

    def _allowed(self) -> Iterator[PacketMatch]:
        yield PacketMatch(group=DOWNLOADS)
        yield from _ports(self.registries, INSTALLS)
        yield from map(_match, parse_destinations(self.values))


def assigned_ports() -> tuple[int, int]:
    first, last = map(int, ASSIGNED_PORTS.read_bytes().split())
    return first, last


def _match(destination: Destination) -> PacketMatch:
    network, port = destination
    return PacketMatch(network, (port, port) if port else None)


def _ports(
    ports: Iterable[int], group: int | None = None, *, is_local: bool = False
) -> set[PacketMatch]:
    return {PacketMatch(None, (port, port), group, is_local) for port in ports}


def database_servers(login: Login) -> set[PacketMatch]:
    """Return firewall matches for all addresses at which a database may be reached.

    A host name can resolve to any address at any time, so only its port is matched.
    """
    if not login.port:
        named = (server.rpartition(":")[2] for server in login.host.split(","))
        return _ports(int(port) if is_port(port) else PORTS[MONGODB] for port in named)
    local = _ports([login.port], is_local=True)
    if login.host == "localhost" or login.host.startswith("/"):
        return local
    try:
        network = ip_network(login.host.strip("[]"))
    except ValueError:
        return _ports([login.port])
    return local if network.is_loopback else {*local, _match(Destination(network, login.port))}


class OutgoingLimits:
    """Maintains the nftables rules that limit outgoing connections of apps and clones.

    :param prefix: the beginning of the tables' names.
    :param wanted: returns the policy of each restricted user, by user ID.
    :param production: returns the databases that are closed to clones.
    """

    log = Logger()

    def __init__(
        self,
        prefix: str,
        wanted: Callable[[], Mapping[int, OutgoingPolicy]],
        production: Callable[[], Collection[Login]],
    ) -> None:
        self._wanted, self._production = wanted, production
        self._outgoing = OutgoingTable(f"{prefix}_outgoing")
        self._clones = CloneTable(f"{prefix}_clones")
        self._faults: dict[object, str] = {}

    def apply(self) -> None:
        """Write the rules if they have changed, or another program has changed the tables."""
        limits = self._wanted().items()
        clones = [(user, limit) for user, limit in limits if limit.is_clone]
        logins = self._production() if clones else ()
        closed = frozenset(match for login in logins for match in database_servers(login))
        self._write(self._clones, {user: limit.clone_rules(closed) for user, limit in clones})
        allowed = {user: limit.outgoing_rules() for user, limit in limits if limit.values}
        self._write(self._outgoing, allowed)

    def fault(self) -> str:
        """Return why this machine can't enforce ``allowOutgoing``; empty if it can."""
        return self._fault_of(self._outgoing, frozenset())

    def clone_fault(self) -> str:
        """Return why this machine can't keep clones from production's ports; empty if it can."""
        return self.fault() or self._fault_of(self._clones, CloneRules())

    def stop(self) -> None:
        self._outgoing.remove()
        self._clones.remove()

    def _fault_of(self, table: NftTable[Mapping[int, Rules]], sample: Rules) -> str:
        if os.geteuid() != 0:
            return NOT_ROOT
        self.apply()
        if table.applied == {}:
            try:  # with a user id that nobody has
                table.apply({DOWNLOADS: sample})
                table.apply({})
            except OSError as error:
                return f"nftables: {error.strerror}"
        return self._faults[table]

    def _write(self, table: NftTable[Rules], rules: Rules) -> None:
        try:
            table.apply(rules)
        except OSError as error:
            if rules and not self._faults.get(table):
                self.log.warn("can't limit outgoing connections: nftables: {error}", error=error)
            self._faults[table] = f"nftables: {error.strerror}"
        else:
            self._faults[table] = ""
