"""Sends proxy processes their state, and each change of it."""

from __future__ import annotations

import socket
from collections.abc import Callable, Iterable
from typing import Any, Protocol

import msgspec

from ood.proxy.ipc import messages as m
from ood.proxy.ipc.state import ListeningPort, ProxyState, Update, diff_states


class StateReceiver(Protocol):
    """The interface through which the service sends state updates to a proxy process.

    :ivar number: identifies the proxy process, and is never reused.
    """

    number: int

    def send(self, message: m.ToProxy, descriptor: int = -1) -> None: ...


class ProxyStateSync:
    """Holds the state that all proxy processes share, and sends them each change to it.

    :param receivers: returns the proxy processes.
    :ivar state: the shared state, without each process's links to the other proxy processes.
    """

    def __init__(self, receivers: Callable[[], Iterable[StateReceiver]]) -> None:
        self.receivers = receivers
        self.state = ProxyState()
        self._holds_ports = False

    def replace(self, **sections: Any) -> bool:
        """Replace whole sections; return whether anything has changed."""
        update = diff_states(self.state, msgspec.structs.replace(self.state, **sections))
        self.send(update)
        return bool(update.sections())

    def send(self, update: Update, but: StateReceiver | None = None) -> None:
        """Apply an update, and send it to the proxy processes.

        :param but: a proxy process to skip, because it already has the update.
        """
        if update.sections():
            self.state.apply(update)
            for receiver in self.receivers():
                if receiver is not but:
                    receiver.send(update)

    def listen(self, sock: socket.socket, app: str = "", scheme: str = "http") -> None:
        """Let proxy processes accept on ``sock``, which stays open here until :meth:`unlisten`."""
        port = ListeningPort(sock.getsockname()[1], app, scheme)
        self.state.ports[sock.fileno()] = port
        for receiver in self.receivers():
            self._send_port(receiver, sock.fileno(), port)

    def unlisten(self, sock: socket.socket) -> None:
        if self._holds_ports:
            self.state.ports.pop(sock.fileno(), None)
        else:
            self.send(Update(removed={"ports": (sock.fileno(),)}))

    def hold_ports(self) -> None:
        """Give no process a port until :meth:`release_ports`; call it before the first starts."""
        self._holds_ports = True

    def release_ports(self) -> None:
        if self._holds_ports:
            self._holds_ports = False
            for receiver in self.receivers():
                self.open_ports(receiver)

    def greet(self, receiver: StateReceiver) -> None:
        """Send a new proxy process the whole state, except the ports (see :meth:`open_ports`)."""
        receiver.send(Update(msgspec.structs.replace(self.state, ports={})))

    def open_ports(self, receiver: StateReceiver) -> None:
        """Give a new proxy process the listening sockets."""
        for descriptor, port in self.state.ports.items():
            self._send_port(receiver, descriptor, port)

    def _send_port(self, receiver: StateReceiver, descriptor: int, port: ListeningPort) -> None:
        if not self._holds_ports:
            receiver.send(Update(ProxyState(ports={descriptor: port})), descriptor)
