"""The pure schedulers; the differential test compares their choices with the kernel's."""

from __future__ import annotations

from collections import Counter

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.balancer.core.hashing import (
    MAGLEV_SLOTS,
    MaglevHashing,
    bucket_of,
    fold_address,
    half_sip_hash,
)
from ood.balancer.core.pool import SCHEDULERS, ServerPool, mask_address
from ood.balancer.core.schedulers import UNCHANGED_SECONDS, Flow, Target
from ood.balancer.core.state import FLAG_BITS, ServerKey, ServerSettings, VirtualSettings

VIP = bytes([10, 0, 0, 1])


def key(number):
    return ServerKey(bytes([10, 0, 1, number]), 80)


def pool(scheduler, *weights, flags=(), **settings):
    """Return a pool with servers 1, 2, 3 ... added in that order."""
    bits = sum(FLAG_BITS[flag] for flag in flags)
    made = ServerPool(VirtualSettings(scheduler, bits, **settings))
    for number, weight in enumerate(weights, 1):
        made.add(key(number), ServerSettings(0, weight))
    return made


def flow(last=1, port=1000, time=0.0):
    return Flow(bytes([10, 9, 9, last]), port, VIP, time)


def number(connection):
    return None if connection is None else connection.target.address[-1]


def opened(made, count, **fields):
    return [number(made.open(flow(**fields))) for _ in range(count)]


class CountingTests(SynchronousTestCase):
    def test_rr_cycles_through_the_servers_newest_first(self):
        self.assertEqual(opened(pool("rr", 1, 5, 2), 6), [3, 2, 1, 3, 2, 1])

    def test_rr_keeps_its_place(self):
        """Adding or removing a server does not reset the rotation."""
        made = pool("rr", 1, 1, 1)
        self.assertEqual(opened(made, 2), [3, 2])
        made.remove(key(2))
        self.assertEqual(opened(made, 1), [1])
        made.add(key(4), ServerSettings(0, 1))
        self.assertEqual(opened(made, 3), [4, 3, 1])

    def test_wrr_interleaves_servers_by_weight(self):
        """Weights 1:2:3 split 60 connections 10/20/30, interleaved within each round.

        The current weight starts at 1, left over from adding the first server.
        """
        made = pool("wrr", 1, 2, 3)
        self.assertEqual(opened(made, 12), [3, 2, 1, 3, 3, 2] * 2)
        self.assertEqual(Counter(opened(made, 60)), {1: 10, 2: 20, 3: 30})

    @given(st.lists(st.integers(0, 6), min_size=1, max_size=5))
    def test_wrr_is_exact(self, weights):
        """Over whole rounds, each server's share equals its weight."""
        made = pool("wrr", *weights)
        found = Counter(opened(made, sum(weights) * 3))
        expected = {n: w * 3 for n, w in enumerate(weights, 1) if w}
        self.assertEqual(found, expected or Counter())

    def test_active_connection_counts_as_256_inactive_ones(self):
        """One active connection counts as exactly 256 inactive ones."""
        made = pool("lc", 1, 1)
        one, two = made.targets[1], made.targets[0]
        one.active, two.inactive = 1, 256
        self.assertEqual(opened(made, 1), [2])  # a tie goes to the first in the list
        self.assertEqual(opened(made, 1), [1])

    def test_wlc_distributes_open_connections_by_weight(self):
        made = pool("wlc", 1, 2, 3)
        for _ in range(12):
            made.open(flow()).established()
        self.assertEqual([target.active for target in made.targets], [6, 4, 2])

    def test_sed_and_nq(self):
        """sed queues on the fastest server; nq prefers an idle one."""
        for scheduler, expected in (("sed", [2, 2, 2]), ("nq", [2, 1, 2])):
            made = pool(scheduler, 1, 4)
            found = []
            for _ in range(3):
                connection = made.open(flow())
                connection.established()
                found.append(number(connection))
            self.assertEqual(found, expected, scheduler)

    def test_fo_and_ovf(self):
        """fo always picks the highest weight; ovf does until connections exceed that weight."""
        self.assertEqual(opened(pool("fo", 1, 3, 2), 5), [2] * 5)
        made = pool("ovf", 1, 3, 2)
        found = []
        for _ in range(6):
            connection = made.open(flow())
            connection.established()
            found.append(number(connection))
        self.assertEqual(found, [2, 2, 2, 2, 3, 3])

    def test_connections_are_refused_while_no_server_is_usable(self):
        """Every scheduler refuses connections while no server is usable, and then recovers."""
        for scheduler in SCHEDULERS:
            made = pool(scheduler)
            self.assertIsNone(made.open(flow()), scheduler)
            made.add(key(1), ServerSettings(0, 0))
            self.assertIsNone(made.open(flow()), scheduler)
            made.edit_server(key(1), ServerSettings(0, 1))
            self.assertEqual(opened(made, 1), [1], scheduler)


