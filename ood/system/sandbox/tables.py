"""The nftables tables that limit where apps' users can connect, and who can reach workers."""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from ood.model.values.networks import Network
from ood.system.sandbox import expressions as nft
from ood.system.sandbox.expressions import DESTINATION, SECOND, SOURCE, SYN, SYN_ACK, USER
from ood.system.sandbox.nftables import (
    INPUT,
    OUTPUT,
    PORT_KEY,
    TWO_PORTS_KEY,
    USER_AND_PORT_KEY,
    USER_KEY,
    NftTable,
)

HANDSHAKE_MS = 10_000
"""Time for which a clone's SYN is remembered. It is answered at once, or repeated after 1 s."""
BEFORE_NAT = -150
"""The priority at which a port that Docker publishes isn't yet translated to the container's."""
_PORT_SETS = {"users": USER_KEY, "closed": PORT_KEY, "allowed": USER_AND_PORT_KEY}
_WORKER_PORTS = "ports"
_SYNS, _ANSWERS = "local_syn", "local_syn_ack"


def _port_keys(ports: Iterable[int]) -> set[bytes]:
    return {struct.pack("!H", port) for port in ports}


@dataclass(frozen=True)
class PortRules:
    """Firewall rules that block system users from local ports.

    :ivar users: the restricted user IDs.
    :ivar closed: the ports to which those users can't connect.
    :ivar allowed: the exceptions, as pairs of user ID and port.
    """

    users: frozenset[int] = frozenset()
    closed: frozenset[int] = frozenset()
    allowed: frozenset[tuple[int, int]] = frozenset()

    def __bool__(self) -> bool:
        return bool(self.users)

    def keys(self) -> dict[str, set[bytes]]:
        """Return the elements of each of the kernel's sets."""
        return {
            "users": {struct.pack("=I", user) for user in self.users},
            "closed": _port_keys(self.closed),
            "allowed": {
                struct.pack("=I", user) + struct.pack("!Hxx", port) for user, port in self.allowed
            },
        }


@dataclass(frozen=True)
class PacketMatch:
    """A firewall condition on outgoing packets; a field that is None matches all.

    :ivar network: the destination network.
    :ivar ports: the first and last destination port.
    :ivar group: the primary group ID of the sending process.
    :ivar is_local: whether to match only packets on the loopback interface.
    """

    network: Network | None = None
    ports: tuple[int, int] | None = None
    group: int | None = None
    is_local: bool = False

    def expressions(self) -> Iterator[bytes]:
        if self.is_local:
            yield nft.is_local()
        if self.group is not None:
            yield nft.meta_is(nft.GROUP, self.group)
        if self.network is not None:
            yield nft.to_network(self.network)
        if self.ports is not None:
            yield nft.to_ports(*self.ports)


@dataclass(frozen=True)
class CloneRules:
    """Firewall rules for a clone's TCP connections; the first field that matches decides.

    :ivar exempt: always accepted, such as DNS and the clone's own databases.
    :ivar closed: refused: production's databases.
    :ivar allowed: accepted because of ``allowOutgoing``, or for downloads.
    :ivar own: a range of local ports, accepted only if the clone's own user listens there.
    """

    exempt: frozenset[PacketMatch] = frozenset()
    closed: frozenset[PacketMatch] = frozenset()
    allowed: frozenset[PacketMatch] = frozenset()
    own: tuple[int, int] = (0, 0)


class PortTable(NftTable[PortRules]):
    """The nftables table that blocks users from local ports. With nft(8), its only rule reads::

    oif lo tcp flags & (syn | ack) == syn meta skuid @users tcp dport @closed
        meta skuid . tcp dport != @allowed reject with tcp reset
    """

    static_sets = tuple(_PORT_SETS)

    def _contents(self, rules: PortRules) -> Iterator[bytes]:
        yield from (self._set(name, key) for name, key in _PORT_SETS.items())
        yield self._rule(
            OUTPUT,
            nft.is_local() + nft.is_handshake(SYN),
            nft.meta(USER) + nft.lookup("users"),
            nft.port(DESTINATION) + nft.lookup("closed"),
            nft.meta(USER) + nft.port(DESTINATION, SECOND) + nft.lookup("allowed", inverted=True),
            nft.reset(),
        )
        yield from self._differences(PortRules(), rules)

    def _changes(self, before: PortRules | None, after: PortRules, /) -> Iterator[bytes]:
        if before and after:
            return self._differences(before, after)
        return super()._changes(before, after)

    def _differences(self, before: PortRules, after: PortRules) -> Iterator[bytes]:
        old, new = before.keys(), after.keys()
        for name in _PORT_SETS:
            yield from self._elements(name, old[name], new[name])


