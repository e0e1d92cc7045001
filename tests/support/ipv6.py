"""Make test clients alternate between IPv4 and IPv6 on machines that have both."""

from __future__ import annotations

import socket
from collections import deque
from contextlib import suppress
from itertools import cycle

from twisted.trial.unittest import FailTest, SynchronousTestCase

from ood.net.listen import bind

IPV4, IPV6 = "127.0.0.1", "::1"


def has_ipv6() -> bool:
    """Return whether the IPv6 loopback address can be bound; many containers lack it."""
    with suppress(OSError), socket.create_server((IPV6, 0), family=socket.AF_INET6):
        return True
    return False


public_ports: set[int] = set()
"""Ports on which a server listens on all addresses."""
_turns = cycle((IPV4, IPV6) if has_ipv6() else (IPV4,))
_used: deque[str] = deque(maxlen=1)


def loopback(port: int) -> str:
    """Return the address for the next client of ``port``; test failures report the last one."""
    _used.append(next(_turns) if port in public_ports else IPV4)
    return _used[-1]


def bind_loopback() -> list[socket.socket]:
    """Return sockets that listen on the same port on every loopback address."""
    first = bind(IPV4, 0, what="test")
    port = first.getsockname()[1]
    public_ports.add(port)
    return [first, *([bind(IPV6, port, what="test")] if has_ipv6() else [])]


class ClientFailure(FailTest):
    """An assertion failure that names the address the last client connected to."""

    def __str__(self) -> str:
        text = super().__str__()
        return f"{text}\n(the last client connected to {_used[-1]})" if _used else text


SynchronousTestCase.failureException = ClientFailure
