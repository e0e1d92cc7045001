"""Sends edges their state, and each change of it."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable
from typing import Any, Protocol

import msgspec

from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import EdgeState, Port, Update, difference


class Receiver(Protocol):
    """An edge, as a receiver of state.

    :ivar number: unique, and never reused.
    """

    number: int

    def send(self, message: m.ToEdge, descriptor: int = -1) -> None: ...


class EdgeSync:
    """Keeps edges in the same state.

    :param edges: returns the edges.
    :ivar state: state that all edges share; each has its own peers in addition.
    """

    def __init__(self, edges: Callable[[], Iterable[Receiver]]) -> None:
        self.edges = edges
        self.state = EdgeState()

    def replace(self, **sections: Any) -> bool:
        """Replace whole sections; return whether anything has changed."""
        update = difference(self.state, msgspec.structs.replace(self.state, **sections))
        self.send(update)
        return bool(update.sections())

    def send(self, update: Update, but: Receiver | None = None) -> None:
        """Apply an update, and send it to the edges.

        :param but: an edge to skip, because it already has the update.
        """
        self.state.apply(update)
        if update.sections():
            for edge in self.edges():
                if edge is not but:
                    edge.send(update)

    def listen(self, sock: socket.socket, app: str = "", scheme: str = "http") -> None:
        """Let edges accept on ``sock``, which stays open here until :meth:`unlisten`."""
        port = Port(sock.getsockname()[1], app, scheme)
        self.state.ports[sock.fileno()] = port
        for edge in self.edges():
            _send_port(edge, sock.fileno(), port)

    def unlisten(self, sock: socket.socket) -> None:
        self.send(Update(removed={"ports": (sock.fileno(),)}))

    def greet(self, edge: Receiver) -> None:
        """Send a new edge the whole state, except the ports (see :meth:`open_ports`)."""
        edge.send(Update(msgspec.structs.replace(self.state, ports={})))

    def open_ports(self, edge: Receiver) -> None:
        """Give a new edge the listening sockets."""
        for descriptor, port in self.state.ports.items():
            _send_port(edge, descriptor, port)


def _send_port(edge: Receiver, descriptor: int, port: Port) -> None:
    edge.send(Update(EdgeState(ports={descriptor: port})), descriptor)
