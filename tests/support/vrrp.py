"""A floating address run by keepalived with ood's configuration, on machines without ood."""

from __future__ import annotations

import socket
import subprocess
import sys
import threading
from contextlib import suppress

from ood.cluster.address import check
from ood.cluster.address.configuration import InterfaceBinding, VrrpInstance, render_configuration
from ood.model.cluster.addresses import FloatingAddress
from tests.support.machines import Machine, Machines

ADDRESS = "10.20.0.100"
PORT = 80
ANSWER_SECONDS = 0.25
NAME_BYTES_MAX = 64


class FloatingName:
    """Every machine sends its name to clients that connect to the floating address.

    :param edit: a text replacement to apply to the configuration, for comparisons.
    """

    def __init__(self, machines: Machines, edit: tuple[str, str] = ("", "")) -> None:
        self._machines = machines
        for rank, machine in enumerate(machines.values()):
            self._serve(machine)
            peers = [one.address for one in machines.values() if one is not machine]
            place = InterfaceBinding("eth0", machine.address, 24)
            instance = VrrpInstance(FloatingAddress(address=ADDRESS), 1, place, peers, rank)
            program = f"{sys.executable} -I -S {check.__file__}"
            text = render_configuration(machine.name, [instance], program, [], secure=False)
            path = machine.directory / "keepalived.conf"
            path.write_text(text.replace(*edit))
            files = (f"--{kind}={path}.{kind}" for kind in ("pid", "vrrp_pid"))
            machine.popen("keepalived", "--vrrp", "--dont-fork", f"--use-file={path}", *files)

    def _serve(self, machine: Machine) -> None:
        """Serve the machine's name from a thread for as long as its network exists."""
        with machine.network():
            listener = socket.create_server(("", PORT))

        def serve() -> None:
            while True:
                connection, _ = listener.accept()
                with connection, suppress(OSError):
                    connection.sendall(machine.name.encode())

        threading.Thread(target=serve, daemon=True).start()

    def having(self) -> set[str]:
        """Return the machines that have the address."""
        return {name for name, machine in self._machines.items() if has_address(machine, ADDRESS)}

    def answering(self) -> str:
        """Return the name of the machine that answers a client, or "" if none does."""
        with (
            self._machines.client.network(),
            suppress(OSError),
            socket.create_connection((ADDRESS, PORT), ANSWER_SECONDS) as sock,
        ):
            return sock.recv(NAME_BYTES_MAX).decode()
        return ""


def has_address(machine: Machine, address: str) -> bool:
    """Return whether the address is assigned in a machine's network namespace."""
    command = ["nsenter", f"--target={machine.network_pid}", "--net", "ip", "address", "show"]
    shown = subprocess.run(command, check=True, capture_output=True, text=True).stdout
    return f"inet {address}/" in shown