class WorkerPortTable(NftTable[frozenset[int]]):
    """The nftables table that closes workers' ports to other hosts. Its only rule reads::

    iif != lo tcp flags & (syn | ack) == syn tcp dport @ports reject with tcp reset
    """

    hook = INPUT
    static_sets = (_WORKER_PORTS,)

    def _contents(self, rules: frozenset[int]) -> Iterator[bytes]:
        yield self._set(_WORKER_PORTS, PORT_KEY)
        yield self._rule(
            INPUT,
            nft.is_from_other_host() + nft.is_handshake(SYN),
            nft.port(DESTINATION) + nft.lookup(_WORKER_PORTS),
            nft.reset(),
        )
        yield from self._elements(_WORKER_PORTS, set(), _port_keys(rules))

    def _changes(self, before: frozenset[int] | None, after: frozenset[int], /) -> Iterator[bytes]:
        if before and after:
            return self._elements(_WORKER_PORTS, _port_keys(before), _port_keys(after))
        return super()._changes(before, after)


class OutgoingTable(NftTable[Mapping[int, frozenset[PacketMatch]]]):
    """The nftables table that limits each listed user to its allowed destinations."""

    def _contents(self, rules: Mapping[int, frozenset[PacketMatch]]) -> Iterator[bytes]:
        for user, allowed in rules.items():
            chain = f"user_{user}"
            yield self._chain(chain)
            yield self._rule(chain, nft.is_handshake(SYN, inverted=True), nft.accept())
            yield from (self._rule(chain, *match.expressions(), nft.accept()) for match in allowed)
            yield self._rule(chain, nft.is_handshake(SYN), nft.reset())
            yield self._rule(chain, nft.unreachable())
            yield self._rule(OUTPUT, nft.meta_is(USER, user), nft.jump(chain))


class CloneTable(NftTable[Mapping[int, CloneRules]]):
    """Refuses clones' TCP connections to production's databases and to other users' listeners.

    Only a listener's answer shows its owner. So a set remembers the ports of a clone's SYN, and
    another user's SYN-ACK for them is rejected. The clone gets its reset when it repeats the SYN,
    a second later. Connection tracking would cost time and memory for all of the server's traffic.
    """

    priority = BEFORE_NAT

    def _contents(self, rules: Mapping[int, CloneRules]) -> Iterator[bytes]:
        for chain, flags in ((_SYNS, SYN), (_ANSWERS, SYN_ACK)):
            yield self._chain(chain)
            yield self._rule(OUTPUT, nft.is_local(), nft.is_handshake(flags), nft.jump(chain))
        for user, clone in rules.items():
            chain = f"user_{user}"
            yield self._chain(chain)
            for matches, verdict in (
                (clone.exempt, nft.accept()),
                (clone.closed, nft.reset()),
                (clone.allowed, nft.accept()),
            ):
                for match in matches:
                    yield self._rule(chain, nft.is_tcp(), *match.expressions(), verdict)
            yield from self._own_listeners_only(user, chain, clone.own)
            yield self._rule(OUTPUT, nft.meta_is(USER, user), nft.jump(chain))

    def _own_listeners_only(self, user: int, chain: str, own: tuple[int, int]) -> Iterator[bytes]:
        pending, refused = f"pending_{user}", f"refused_{user}"
        ports = nft.port(SOURCE) + nft.port(DESTINATION, SECOND)
        swapped = nft.port(DESTINATION) + nft.port(SOURCE, SECOND)
        opens = nft.is_local() + nft.is_handshake(SYN) + nft.to_ports(*own)
        answers = nft.is_tcp() + swapped + nft.lookup(pending)
        yield from (self._set(name, TWO_PORTS_KEY, HANDSHAKE_MS) for name in (pending, refused))
        # Another user may get the same source port before the element expires.
        yield self._rule(_SYNS, nft.is_tcp(), ports, nft.change_set(nft.DELETE, pending))
        yield self._rule(chain, opens, ports, nft.lookup(refused), nft.reset())
        yield self._rule(chain, opens, ports, nft.change_set(nft.UPDATE, pending), nft.accept())
        yield self._rule(chain, opens, nft.reset())
        yield self._rule(_ANSWERS, answers, nft.meta_is(USER, user), nft.accept())
        yield self._rule(_ANSWERS, answers, swapped, nft.change_set(nft.UPDATE, refused))
        yield self._rule(_ANSWERS, answers, nft.reset())
