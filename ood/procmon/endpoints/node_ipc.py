"""Node's IPC channel, and endpoints on it for processes without the preload module."""

from __future__ import annotations

import errno
import os
import socket
from collections import deque
from collections.abc import Callable
from typing import Any

from twisted.internet.interfaces import IReactorFDSet, IReactorTime

from ood.common.lines import LineSplitter
from ood.interfaces import Backend, BackendConnection
from ood.net.closing import close_in_background
from ood.net.connect import LOOPBACK
from ood.net.fdchannel import FdChannel
from ood.net.handoff import TRIES_MAX, HandoffTracker
from ood.net.listen import FIRST_UNPRIVILEGED_PORT
from ood.net.messagecost import MessageCost, with_cost_limit
from ood.procmon.core import node_ipc
from ood.procmon.endpoints.base import EndpointOwner, HandoffEndpoint
from ood.procmon.endpoints.listening_servers import is_loopback_host
from ood.procmon.upgrade import ListeningServer

KEYS_MAX = 64
"""Servers of one app to remember: as many as one process may have."""
LISTEN_BACKLOG = 511
"""Node's default backlog."""

Send = Callable[[bytes, int], bool]


class IpcChannel(FdChannel):
    """ood's end of Node's IPC channel; received data is never trusted."""

    def __init__(
        self,
        reactor: IReactorFDSet,
        clock: IReactorTime,
        descriptor: int,
        *,
        message: Callable[[node_ipc.Message], None],
        lost: Callable[[], None],
    ) -> None:
        taken = with_cost_limit(self._data_received, MessageCost(), clock, self.pause_reading)
        super().__init__(reactor, clock, socket.socket(fileno=descriptor), taken, lost)
        self._message = message
        self._lines = LineSplitter(node_ipc.MESSAGE_BYTES_MAX)
        self.start()

    def _data_received(self, data: bytes, descriptors: list[int]) -> None:
        close_in_background(descriptors)  # none are expected
        for line in self._lines.feed_pieces(data):
            if not self.open:
                return
            try:
                message = node_ipc.decode(line)
            except ValueError:
                continue  # apps may send anything; ood only looks for a few messages
            if isinstance(message, node_ipc.UnexpectedHandle):
                self.send(node_ipc.HANDLE_ACK)
            elif message is not None:
                self._message(message)


class SharedServers:
    """Resources that the workers of one app share: real handles and session ticket keys.

    :param privileged: returns whether the app runs as root.
    """

    def __init__(self, privileged: Callable[[], bool]) -> None:
        self._privileged = privileged
        self._sockets: dict[str, socket.socket] = {}
        self._data: dict[str, Any] = {}

    def data(self, query: node_ipc.ListenQuery) -> Any:
        """Return the first worker's data for this server, as Node's primary does."""
        if len(self._data) >= KEYS_MAX:
            return self._data.get(query.key, query.data)
        return self._data.setdefault(query.key, query.data)

    def handle(self, query: node_ipc.ListenQuery) -> socket.socket:
        """Return a real socket for UDP, or for TCP on a random port.

        :raises OSError: that failed; ``errno`` is passed to the worker.
        """
        sock = self._sockets.get(query.key)
        if sock is None:
            sock = self._sockets[query.key] = self._bind(query)
        return sock

    def _bind(self, query: node_ipc.ListenQuery) -> socket.socket:
        if 0 < query.port < FIRST_UNPRIVILEGED_PORT and not self._privileged():
            raise PermissionError(errno.EACCES, os.strerror(errno.EACCES))
        if len(self._sockets) >= KEYS_MAX:
            raise OSError(errno.EMFILE, os.strerror(errno.EMFILE))
        six = query.address_type in (6, "udp6")
        udp = isinstance(query.address_type, str)
        kind = socket.SOCK_DGRAM if udp else socket.SOCK_STREAM
        sock = socket.socket(socket.AF_INET6 if six else socket.AF_INET, kind)
        try:
            sock.bind((query.address or ("::" if six else "0.0.0.0"), max(query.port, 0)))  # noqa: S104
            if not udp:
                sock.listen(LISTEN_BACKLOG)
        except OSError:
            sock.close()
            raise
        sock.setblocking(False)
        return sock

    def close(self) -> None:
        for sock in self._sockets.values():
            sock.close()
        self._sockets.clear()
        self._data.clear()


def loopback_pair() -> tuple[socket.socket, socket.socket]:
    """Return both ends of a TCP connection: apps recognize a local proxy by 127.0.0.1."""
    with socket.socket() as listener:
        listener.bind((LOOPBACK, 0))
        listener.listen(1)
        ours = socket.create_connection(listener.getsockname())
        while True:  # another program may have connected first
            theirs, address = listener.accept()
            if address == ours.getsockname():
                break
            theirs.close()
    for sock in (ours, theirs):
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return ours, theirs


