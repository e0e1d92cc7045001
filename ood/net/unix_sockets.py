"""Listens on Unix sockets, and identifies their clients."""

from __future__ import annotations

import socket
import struct
from pathlib import Path

BACKLOG = 512
"""Length of the accept queue: all processes of an app may join at once."""
_CREDENTIALS = struct.Struct("iII")


def peer_credentials(sock: socket.socket) -> tuple[int, int]:
    """Return process id and user id of the process at the other end."""
    raw = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, _ = _CREDENTIALS.unpack(raw)
    return pid, uid


def listen_unix(path: Path) -> socket.socket:
    sock = socket.socket(socket.AF_UNIX)
    sock.setblocking(False)
    try:
        sock.bind(str(path))
        sock.listen(BACKLOG)
    except OSError:
        sock.close()
        raise
    return sock
