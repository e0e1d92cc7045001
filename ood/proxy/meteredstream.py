"""Counts the bytes that visitors are sent, for their apps' usage."""

from __future__ import annotations

import sys
from fcntl import ioctl
from typing import Final

from mypy_extensions import mypyc_attr

from ood.net.listen import RawSocket
from ood.net.stream import Stream
from ood.proxy.context import ProxyContext

SIOCOUTQNSD: Final = 0x894B
"""Asks Linux how much of a TCP socket's buffer it hasn't sent yet."""


@mypyc_attr(allow_interpreted_subclasses=True)
class MeteredStream(Stream):
    """A client's connection, whose bytes count for the app that it last asked.

    They are added up when it closes, and by :func:`count_sent`, so a request costs one comparison.

    :ivar payer: that app; empty for none.
    """

    __slots__ = ("_context", "_counted", "payer")

    def __init__(self, context: ProxyContext, sock: RawSocket) -> None:
        super().__init__(context.reactor, sock)
        self._context = context
        self._counted = 0
        self.payer = ""

    def charge(self, app: str) -> None:
        """Count the response that begins now for ``app``."""
        if app != self.payer:
            self._count(self.sent + self.backlog)
            self.payer = app

    def count_sent(self) -> None:
        """Count the bytes so far, except those that the kernel holds for a slow or lost client."""
        if self.sent > self._counted:
            is_behind = self.broken or self.backlog > 0
            self._count(self.sent - self._unsent() if is_behind else self.sent)

    def _unsent(self) -> int:
        try:
            ioctl(self._fd, SIOCOUTQNSD, size := bytearray(4))
        except OSError:  # not TCP
            return 0
        return int.from_bytes(size, sys.byteorder)

    def _count(self, total: int) -> None:
        if total > self._counted:
            self._context.traffic.of(self.payer).sent += total - self._counted
            self._counted = total

    def _release(self) -> None:
        self.count_sent()
        super()._release()


def count_sent(context: ProxyContext) -> None:
    """Bring the apps' usage up to date with the connections that are still open."""
    for member in context.live:
        if isinstance(member, MeteredStream):
            member.count_sent()
