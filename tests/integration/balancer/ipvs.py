"""IPVS commands that tests need and ood doesn't."""

from __future__ import annotations

import struct
from contextlib import closing

from ood.balancer.core.ipvs import FAMILY_NAME
from ood.balancer.netlink import NetlinkChannel, open_transport
from ood.common.netlink import encode_attribute

SET_CONFIG, FLUSH = 12, 17
TIMEOUT_UDP = 6


def _send(command: int, payload: bytes = b"") -> None:
    with closing(NetlinkChannel(open_transport(), FAMILY_NAME)) as channel:
        assert channel.change([(command, payload)]) == [0]


def flush() -> None:
    """Remove all services."""
    _send(FLUSH)


def set_udp_timeout(seconds: int) -> None:
    _send(SET_CONFIG, encode_attribute(TIMEOUT_UDP, struct.pack("=I", seconds)))
