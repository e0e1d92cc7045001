"""Messages of the kernel's IPVS: services, servers and statistics.

A server's attributes are packed in one call, because thousands of them are sent at once.
"""

from __future__ import annotations

from struct import Struct
from sys import byteorder
from typing import NamedTuple

from ood.balancer.core.state import (
    PERSISTENT,
    ActualServer,
    Counts,
    ServerKey,
    ServerSettings,
    TrafficCounts,
    VirtualKey,
    VirtualSettings,
)
from ood.common.netlink import decode_attributes, encode_attribute

FAMILY_NAME = "IPVS"

NEW_SERVICE, SET_SERVICE, DEL_SERVICE, GET_SERVICE = 1, 2, 3, 4
NEW_DEST, SET_DEST, DEL_DEST, GET_DEST = 5, 6, 7, 8
GET_INFO = 15

SERVICE, DEST = 1, 2

(SVC_AF, SVC_PROTOCOL, SVC_ADDRESS, SVC_PORT, SVC_MARK) = range(1, 6)
(SVC_SCHEDULER, SVC_FLAGS, SVC_TIMEOUT, SVC_NETMASK, SVC_STATS) = range(6, 11)
SVC_STATS64 = 12

(DEST_ADDRESS, DEST_PORT, DEST_FORWARD, DEST_WEIGHT, DEST_UPPER, DEST_LOWER) = range(1, 7)
(DEST_ACTIVE, DEST_INACTIVE, DEST_PERSISTENT, DEST_STATS, DEST_FAMILY) = range(7, 12)
DEST_STATS64 = 12

AF_INET, AF_INET6 = 2, 10
FAMILIES = {4: AF_INET, 6: AF_INET6}
VERSIONS = {AF_INET: 4, AF_INET6: 6}

OUR_FLAGS = PERSISTENT | 0x04 | 0x08 | 0x10
"""Service flags that ood sets and compares; the kernel has more for its own use."""

FORWARD_MASK = 0x07
"""Bits of a server's connection flags that select the forwarding method."""

_U32 = Struct("=I")
_U16 = Struct("=H")
_PORT = Struct("!H")
_PAIR = Struct("=II")
_DEST = Struct("=HH HH16s HH2s2x HHI HHI HHI HHI HHH2x".replace(" ", ""))
_DEST_ID = Struct("=HH HH16s HH2s2x HHH2x".replace(" ", ""))
_SIZES = {4: 4, 6: 16}

DESTINATION_HEAD = _DEST.size
DESTINATION_ID_HEAD = _DEST_ID.size


class ServiceRecord(NamedTuple):
    """A virtual service as the kernel's IPVS lists it."""

    key: VirtualKey
    settings: VirtualSettings
    traffic: TrafficCounts


class ServerRecord(NamedTuple):
    """A backend server as the kernel's IPVS lists it."""

    key: ServerKey
    server: ActualServer


def encode_service_id(key: VirtualKey) -> bytes:
    """Encode the netlink attribute that identifies an IPVS service."""
    return encode_attribute(SERVICE, _service_id(key))


def _service_id(key: VirtualKey) -> bytes:
    family = encode_attribute(SVC_AF, _U16.pack(FAMILIES[key.family]))
    if key.mark:
        return family + encode_attribute(SVC_MARK, _U32.pack(key.mark))
    return (
        family
        + encode_attribute(SVC_PROTOCOL, _U16.pack(key.protocol))
        + encode_attribute(SVC_ADDRESS, key.address.ljust(16, b"\0"))
        + encode_attribute(SVC_PORT, _PORT.pack(key.port))
    )


def encode_service(key: VirtualKey, settings: VirtualSettings) -> bytes:
    """Encode an IPVS service and its settings as a netlink attribute."""
    mask = settings.netmask
    packed_mask = mask.to_bytes(4, "big") if key.family == 4 else _U32.pack(mask)
    return encode_attribute(
        SERVICE,
        _service_id(key)
        + encode_attribute(SVC_SCHEDULER, settings.scheduler.encode() + b"\0")
        + encode_attribute(SVC_FLAGS, _PAIR.pack(settings.flags, OUR_FLAGS))
        + encode_attribute(SVC_TIMEOUT, _U32.pack(settings.timeout))
        + encode_attribute(SVC_NETMASK, packed_mask),
    )


