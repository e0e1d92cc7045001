"""Allocate ports for tests so that no two test processes get the same one."""

from __future__ import annotations

import random
import socket
from collections.abc import Iterator

LOWEST_PORT = 10_240
HIGHEST_PORT = 32_767
"""Ports from 32768 up are ephemeral and would collide with outgoing connections."""
BLOCK_PORTS = 512
BLOCKS = range(LOWEST_PORT // BLOCK_PORTS, (HIGHEST_PORT + 1) // BLOCK_PORTS)


def _take_block() -> tuple[int, socket.socket | None]:
    """Reserve a block of ports; return its number and the socket that holds the reservation.

    A free port can be taken before the test listens on it, so concurrent test processes use
    separate blocks. The reservation is an abstract socket name, which the kernel releases however
    this process exits. If no block is left, one is shared.
    """
    for block in random.sample(BLOCKS, len(BLOCKS)):
        sock = socket.socket(socket.AF_UNIX)
        try:
            sock.bind(f"\0ood-test-ports-{block}")
        except OSError:
            sock.close()
        else:
            return block, sock
    return random.choice(BLOCKS), None


_block, _held = _take_block()


def _turns() -> Iterator[int]:
    """Cycle through this process's ports, so that each is reused as late as possible."""
    first = _block * BLOCK_PORTS
    ports = random.sample(range(first, first + BLOCK_PORTS), BLOCK_PORTS)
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
            return port
    raise AssertionError("unreachable")


def free_ports(count: int) -> list[int]:
    return [free_port() for _ in range(count)]
