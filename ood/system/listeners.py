"""Finds the process of a server on this machine. Everything here blocks."""

from __future__ import annotations

import os
import re
import socket
from collections.abc import Container, Iterable
from contextlib import suppress
from typing import NamedTuple

from ood.net.connect import LOOPBACK, LOOPBACK_6
from ood.net.socketowners import listening_inode
from ood.system import processes
from ood.system.processes import Process


class ListeningProcess(NamedTuple):
    """A local server process that listens on a TCP port.

    :ivar directory: its working directory, in which database servers keep their data.
    """

    process: Process
    directory: str


def find_listener(port: int, programs: Container[str]) -> ListeningProcess | None:
    """Find the process that listens on a loopback port and runs one of ``programs``.

    Return None if there is none, or if ood may not inspect it.
    """
    servers = {
        pid: process for pid, process in processes.read_table().items() if process.name in programs
    }
    for pid, process in servers.items():
        if process.parent not in servers and listens_on(pid, port):
            with suppress(OSError, ValueError), processes.acting_as_owner(pid):
                return ListeningProcess(process, os.readlink(f"/proc/{pid}/cwd"))
    return None


def listens_on(pid: int, port: int) -> bool:
    """Whether a process has the socket that gets the loopback connections to ``port``."""
    return has_socket(pid, _listening_inodes(port))


def has_listener(port: int) -> bool:
    """Whether any process gets the loopback connections to ``port``."""
    return 0 < port < 1 << 16 and bool(_listening_inodes(port))


def loopback_port(address: str) -> int:
    """Return the port of an address in one of Node's errors; 0 unless it is on this machine."""
    found = re.fullmatch(r"(.+):(\d{1,5})", address)
    return int(found[2]) if found and found[1] in (LOOPBACK, LOOPBACK_6) else 0


def _listening_inodes(port: int) -> list[int]:
    inodes = set()
    for family, address in ((socket.AF_INET, LOOPBACK), (socket.AF_INET6, LOOPBACK_6)):
        with suppress(OSError):
            inodes.add(listening_inode(family, address, port))
    return [*filter(None, inodes)]


def has_socket(pid: int, inodes: Iterable[int]) -> bool:
    """Whether a process has a descriptor for one of these sockets."""
    sockets = {f"socket:[{inode}]" for inode in inodes}
    with suppress(OSError, ValueError), processes.acting_as_owner(pid):
        return any(_target(pid, name) in sockets for name in os.listdir(f"/proc/{pid}/fd"))
    return False


def _target(pid: int, descriptor: str) -> str:
    try:
        return os.readlink(f"/proc/{pid}/fd/{descriptor}")
    except FileNotFoundError:
        return ""