def encode_server(key: ServerKey, settings: ServerSettings) -> bytes:
    """Encode an IPVS backend server and its settings as a netlink attribute."""
    return _DEST.pack(
        *(DESTINATION_HEAD, DEST),
        *(20, DEST_ADDRESS, key.address),
        *(6, DEST_PORT, _PORT.pack(key.port)),
        *(8, DEST_FORWARD, settings.forwarder),
        *(8, DEST_WEIGHT, settings.weight),
        *(8, DEST_UPPER, settings.upper),
        *(8, DEST_LOWER, settings.lower),
        *(6, DEST_FAMILY, AF_INET if len(key.address) == 4 else AF_INET6),
    )


def encode_server_id(key: ServerKey) -> bytes:
    """Encode the netlink attribute that identifies an IPVS backend server."""
    return _DEST_ID.pack(
        *(DESTINATION_ID_HEAD, DEST),
        *(20, DEST_ADDRESS, key.address),
        *(6, DEST_PORT, _PORT.pack(key.port)),
        *(6, DEST_FAMILY, AF_INET if len(key.address) == 4 else AF_INET6),
    )


def _number(found: dict[int, bytes], kind: int) -> int:
    value = found.get(kind)
    number: int = _U32.unpack(value)[0] if value is not None else 0
    return number


def decode_service_key(found: dict[int, bytes]) -> VirtualKey:
    """Decode an IPVS service's address or firewall mark from its netlink attributes."""
    family = VERSIONS[_U16.unpack(found[SVC_AF])[0]]
    if SVC_MARK in found:
        return VirtualKey(family, 0, b"", 0, _U32.unpack(found[SVC_MARK])[0])
    address = found[SVC_ADDRESS][: _SIZES[family]]
    protocol: int = _U16.unpack(found[SVC_PROTOCOL])[0]
    port: int = _PORT.unpack(found[SVC_PORT])[0]
    return VirtualKey(family, protocol, address, port)


def decode_service(payload: bytes) -> ServiceRecord:
    """Decode an IPVS service, with its settings and statistics, from a netlink message."""
    found = decode_attributes(decode_attributes(payload)[SERVICE])
    key = decode_service_key(found)
    mask = found[SVC_NETMASK]
    settings = VirtualSettings(
        scheduler=found[SVC_SCHEDULER].rstrip(b"\0").decode("ascii", "replace"),
        flags=_PAIR.unpack(found[SVC_FLAGS])[0] & OUR_FLAGS,
        timeout=_number(found, SVC_TIMEOUT),
        netmask=int.from_bytes(mask, "big") if key.family == 4 else _U32.unpack(mask)[0],
    )
    return ServiceRecord(key, settings, decode_traffic(found, SVC_STATS64, SVC_STATS))


def decode_server(payload: bytes, version: int) -> ServerRecord:
    """Decode an IPVS backend server from a netlink message.

    :param version: the IP version of its service.
    """
    found = decode_attributes(decode_attributes(payload)[DEST])
    if DEST_FAMILY in found:  # kernels before 3.18 have none
        version = VERSIONS[_U16.unpack(found[DEST_FAMILY])[0]]
    number = _U32.unpack
    settings = ServerSettings(
        number(found[DEST_FORWARD])[0] & FORWARD_MASK,
        number(found[DEST_WEIGHT])[0],
        number(found[DEST_UPPER])[0],
        number(found[DEST_LOWER])[0],
    )
    counts = Counts(
        number(found[DEST_ACTIVE])[0],
        number(found[DEST_INACTIVE])[0],
        number(found[DEST_PERSISTENT])[0],
    )
    key = ServerKey(found[DEST_ADDRESS][: _SIZES[version]], _PORT.unpack(found[DEST_PORT])[0])
    stats = decode_traffic(found, DEST_STATS64, DEST_STATS)
    return ServerRecord(key, ActualServer(settings, counts, stats))


def decode_traffic(found: dict[int, bytes], wide: int, narrow: int) -> TrafficCounts:
    """Decode IPVS traffic statistics, from 64-bit counters where the kernel has them."""
    stats = found.get(wide, found.get(narrow))
    if stats is None:
        return TrafficCounts()
    values = decode_attributes(stats)
    return TrafficCounts(
        *(int.from_bytes(values.get(kind, b""), byteorder) for kind in range(1, 11))
    )
