"""Receives the usage that proxy processes count after an upgrade has ended their service."""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from contextlib import suppress

import msgspec

from ood.proxy.ipc import messages as m

REPORT_BYTES_MAX = 1024
"""Longer than an app's name and two numbers."""
REPORTS_PER_READ = 4096
"""More than the socket's buffer holds."""


class RetiredUsage:
    """A pair of datagram sockets, which each version of the service passes on to the next.

    :param inherited: the result of the previous service's :meth:`descriptors`.
    """

    def __init__(self, inherited: Sequence[int] = ()) -> None:
        self._pair = [socket.socket(fileno=descriptor) for descriptor in inherited]

    def descriptors(self) -> tuple[int, ...]:
        """Return the end to read, and the end for proxy processes."""
        self._pair = self._pair or [*socket.socketpair(type=socket.SOCK_DGRAM)]
        return tuple(sock.fileno() for sock in self._pair)

    def read(self) -> Iterator[m.Used]:
        """Yield the reports that are waiting."""
        for _ in range(REPORTS_PER_READ if self._pair else 0):
            try:
                data = self._pair[0].recv(REPORT_BYTES_MAX, socket.MSG_DONTWAIT)
            except OSError:
                return
            with suppress(msgspec.DecodeError):
                yield msgspec.msgpack.decode(data, type=m.Used)
