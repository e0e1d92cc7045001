"""Endpoints for workers with their own TCP port, which can be any program."""

from __future__ import annotations

import random
import socket
from contextlib import suppress
from ipaddress import ip_address

from ood.errors import WorkerError
from ood.interfaces import Backend, BackendConnection
from ood.net.connect import connect_local, is_listening
from ood.net.interfaces import machine_addresses
from ood.net.socketowners import listening_user
from ood.procmon.endpoints.base import Endpoint

FREE_PORT_FIRST = 20_000
"""First port for workers, above the ports of common services."""
FREE_PORT_LAST = 32_767
"""Last port for workers: the kernel's ephemeral range starts at 32768."""
FREE_PORT_TRIES = 200
"""Ports to try before giving up."""


def free_port(taken: frozenset[int], rng: random.Random) -> int:
    """Return a free port.

    :raises WorkerError: there is none.
    """
    for _ in range(FREE_PORT_TRIES):
        port = rng.randint(FREE_PORT_FIRST, FREE_PORT_LAST)
        if port in taken:
            continue
        with socket.socket() as sock:
            try:
                sock.bind(("", port))
            except OSError:
                continue
        if not is_listening(port):  # on IPv6
            return port
    raise WorkerError(
        f"no free port between {FREE_PORT_FIRST} and {FREE_PORT_LAST}",
        "see what listens there: ss -ltn",
    )


class PortEndpoint(Endpoint):
    """The endpoint of a worker that listens on its own TCP port, to which ood proxies.

    :ivar owner: user whose program must listen there; None means any.
    :ivar listening: whether the port has accepted a connection.
    """

    listening = False

    def __init__(self, backend: Backend, port: int, owner: int | None = None) -> None:
        self.backend = backend
        self.port = port
        self.owner = owner

    @property
    def drained(self) -> bool:
        """Whether the proxy's last connection to it is closed."""
        return self.backend.pipes == 0

    @property
    def exposed(self) -> bool:
        """Whether its port is open on an address other than loopback, as the kernel reports."""
        for address in ("0.0.0.0", "::", *machine_addresses()):  # noqa: S104 - nothing is bound to it
            parsed = ip_address(address)
            family = socket.AF_INET if parsed.version == 4 else socket.AF_INET6
            with suppress(OSError):  # the kernel has no IPv6, or the address has a zone
                if (
                    not parsed.is_loopback
                    and listening_user(family, address, self.port) is not None
                ):
                    return True
        return False

    def connect(self) -> BackendConnection | None:
        sock = connect_local(self.port, self.owner)
        return None if sock is None else BackendConnection(sock, self.backend, pipe=False)

    def close(self) -> None:
        self.listening = False
