"""Netlink and IPVS messages round-trip, and malformed input is rejected."""

from __future__ import annotations

import contextlib

from hypothesis import given
from hypothesis import strategies as st
from twisted.trial.unittest import SynchronousTestCase

from ood.balancer.core import ipvs
from ood.balancer.core.state import (
    Counts,
    ServerKey,
    ServerSettings,
    TrafficCounts,
    VirtualKey,
    VirtualSettings,
)
from ood.common.netlink import (
    ERROR,
    NetlinkError,
    decode_attributes,
    decode_messages,
    encode_attribute,
    encode_request,
)
from ood.model.services import SCHEDULERS
from tests.balancer.fakekernel import acknowledgement, traffic_fields

ports = st.integers(1, 65535)
u32 = st.integers(0, 2**32 - 1)
addresses = st.binary(min_size=4, max_size=4) | st.binary(min_size=16, max_size=16)


@st.composite
def virtual_keys(draw):
    address = draw(addresses)
    family = 4 if len(address) == 4 else 6
    if draw(st.booleans()):
        return VirtualKey(family, 0, b"", 0, draw(st.integers(1, 2**32 - 1)))
    return VirtualKey(family, draw(st.sampled_from((6, 17))), address, draw(ports))


virtual_settings = st.builds(
    VirtualSettings,
    st.sampled_from(SCHEDULERS),
    st.integers(0, 31).map(lambda flags: flags & ipvs.OUR_FLAGS),
    u32,
    u32,
    st.just(0),  # the kernel has no PROXY protocol support
)
server_keys = st.builds(ServerKey, addresses, ports)
server_settings = st.builds(ServerSettings, st.sampled_from((0, 2, 3)), u32, u32, u32)


class FramingTests(SynchronousTestCase):
    @given(st.lists(st.tuples(st.integers(4, 60000), st.binary(max_size=50)), max_size=5))
    def test_many_in_a_datagram(self, sent):
        """Several requests in one datagram are parsed separately."""

        def padded(number, kind, body):
            one = encode_request(kind, 7, 4, number, body)
            return one + bytes(-len(one) % 4)

        data = b"".join(padded(number, *one) for number, one in enumerate(sent))
        found = [(message.type, message.payload) for message in decode_messages(data)]
        self.assertEqual(found, sent)

    def test_acknowledgement_carries_its_sequence_number_and_errno(self):
        (message,) = decode_messages(acknowledgement(9, 17))
        self.assertEqual((message.type, message.sequence, message.error), (ERROR, 9, 17))

    @given(st.dictionaries(st.integers(0, 0x3FFF), st.binary(max_size=20)))
    def test_attributes_of_any_length_round_trip(self, values):
        """Attributes of any length round-trip, with or without padding."""
        data = b"".join(encode_attribute(kind, value) for kind, value in values.items())
        self.assertEqual(decode_attributes(data), values)

    @given(st.binary(max_size=200))
    def test_arbitrary_bytes_raise_only_netlink_error(self, data):
        with contextlib.suppress(NetlinkError):
            list(decode_messages(data))
        with contextlib.suppress(NetlinkError):
            decode_attributes(data)


class IpvsTests(SynchronousTestCase):
    @given(virtual_keys(), virtual_settings)
    def test_service_is_read_as_it_was_written(self, key, settings):
        record = ipvs.decode_service(ipvs.encode_service(key, settings))
        self.assertEqual((record.key, record.settings), (key, settings))

    @given(server_keys, server_settings, st.builds(Counts, u32, u32, u32))
    def test_server_is_read_as_it_was_written(self, key, settings, counts):
        """A server, its connections and its statistics are read as they were written."""
        traffic = TrafficCounts(*range(2**40, 2**40 + 10))
        body = ipvs.encode_server(key, settings)[4:]
        for kind, value in zip((7, 8, 9), counts, strict=True):
            body += encode_attribute(kind, value.to_bytes(4, "little"))
        body += traffic_fields(ipvs.DEST_STATS64, traffic)
        record = ipvs.decode_server(encode_attribute(ipvs.DEST, body), 4)
        self.assertEqual(record.key, key)
        self.assertEqual(record.server, (settings, counts, traffic))

    def test_a_server_by_the_byte(self):
        """The packed server struct equals the same attributes encoded one by one."""
        key = ServerKey(bytes([10, 0, 0, 1]), 0x1F90)
        settings = ServerSettings(3, 5, 9, 4)
        numbers = [(3, 3), (4, 5), (5, 9), (6, 4)]
        by_one = (
            encode_attribute(1, key.address + bytes(12))
            + encode_attribute(2, b"\x1f\x90")
            + b"".join(
                encode_attribute(kind, value.to_bytes(4, "little")) for kind, value in numbers
            )
            + encode_attribute(11, (2).to_bytes(2, "little"))
        )
        self.assertEqual(ipvs.encode_server(key, settings), encode_attribute(2, by_one))

    def test_32_bit_counters_are_used_without_64_bit_ones(self):
        """The 32-bit counters are used on kernels without 64-bit ones."""
        narrow = b"".join(
            encode_attribute(kind, (kind * 7).to_bytes(4, "little")) for kind in range(1, 11)
        )
        traffic = ipvs.decode_traffic({10: narrow}, 12, 10)
        self.assertEqual(traffic, TrafficCounts(*(kind * 7 for kind in range(1, 11))))
