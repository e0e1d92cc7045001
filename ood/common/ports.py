"""Keeps apart the ports that several services on one test machine choose."""

from __future__ import annotations

import os

PORT_BLOCK = "OOD_PORT_BLOCK"
"""Environment variable for tests: the first of the ports that are reserved for this service."""
BLOCK_PORTS = 1000
"""A port keeps its last three digits, so PostgreSQL gets 12432 in the block at 12000."""


def first_port_to_try(usual: int) -> int:
    """Return where to start searching for a free port: ``usual``, unless a test sets a range."""
    block = os.environ.get(PORT_BLOCK)
    return int(block) + usual % BLOCK_PORTS if block else usual
