"""A network that tests can partition at will.

Each member has its own network namespace. Veth pairs connect the members, and the test process, to
a bridge in a hub namespace.
"""

from __future__ import annotations

import os
import shutil
import socket
import subprocess
from contextlib import suppress
from random import Random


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
        self._net = self._take_net()
        self._names = names
        self._hub = f"oodhub{self._tag}"
        self.hosts = [f"{self._net}.{place}" for place in range(1, len(names) + 1)]
        self.prefixes = [["ip", "netns", "exec", self._space(name)] for name in names]

    def _take_net(self) -> str:
        """Reserve a 10.213.<random>.0/24 network that no other test process uses.

        An abstract socket name holds the reservation until :meth:`down`.
        """
        self._holder = socket.socket(socket.AF_UNIX)
        for number in Random(os.urandom(4)).sample(range(1, 255), 254):
            with suppress(OSError):
                self._holder.bind(f"\0ood-test-net-{number}")
                return f"10.213.{number}"
        raise IpError("other tests use all nets")

    def _space(self, name: str) -> str:
        return f"ood{name}{self._tag}"

    def up(self) -> None:
        """Create the namespaces, the bridge and the links."""
        ip("netns", "add", self._hub)
        ip("-n", self._hub, "link", "add", "br0", "type", "bridge")
        ip("-n", self._hub, "link", "set", "br0", "up")
        for name, host in zip(self._names, self.hosts, strict=True):
            ip("netns", "add", self._space(name))
            self._cable(name, host, self._space(name))
        self._cable("t", f"{self._net}.254", None)

    def _cable(self, name: str, host: str, space: str | None) -> None:
        near, far = f"v{name}{self._tag}", f"h{name}{self._tag}"
        ip("link", "add", near, "type", "veth", "peer", "name", far)
        ip("link", "set", far, "netns", self._hub)
        ip("-n", self._hub, "link", "set", far, "master", "br0", "up")
        inside = [] if space is None else ["-n", space]
        if space is not None:
            ip("link", "set", near, "netns", space)
            ip(*inside, "link", "set", "lo", "up")
        ip(*inside, "address", "add", f"{host}/24", "dev", near)
        ip(*inside, "link", "set", near, "up")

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
        for space in [*(self._space(name) for name in self._names), self._hub]:
            with suppress(IpError):
                ip("netns", "del", space)
        with suppress(IpError):
            ip("link", "del", f"vt{self._tag}")
        self._holder.close()
