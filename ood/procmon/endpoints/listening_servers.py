"""The servers of one process."""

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

    :param port: the worker's ``PORT``.
    :ivar site_port: the port whose server gets the worker's visitors.
    """

    def __init__(self, port: int) -> None:
        self._port = self.site_port = port
        self._servers: dict[int | str, ListeningServer] = {}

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
        return True

    def remove(self, name: int | str) -> None:
        self._servers.pop(name, None)

    def clear(self) -> None:
        self._servers.clear()

    @property
    def main(self) -> ListeningServer | None:
        """The server that gets the visitors, if this process has it."""
        return self.on(self.site_port)

    def on(self, port: int) -> ListeningServer | None:
        return next((server for server in self._servers.values() if server.port == port), None)

    def additional(self) -> Iterator[ListeningServer]:
        """Yield the servers on additional ports, which visitors can't reach otherwise."""
        for server in self._servers.values():
            unused = server.port != self.site_port or not server.http
            if server.port != self._port and unused:
                yield server

    def ports(self) -> frozenset[int]:
        return frozenset(server.port for server in self._servers.values())