class HashingTests(SynchronousTestCase):
    def test_hash_matches_that_of_the_kernel(self):
        """The hash matches the value observed in the kernel (see the differential test)."""
        self.assertEqual(half_sip_hash(0x01020304, 2654435761), 0x4452D6A7)

    def test_sh_spreads_by_weight(self):
        """sh gives each server a number of buckets proportional to its weight."""
        made = pool("sh", 1, 3)
        opened(made, 1)
        found = Counter(number(made.open(Flow(n.to_bytes(4, "big"), 1, VIP))) for n in range(2000))
        self.assertLess(abs(found[2] / found[1] - 3), 0.5)

    def test_sh_refuses_clients_of_a_quiesced_server_without_fallback(self):
        """Without sh-fallback, a client whose server is quiesced is refused."""
        for flags, expected in ((), {None, 1}), (("sh-fallback",), {1}):
            made = pool("sh", 1, 1, flags=flags)
            made.edit_server(key(2), ServerSettings(0, 0))
            found = {number(made.open(flow(last))) for last in range(40)}
            self.assertEqual(found, expected)

    def test_sh_port_spreads_connections_by_source_port(self):
        """With sh-port, a client's connections are spread by source port."""
        made = pool("sh", 1, 1, flags=["sh-port"])
        self.assertEqual({number(made.open(flow(port=p))) for p in range(1000, 1050)}, {1, 2})

    def test_flags_of_other_schedulers_mean_nothing(self):
        """sh and mh flags share bits, so the bits are named according to the scheduler."""
        self.assertEqual(VirtualSettings("mh", 0x18).flag_names(), ("mh-fallback", "mh-port"))
        self.assertEqual(VirtualSettings("rr", 0x1C).flag_names(), ("one-packet",))

    def test_dh_picks_the_server_by_destination_address_alone(self):
        made = pool("dh", 1, 1, 1)
        expected = [3, 2, 1][bucket_of(VIP) % 3]
        self.assertEqual(set(opened(made, 5)), {expected})

    @given(st.lists(st.integers(1, 9), min_size=2, max_size=6))
    def test_maglev_is_fair_and_steady(self, weights):
        """Slots are assigned by weight, and few move when a server is removed."""
        targets = [Target(bytes([10, 0, 1, n]), 80, w) for n, w in enumerate(weights, 1)]
        before = list(MaglevHashing(targets).table)
        share = Counter(target.address for target in before)
        for target in targets:
            fair = MAGLEV_SLOTS * target.weight / sum(weights)
            self.assertLess(abs(share[target.address] / fair - 1), 0.05)
        gone = targets.pop()
        after = MaglevHashing(targets).table
        moved = sum(
            old is not new for old, new in zip(before, after, strict=True) if old is not gone
        )
        self.assertLess(moved, MAGLEV_SLOTS * 0.35)

    def test_ipv6_addresses_are_folded_to_32_bits(self):
        """IPv6 addresses are folded to the 32 bits that are hashed."""
        self.assertEqual(fold_address(bytes(15) + b"\x01"), 1)
        self.assertEqual(fold_address(bytes([0, 0, 0, 3] * 4)), 0)


class LocalityTests(SynchronousTestCase):
    def crowd(self, made, count):
        return [self.hold(made) for _ in range(count)]

    def hold(self, made, time=0.0):
        connection = made.open(flow(time=time))
        connection.established()
        return number(connection)

    def test_lblc_moves_when_crowded(self):
        """A destination keeps its server until that is overloaded and another one is idle."""
        self.assertEqual(self.crowd(pool("lblc", 3, 3), 6), [2, 2, 2, 2, 1, 1])

    def test_lblcr_adds_and_shrinks(self):
        """An overloaded destination gains a second server, and loses one after a day unchanged."""
        made = pool("lblcr", 3, 3)
        self.assertEqual(self.crowd(made, 5), [2, 2, 2, 2, 1])
        self.assertEqual(self.hold(made), 1)
        self.hold(made, time=UNCHANGED_SECONDS + 1.0)
        made.targets[1].active = 0
        self.assertEqual(self.hold(made, time=UNCHANGED_SECONDS + 2.0), 1)


