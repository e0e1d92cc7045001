"""Lists and watches the addresses of this machine's network interfaces."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterator
from typing import Any

import psutil
from twisted.internet.interfaces import IReadDescriptor
from twisted.python.failure import Failure
from zope.interface import implementer


def interface_address(name: str) -> str | None:
    """Return an interface's first externally reachable address, preferring IPv4."""
    found = psutil.net_if_addrs().get(name, ())
    for family in (socket.AF_INET, socket.AF_INET6):
        for entry in found:
            if entry.family == family and "%" not in entry.address:  # else it is link-local
                return entry.address
    return None


def machine_addresses() -> Iterator[str]:
    """Yield every IP address of this machine."""
    for interface in psutil.net_if_addrs().values():
        for entry in interface:
            if entry.family in {socket.AF_INET, socket.AF_INET6}:
                yield entry.address.partition("%")[0]


def listening_addresses(family: socket.AddressFamily) -> set[str]:
    """Return this machine's addresses of one family, except link-local ones."""
    entries = (entry for interface in psutil.net_if_addrs().values() for entry in interface)
    return {each.address for each in entries if each.family == family and "%" not in each.address}


GROUPS = 0x10 | 0x100
"""Multicast groups for IPv4 and IPv6 address changes; see rtnetlink(7)."""
MESSAGE_BYTES_MAX = 1 << 16


@implementer(IReadDescriptor)
class NetlinkWatch:
    """Calls ``changed`` after the kernel has notified one of the multicast ``groups``.

    :raises OSError: the kernel doesn't support it here.
    """

    def __init__(
        self, reactor: Any, changed: Callable[[], None], protocol: int, groups: int
    ) -> None:
        self._reactor = reactor
        self._changed = changed
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        self._sock = socket.socket(socket.AF_NETLINK, kind, protocol)
        try:
            self._sock.bind((0, groups))
        except OSError:
            self._sock.close()
            raise
        reactor.addReader(self)

    def stop(self) -> None:
        self._reactor.removeReader(self)
        self._sock.close()

    def fileno(self) -> int:
        return self._sock.fileno()

    def logPrefix(self) -> str:
        return "netlink"

    def doRead(self) -> None:
        """Read the kernel's messages, whose content doesn't matter."""
        try:
            while self._sock.recv(MESSAGE_BYTES_MAX):
                pass
        except OSError:
            pass  # no more messages, or the buffer overflowed
        self._changed()

    def connectionLost(self, reason: Failure) -> None:
        """Do nothing: the reactor stops."""


class AddressWatch(NetlinkWatch):
    """Calls ``changed`` after an address changes, and sometimes spuriously."""

    def __init__(self, reactor: Any, changed: Callable[[], None]) -> None:
        super().__init__(reactor, changed, socket.NETLINK_ROUTE, GROUPS)
