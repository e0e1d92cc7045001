"""Parses the PROXY protocol, versions 1 and 2.

https://www.haproxy.org/download/3.0/doc/proxy-protocol.txt
"""

from __future__ import annotations

import ipaddress
import re
import struct

import msgspec

from ood.proxy.core.rules.networks import read_address

V1_BYTES_MAX = 107
"""Longest line of version 1, by the specification."""
V2_BYTES_MAX = 4096
"""Longest accepted header of version 2: with a certificate's names some balancers send 1 kB."""

_SIGNATURE = b"\r\n\r\n\x00\r\nQUIT\n"
_V1 = b"PROXY "
_LINE = re.compile(
    rb"PROXY (?:(UNKNOWN)[^\r\n]*|TCP([46]) ([0-9A-Fa-f.:]+) [0-9A-Fa-f.:]+ (\d{1,5}) \d{1,5})\r\n"
)
_SIZES = {0x11: (4, ipaddress.IPv4Address), 0x21: (16, ipaddress.IPv6Address)}


class ProxyHeader(msgspec.Struct, frozen=True):
    """A parsed PROXY protocol header, in which a load balancer names the real client.

    :ivar length: its size.
    :ivar address: the client's address; empty for a connection of the balancer itself.
    :ivar port: the client's port.
    """

    length: int
    address: str = ""
    port: int = 0


def read_proxy_header(data: bytes) -> ProxyHeader | None:
    """Parse the PROXY protocol header at the start of ``data``; return None if it is incomplete.

    :raises ValueError: it is missing or invalid.
    """
    if data.startswith(_SIGNATURE[: len(data)]):
        return _read_v2(data) if len(data) >= 16 else None
    if not data.startswith(_V1[: len(data)]):
        raise ValueError("the connection does not begin with the PROXY protocol")
    end = data.find(b"\r\n", 0, V1_BYTES_MAX) + 2
    if end == 1:
        if len(data) >= V1_BYTES_MAX or b"\n" in data:
            raise ValueError("the PROXY line has no end")
        return None
    match = _LINE.fullmatch(data, 0, end)
    if match is None:
        raise ValueError("the PROXY line is malformed")
    if match[1]:
        return ProxyHeader(end)
    address = read_address(match[3].decode("ascii"))
    colons = b":" in match[3]
    if address is None or colons != (match[2] == b"6") or int(match[4]) > 65535:
        raise ValueError("the PROXY line names no address")
    return ProxyHeader(end, str(address), int(match[4]))


def _read_v2(data: bytes) -> ProxyHeader | None:
    version, family, size = struct.unpack("!BBH", data[12:16])
    if version not in (0x20, 0x21):
        raise ValueError("the PROXY header is of another version or command")
    length = 16 + size
    if length > V2_BYTES_MAX:
        raise ValueError("the PROXY header is too long")
    if len(data) < length:
        return None
    if version == 0x20 or family not in _SIZES:
        if family & 0x0F == 2:
            raise ValueError("the PROXY header is for datagrams")
        return ProxyHeader(length)  # the balancer's own health check, or an unknown client
    width, kind = _SIZES[family]
    if size < 2 * width + 4:
        raise ValueError("the PROXY header is too short for its addresses")
    address = read_address(str(kind(data[16 : 16 + width])))
    (port,) = struct.unpack("!H", data[16 + 2 * width : 18 + 2 * width])
    return ProxyHeader(length, str(address), port)