class ThresholdTests(SynchronousTestCase):
    def clears_at(self, upper, lower):
        """Return the connection count at which an overloaded server becomes usable again."""
        target = Target(VIP, 80, 1, upper, lower)
        for _ in range(upper):
            self.assertTrue(target.usable)
            target.bind()
        self.assertFalse(target.usable)
        while not target.usable:
            target.release(active=False)
        return target.connections

    def test_the_kernels_points(self):
        """As measured in the kernel: upper threshold 6 clears at 4, or at 2 with lower 3."""
        self.assertEqual(self.clears_at(6, 0), 4)
        self.assertEqual(self.clears_at(6, 3), 2)

    def test_a_higher_limit_lifts_at_once(self):
        """Raising or removing the upper threshold makes the server usable immediately."""
        for upper in (7, 0):
            target = Target(VIP, 80, 1, 6, 3)
            for _ in range(6):
                target.bind()
            target.edit(1, upper, 0)
            self.assertTrue(target.usable)


class RefusalTests(SynchronousTestCase):
    def test_the_next_one(self):
        """A server that refused a connection is skipped for that connection only."""
        for name in SCHEDULERS:
            for timeout in (0, 300):
                flags = [f"{name}-fallback"] if name in {"sh", "mh"} else []
                made = pool(name, 1, 1, 1, flags=flags, timeout=timeout)
                refused = [made.open(flow()).target]
                second = made.open(flow(), refused)
                if name == "dh":  # has no fallback, as in the kernel
                    self.assertIsNone(second)
                    continue
                self.assertNotIn(second.target, refused, name)
                refused.append(second.target)
                self.assertNotIn(made.open(flow(), refused).target, refused, name)
                self.assertIsNone(made.open(flow(), made.targets), name)
                self.assertTrue(all(target.usable for target in made.targets))


class PersistenceTests(SynchronousTestCase):
    def setUp(self):
        self.pool = pool("rr", 1, 1, 1, timeout=300, netmask=0xFFFFFF00)

    def test_a_network_stays(self):
        """All clients in a network go to the same server until the timeout."""
        self.assertEqual({number(self.pool.open(flow(last))) for last in range(9)}, {3})
        self.assertEqual(self.pool.counts(key(3)).persistent, 1)

    def test_network_is_rescheduled_after_the_timeout(self):
        """A network is rescheduled once the timeout has passed since its last connection."""
        self.pool.open(flow()).release()
        self.pool.open(flow(time=299)).release()
        self.assertEqual(number(self.pool.open(flow(time=599))), 2)

    def test_the_expired_are_swept(self):
        """Expired persistence entries are removed."""
        self.pool.open(flow()).release()
        self.pool.expire(301.0)
        self.assertEqual(self.pool.counts(key(3)).persistent, 0)

    def test_connections_extend_it(self):
        """A client keeps its server as long as it has an open connection."""
        connection = self.pool.open(flow())
        self.assertEqual(number(self.pool.open(flow(time=301))), 3)
        self.pool.expire(700.0)
        self.assertEqual(number(self.pool.open(flow(time=701))), 3)
        connection.release()

    def test_servers_that_take_no_more(self):
        """Persistent clients go elsewhere when their server gets weight 0 or is removed."""
        self.pool.open(flow())
        self.pool.edit_server(key(3), ServerSettings(0, 0))
        self.assertEqual(opened(self.pool, 1), [2])
        self.pool.remove(key(2))
        self.assertEqual(opened(self.pool, 1), [1])

    def test_addresses_are_masked_by_netmask_or_prefix_length(self):
        """IPv4 addresses are masked by netmask, IPv6 addresses by prefix length."""
        self.assertEqual(mask_address(bytes([10, 1, 2, 3]), 0xFFFF0000), bytes([10, 1, 0, 0]))
        self.assertEqual(mask_address(bytes([255] * 16), 64), bytes([255] * 8 + [0] * 8))


class MembershipTests(SynchronousTestCase):
    def test_server_added_again_keeps_its_connection_counts(self):
        """A server that is removed and added again keeps its open connections in its counts."""
        made = pool("rr", 1)
        connection = made.open(flow())
        connection.established()
        made.remove(key(1))
        made.add(key(1), ServerSettings(0, 1))
        self.assertEqual(made.counts(key(1)), (1, 0, 0))
        connection.release()
        connection.release()
        self.assertEqual(made.counts(key(1)), (0, 0, 0))

    def test_those_who_left_are_forgotten(self):
        """A removed server is dropped once its last connection has ended."""
        made = pool("rr", 1)
        connection = made.open(flow())
        made.remove(key(1))
        connection.release()
        made.expire(0.0)
        made.add(key(1), ServerSettings(0, 1))
        self.assertIsNot(made.targets[0], connection.target)

    def test_scheduler_can_be_changed_while_there_are_connections(self):
        made = pool("rr", 1, 1)
        opened(made, 1)
        made.edit(VirtualSettings("fo"))
        self.assertEqual(opened(made, 2), [2, 2])
