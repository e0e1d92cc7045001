"""Connections to other machines of the cluster."""

from __future__ import annotations

import errno
import socket
from typing import cast

from ood.proxy.machines.registry import MachineBackend
from ood.proxy.upstream.connection import UpstreamConnection

SILENT_MILLISECONDS = 1500
"""Time without a TCP acknowledgement after which a connection is closed."""
KEEPALIVE_SECONDS = 1
"""Idle time after which the kernel sends keepalive probes."""

_VANISHED = frozenset((errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.ENETUNREACH))


class MachineUpstream(UpstreamConnection):
    """An outgoing connection that forwards requests to another cluster member, one at a time.

    If a connection fails, or breaks without a response, the whole machine is avoided. The result of
    a request concerns only its app.
    """

    __slots__ = ()

    def handshaking(self) -> None:
        """Enable detection of a lost machine."""
        sock = self.sock
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, SILENT_MILLISECONDS)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_SECONDS)
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_SECONDS)
        super().handshaking()

    def failed(self) -> None:
        """Avoid the machine, unless it has just closed the connection, and notify the user."""
        if self.error is not None and self.error.errno in _VANISHED:
            self._machine.vanished()
        elif self.connecting:
            self._machine.refused()
        super().failed()

    def expired(self) -> None:
        """Avoid the machine if it didn't accept in time."""
        if self.connecting:
            self._machine.vanished()
        super().expired()

    @property
    def _machine(self) -> MachineBackend:
        return cast(MachineBackend, self.worker)

    def report_failure(self, why: str) -> None:
        """Do nothing: a failed request says nothing about the machine."""
