"""Debian hosts on a private network, which can lose their power or their link to the others."""

from __future__ import annotations

import ctypes
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import count
from pathlib import Path

from tests.support.debian import Debian

CLUSTER, PUBLIC = "10.77.0", "10.78.0"
"""The network between the hosts, and that of their visitors, which a partition leaves intact."""
CLONE_NEWNET = 0x40000000
INTERFACES = """\
[Unit]
Before=network.target ood.service
[Service]
Type=oneshot
ExecStart=sh -ec 'until ip link set public up; do sleep 0.1; done; ip link set cluster up'
ExecStart=ip address add {cluster}/24 dev cluster
ExecStart=ip address add {public}/24 dev public
[Install]
WantedBy=multi-user.target
"""


def enter_network(path: str) -> None:
    """Move this thread to a network namespace."""
    with open(path, "rb") as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")


class Switch:
    """A network namespace with a bridge for each network."""

    def __init__(self, stack: ExitStack) -> None:
        command = ["unshare", "--net", "sh", "-c", "echo; exec cat"]
        holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        stack.enter_context(holder)
        assert holder.stdout is not None
        assert holder.stdout.readline(), "can't create a network namespace"
        self._namespace = f"/proc/{holder.pid}/ns/net"
        self.ports = (f"port{number}" for number in count())
        self.ip("link add cluster up type bridge", "link add public up type bridge")
        self.ip(f"address add {PUBLIC}.254/24 dev public")

    def ip(self, *commands: str) -> None:
        command = ["nsenter", f"--net={self._namespace}", "ip", "-batch", "-"]
        subprocess.run(command, input="\n".join(commands), text=True, check=True)

    def enter(self) -> None:
        """Move this thread, and those that it starts, to the visitors' network."""
        enter_network(self._namespace)


class Host(Debian):
    def __init__(self, root: Path, number: int, switch: Switch) -> None:
        super().__init__(root, f"server{number}")
        self.address, self.public_address = f"{CLUSTER}.{number}", f"{PUBLIC}.{number}"
        self.switch, self._number = switch, number
        self._ports: dict[str, str] = {}
        self.write("/etc/machine-id", f"{number:032x}\n")
        self.write("/etc/hostname", f"{self.name}\n")
        unit = INTERFACES.format(cluster=self.address, public=self.public_address)
        self.write("/etc/systemd/system/interfaces.service", unit)
        subprocess.run(["systemctl", "-q", f"--root={root}", "enable", "interfaces"], check=True)

    def plug_in(self) -> None:
        super().plug_in()
        for index, network in enumerate(("cluster", "public")):
            port = self._ports[network] = next(self.switch.ports)
            peer = f"name {network} address 02:00:00:00:0{index}:0{self._number} netns {self._init}"
            self.switch.ip(f"link add {port} up master {network} type veth peer {peer}")

    def disconnect(self) -> None:
        """Silently drop all packets to and from the other hosts."""
        self.switch.ip(f"link set {self._ports['cluster']} nomaster")

    def reconnect(self) -> None:
        self.switch.ip(f"link set {self._ports['cluster']} master cluster")

    def cut_power(self) -> None:
        """Kill all processes, without a word to their peers. The page cache survives."""
        self.switch.ip(*(f"link set {port} nomaster" for port in self._ports.values()))
        os.kill(self._init, signal.SIGKILL)
        self.shut_down()


@contextmanager
def booted(image: Path, directory: Path, number: int) -> Iterator[list[Host]]:
    """Boot hosts from overlays of ``image``, with their changes in memory at ``directory``."""
    with ExitStack() as stack:

        def mount(kind: str, options: str, point: Path) -> None:
            point.mkdir()
            subprocess.run(["mount", "-t", kind, "-o", options, kind, point], check=True)
            stack.callback(subprocess.run, ["umount", "--lazy", point], check=True)

        mount("tmpfs", "mode=755", directory)
        switch, hosts = Switch(stack), list[Host]()
        for index in range(1, number + 1):
            upper, work, root = (directory / f"{name}{index}" for name in ("upper", "work", "root"))
            upper.mkdir()
            work.mkdir()
            mount("overlay", f"lowerdir={image},upperdir={upper},workdir={work}", root)
            hosts.append(Host(root, index, switch))
            stack.callback(hosts[-1].shut_down)
            hosts[-1].boot()
        yield hosts
