"""The servers of one process, and the selection of its main one."""

from __future__ import annotations

from collections.abc import Iterator

from ood.procmon.upgrade import ListeningServer

SERVERS_MAX = 64
"""Maximum number of servers of one process: the protocol's ids end there."""


def is_loopback_host(host: str | None) -> bool:
    """Whether a server on ``host`` is reachable only from this machine."""
    return host is not None and (host in {"localhost", "::1"} or host.startswith("127."))


class ListeningServers:
    """The listening servers of one process.

    :ivar main: the server that gets the app's connections.
    :ivar secondary: whether another process of the worker has the app's port, so that all these
        servers are on additional ports.
    """

    def __init__(self, port: int) -> None:
        self._port = port
        self._servers: dict[int | str, ListeningServer] = {}
        self.main: ListeningServer | None = None
        self.secondary = False

    def __len__(self) -> int:
        return len(self._servers)

    def __iter__(self) -> Iterator[ListeningServer]:
        """Yield the servers, oldest first."""
        return iter(list(self._servers.values()))

    def add(self, server: ListeningServer) -> bool:
        """Add a server; return False if there are too many."""
        if len(self._servers) >= SERVERS_MAX and server.name not in self._servers:
            return False
        self._servers[server.name] = server
        self._choose()
        return True

    def remove(self, name: int | str) -> None:
        self._servers.pop(name, None)
        self._choose()

    def clear(self) -> None:
        self._servers.clear()
        self.main = None

    def _choose(self) -> None:
        """Choose the server on the app's port, else the first with plain HTTP, else the first."""
        every = list(self._servers.values())
        on_port = (server for server in every if server.port == self._port)
        plain = (server for server in every if server.plain)
        self.main = next(on_port, None) or next(plain, None) or next(iter(every), None)

    def on(self, port: int) -> ListeningServer | None:
        return next((server for server in self._servers.values() if server.port == port), None)

    @property
    def serves(self) -> bool:
        """Whether the main server can answer visitors; other servers usually start before it."""
        return self.main is not None and (self.main.http or self.main.port == self._port)

    def additional(self) -> Iterator[ListeningServer]:
        """Yield the servers on additional ports, which visitors can't reach otherwise."""
        for server in self._servers.values():
            unused = self.secondary or server is not self.main or not server.http
            if server.port != self._port and unused:
                yield server

    def ports(self) -> frozenset[int]:
        return frozenset(server.port for server in self._servers.values())
