"""Enforces ``allowOutgoing``: the kernel refuses all other connections of the app's user."""

from __future__ import annotations

import os
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from twisted.logger import Logger

from ood.model.security.outgoing import Destination
from ood.system.accounts import SystemUser
from ood.system.confinement.nftables import Exemption, OutgoingTable

DOWNLOADS, BUILDS = 65520, 65521
"""Group ids that mark commands with more destinations. Debian and systemd assign them to nobody."""
FOR_ALL = frozenset(
    {
        Exemption(ports=(53, 53)),
        Exemption(group=DOWNLOADS),
        Exemption(group=BUILDS, ports=(80, 80)),
        Exemption(group=BUILDS, ports=(443, 443)),
    }
)
"""DNS; sources and packages, fetched without the app's secrets; a build's fonts and binaries."""
ASSIGNED_PORTS = Path("/proc/sys/net/ipv4/ip_local_port_range")
"""What a program gets for port 0. Browsers and bundlers talk to their children that way."""


def marked(account: SystemUser, group: int) -> SystemUser:
    """Return ``account`` for a command with the destinations of ``group``."""
    return replace(account, gid=group, groups=account.groups | {group})


def exemptions(allowed: Iterable[Destination], local: Iterable[int]) -> set[Exemption]:
    """:param local: ports on this machine."""
    first, last = map(int, ASSIGNED_PORTS.read_bytes().split())
    ranges = [(first, last), *((port, port) for port in local)]
    return {
        *FOR_ALL,
        *(Exemption(ports=ports, is_local=True) for ports in ranges),
        *(Exemption(network, (port, port) if port else None) for network, port in allowed),
    }


class OutgoingLimits:
    """Keeps the kernel's table in line with what is wanted.

    :param wanted: returns the exemptions of each limited user.
    """

    log = Logger()

    def __init__(self, table: str, wanted: Callable[[], Mapping[int, set[Exemption]]]) -> None:
        self._table, self._wanted = OutgoingTable(table), wanted
        self._applied: Mapping[int, set[Exemption]] | None = None
        self._fault = ""

    def apply(self) -> None:
        """Write the rules if they have changed, or a firewall has removed them."""
        wanted = self._wanted()
        try:
            if wanted != self._applied or (wanted and not self._table.has_rule()):
                self._table.replace(wanted)
        except OSError as error:
            if wanted and not self._fault:
                self.log.warn("allowOutgoing is not enforced: nftables: {error}", error=error)
            self._applied = None if wanted else wanted
            self._fault = f"nftables: {error.strerror}" if wanted else ""
        else:
            self._applied, self._fault = wanted, ""

    def fault(self) -> str:
        """Return why this machine can't limit connections; empty if it can."""
        if os.geteuid() != 0:
            return "ood doesn't run as root"
        self.apply()
        if self._applied == {}:
            try:  # with a user id that nobody has
                self._table.replace({DOWNLOADS: exemptions((), ())})
                self._table.replace({})
            except OSError as error:
                return f"nftables: {error.strerror}"
        return self._fault

    def stop(self) -> None:
        if self._applied:
            with suppress(OSError):
                self._table.replace({})
        self._table.close()
        self._applied = None