class ClusterEndpoint(HandoffEndpoint):
    """Hands connections to a worker by acting as the primary of Node's ``cluster`` module."""

    def __init__(
        self,
        backend: Backend,
        owner: EndpointOwner,
        port: int,
        *,
        send: Send,
        shared: SharedServers,
        clock: IReactorTime,
    ) -> None:
        super().__init__(backend, owner, port, clock, HandoffTracker())
        self._send = send
        self._shared = shared
        self._seq = 0
        self._in_transit: deque[int | node_ipc.ListenQuery] = deque()
        self._queried: dict[tuple[str | None, int | str, int], str] = {}

    def _next(self) -> int:
        self._seq += 1
        return self._seq

    # -- to the process

    def give(self, sock: socket.socket, tries: int = 0) -> bool:
        main = self.servers.main
        return main is not None and self._give(str(main.name), sock, tries)

    def give_to(self, port: int, sock: socket.socket) -> bool:
        server = self.servers.on(port)
        return server is not None and self._give(str(server.name), sock, TRIES_MAX)

    def _give(self, key: str, sock: socket.socket, tries: int) -> bool:
        seq = self._next()
        if not self._send(node_ipc.encode_new_connection(key, seq), sock.fileno()):
            return False
        self._in_transit.append(seq)
        self.handoffs.add(seq, (sock, None, tries))
        return True

    def connect(self) -> BackendConnection | None:
        """Open a connection on which ood appears as a local proxy."""
        ours, theirs = loopback_pair()
        if not self.give(theirs):
            ours.close()
            theirs.close()
            return None
        ours.setblocking(False)
        return BackendConnection(ours, self.backend, pipe=False)

    def leave(self) -> None:
        """Ask the worker to close its servers, finish open requests and exit."""
        self._send(node_ipc.encode_disconnect(self._next()), -1)

    @property
    def drained(self) -> bool:
        """Whether no connection is in transit to the worker."""
        return not self.handoffs.pending

    @property
    def left(self) -> bool:
        """Whether the process has exited, which it does by itself after ``disconnect``."""
        return not self.servers

    # -- from the process

    def received(self, message: node_ipc.Message) -> None:
        """Process a message from the channel."""
        match message:
            case node_ipc.ListenQuery():
                self._answer(message)
            case node_ipc.ServerListening(query=query):
                self._listening(query)
            case node_ipc.ServerClosed(key=key):
                self.servers.remove(key)
                self.owner.endpoint_changed()
            case node_ipc.ExitedAfterDisconnect(seq=seq):
                self._send(node_ipc.encode_ack(seq), -1)
            case node_ipc.Ack(seq=seq, accepted=True):
                self.handoffs.settle((seq,))
                self.owner.endpoint_changed()
            case node_ipc.Ack(seq=seq):
                self._rejected(seq)
            case node_ipc.HandleAck(arrived=arrived):
                self._received_descriptor(arrived)
            case _:
                pass

    def _rejected(self, seq: int, *, full: bool = False) -> None:
        entry = self.handoffs.take_back(seq)
        if entry is not None:
            self.refused(entry, full=full)

    def _answer(self, query: node_ipc.ListenQuery) -> None:
        data = self._shared.data(query)
        if query.address_type in (4, 6) and query.port > 0:
            if len(self._queried) < KEYS_MAX:
                # The ``listening`` that follows has these fields, but not the key.
                self._queried[query.address, query.address_type, query.index] = query.key
            self._send(node_ipc.listen_reply(query, self._next(), data), -1)
            return
        try:
            # Never bind a Unix path: root would do it wherever the app likes.
            if query.address_type == -1 or query.fd is not None:
                raise OSError(errno.EOPNOTSUPP, "")
            sock = self._shared.handle(query)
        except (OSError, UnicodeError, OverflowError) as error:
            number = getattr(error, "errno", None) or errno.EINVAL
            self._send(node_ipc.error_reply(query, self._next(), number), -1)
            return
        if self._send(node_ipc.shared_handle_reply(query, self._next(), data), sock.fileno()):
            self._in_transit.append(query)

    def _received_descriptor(self, arrived: bool) -> None:
        """Node acknowledges descriptors in order; one that it couldn't receive is lost."""
        sent = self._in_transit.popleft() if self._in_transit else None
        if arrived or sent is None:
            return
        if isinstance(sent, int):
            self._rejected(sent, full=True)
        else:
            self._send(node_ipc.error_reply(sent, self._next(), errno.EMFILE), -1)

    def _listening(self, message: node_ipc.ListenQuery) -> None:
        key = self._queried.get((message.address, message.address_type, message.index))
        public = not is_loopback_host(message.address)
        if key is not None and self.servers.add(ListeningServer(key, message.port, public=public)):
            self.owner.endpoint_changed()

    def lost(self) -> None:
        self.close()
        self.owner.endpoint_lost(self)
