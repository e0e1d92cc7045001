"""Allocate ports for tests so that no two test processes get the same one."""

from __future__ import annotations

import random
import socket
from collections.abc import Iterator
from functools import cache

from ood.common.ports import BLOCK_PORTS
from tests.support.ipv6 import public_ports

BLOCKS = range(10_000, 32_000, BLOCK_PORTS)
"""Ports from 32768 up are ephemeral. Low blocks go first: workers' ports begin at 20000."""
SERVICE_PORTS = 480
"""The start of a block is for the ports that services choose, for their apps and databases."""


@cache
def port_block() -> int:
    """Reserve a block of ports for this process; return its first port.

    A free port can be taken before the test listens on it, so concurrent test processes use
    separate blocks. The reservation is an abstract socket name, which the kernel releases however
    this process exits.
    """
    for first in BLOCKS:
        with socket.socket(socket.AF_UNIX) as sock:
            try:
                sock.bind(f"\0ood-test-ports-{first}")
            except OSError:
                continue
            sock.detach()
            return first
    raise AssertionError(f"more than {len(BLOCKS)} test processes need ports")


def _turns() -> Iterator[int]:
    """Cycle through this process's ports, so that each is reused as late as possible."""
    ports = list(range(port_block() + SERVICE_PORTS, port_block() + BLOCK_PORTS))
    random.shuffle(ports)
    while True:
        yield from ports


_ports = _turns()


def _is_unused(port: int) -> bool:
    """Return whether ``port`` can be bound even without SO_REUSEADDR.

    Without that option, connections closed in the last minute still occupy the port.
    """
    with socket.socket() as probe:
        try:
            probe.bind(("", port))
        except OSError:
            return False
        return True


def free_port() -> int:
    for port in _ports:
        if _is_unused(port):
            public_ports.discard(port)  # its next server may listen on 127.0.0.1 alone
            return port
    raise AssertionError("unreachable")


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]
