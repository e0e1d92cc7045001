"""A network that tests can partition at will.

Each member has its own network namespace, and so do the clients. Veth pairs connect them to a
bridge in a hub namespace. The host's network stays as it is: when one of its addresses changes,
Chromium aborts the requests of other tests.
"""

from __future__ import annotations

import os
import shutil
import subprocess
from contextlib import AbstractContextManager, suppress
from random import Random

from tests.support.forks import in_network

NET = "10.213.0"
CLIENTS = "t"
"""Name of the clients' namespace, among those of the members."""


class IpError(Exception):
    """An ``ip`` command failed."""


def ip(*words: str) -> None:
    """Run ``ip``.

    :raises IpError: with its error output.
    """
    done = subprocess.run(["ip", *words], capture_output=True, check=False)
    if done.returncode:
        raise IpError(f"ip {' '.join(words)}: {done.stderr.decode().strip()}")


def why_not() -> str:
    """Return why network namespaces are unavailable, or "" if they are available."""
    if os.geteuid() != 0:
        return "network namespaces need root"
    if shutil.which("ip") is None:
        return "network namespaces need the ip command (iproute2)"
    name = f"oodtry{os.getpid()}"
    try:
        ip("netns", "add", name)
        ip("-n", name, "link", "add", "br0", "type", "bridge")
    except IpError as error:
        return f"network namespaces can't be made here: {error}"
    finally:
        with suppress(IpError):
            ip("netns", "del", name)
    return ""


class Network:
    """The members' namespaces and the links between them.

    :ivar hosts: the members' addresses.
    :ivar prefixes: command prefix that enters each member's namespace.
    """

    def __init__(self, names: str) -> None:
        self._tag = f"{os.getpid() % 10000}{Random(os.urandom(4)).randrange(100):02}"
        self._names = names
        self._hub = f"oodhub{self._tag}"
        self.hosts = [f"{NET}.{place}" for place in range(1, len(names) + 1)]
        self.prefixes = [["ip", "netns", "exec", self._space(name)] for name in names]

    def _space(self, name: str) -> str:
        return f"ood{name}{self._tag}"

    def up(self) -> None:
        """Create the namespaces, the bridge and the links."""
        ip("netns", "add", self._hub)
        ip("-n", self._hub, "link", "add", "br0", "type", "bridge")
        ip("-n", self._hub, "link", "set", "br0", "up")
        for name, host in zip(self._names, self.hosts, strict=True):
            self._connect(name, host)
        self._connect(CLIENTS, f"{NET}.254")

    def _connect(self, name: str, host: str) -> None:
        space, far = self._space(name), f"h{name}{self._tag}"
        ip("netns", "add", space)
        ip("-n", self._hub, "link", "add", far, "type", "veth", "peer", "eth0", "netns", space)
        ip("-n", self._hub, "link", "set", far, "master", "br0", "up")
        ip("-n", space, "address", "add", f"{host}/24", "dev", "eth0")
        for device in ("lo", "eth0"):
            ip("-n", space, "link", "set", device, "up")

    def as_client(self) -> AbstractContextManager[None]:
        """Put the calling thread in the clients' namespace for the block."""
        return in_network(f"/run/netns/{self._space(CLIENTS)}")

    def unplug(self, name: str) -> None:
        """Disconnect a member from the network."""
        ip("-n", self._hub, "link", "set", f"h{name}{self._tag}", "down")

    def plug(self, name: str) -> None:
        """Undo :meth:`unplug`."""
        ip("-n", self._hub, "link", "set", f"h{name}{self._tag}", "up")

    def lose(self, source: str, target: str) -> None:
        """Drop all packets from one member to another, in that direction only."""
        ip("-n", self._space(source), "route", "add", "blackhole", f"{self._host(target)}/32")

    def carry(self, source: str, target: str) -> None:
        """Undo :meth:`lose`."""
        ip("-n", self._space(source), "route", "del", "blackhole", f"{self._host(target)}/32")

    def _host(self, name: str) -> str:
        return self.hosts[self._names.index(name)]

    def down(self) -> None:
        """Remove the network, even if it was only partly created."""
        for space in [*(self._space(name) for name in self._names + CLIENTS), self._hub]:
            with suppress(IpError):
                ip("netns", "del", space)
