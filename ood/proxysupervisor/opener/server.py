"""The helper's side: checks proxy processes' requests, and handles disks that hang."""

from __future__ import annotations

import errno
import os
import select
import socket

import msgspec
from setproctitle import setproctitle

from ood.common.descriptors import close_other_descriptors
from ood.net.fdchannel import close_all
from ood.proxy.ipc.opener import (
    ANSWER_BYTES_MAX,
    REQUEST_BYTES_MAX,
    Allowlist,
    OpenReplyMessage,
    OpenRequestMessage,
    decode_request,
    encode,
)
from ood.proxysupervisor.opener import process

OPEN_SECONDS = 1.0
"""Timeout of opening a file: a disk that isn't in standby takes several hundredths of a second."""
STUCK_MAX = 4
"""Maximum number of processes stuck on a disk; then nothing is opened until one recovers.

Each has blocked both the requesting proxy process and the helper for :data:`OPEN_SECONDS`.
"""


class OpenerServer:
    """Opens allowlisted files and sockets on behalf of the unprivileged proxy processes.

    :ivar openable: files and sockets that are allowed.
    """

    def __init__(self) -> None:
        self.openable: Allowlist = {}
        self._clients: list[socket.socket] = []
        self._opening: socket.socket | None = None
        self._stuck: dict[str, socket.socket] = {}

    def admit(self) -> socket.socket:
        """Return the socket on which a new proxy process sends its requests."""
        ours, theirs = _pair()
        ours.setblocking(False)
        self._clients.append(ours)
        return theirs

    def wait(self, *others: socket.socket) -> list[tuple[socket.socket, bytes]]:
        """Wait for requests from proxy processes; return at most one per proxy process.

        :param others: also return when any of these becomes readable.
        """
        stuck = {sock.fileno(): place for place, sock in self._stuck.items()}
        clients = {client.fileno(): client for client in self._clients}
        poll = select.poll()
        for number in (*stuck, *clients, *(one.fileno() for one in others)):
            poll.register(number, select.POLLIN)
        found = []
        for number, _ in poll.poll():
            if number in stuck:
                self._stuck.pop(stuck[number]).close()  # it has recovered, and will exit
            elif number in clients:
                found.append((clients[number], _received(clients[number])))
        return found

    def _forget(self, client: socket.socket) -> None:
        self._clients.remove(client)
        client.close()

    def answer(self, client: socket.socket, asked: bytes) -> None:
        """Send a proxy process the descriptor that it requested, or an error."""
        try:
            request = decode_request(asked)
        except msgspec.MsgspecError:  # the process has exited, or sent an invalid answer
            self._forget(client)
            return
        descriptors: list[int] = []
        try:
            data, descriptors = self._opened(request, asked)
        except OSError as error:
            data = encode(OpenReplyMessage(request.number, error.errno or errno.ETIMEDOUT))
        try:
            socket.send_fds(client, [data], descriptors)
        except OSError:  # the proxy process has exited, or doesn't read its answers
            self._forget(client)
        close_all(descriptors)

    def _opened(self, request: OpenRequestMessage, asked: bytes) -> tuple[bytes, list[int]]:
        place = request.place
        if place not in self.openable.get(request.kind, ()):
            raise PermissionError(errno.EACCES, "proxy processes may not open it")
        if place in self._stuck or len(self._stuck) >= STUCK_MAX:
            raise TimeoutError
        sock = self._opening = self._opening or _start_opening()
        try:
            sock.send(asked)
            data, descriptors, _, _ = socket.recv_fds(sock, ANSWER_BYTES_MAX, 1)
        except TimeoutError:
            self._stuck[place], self._opening = sock, None
            raise
        except ConnectionError:
            data, descriptors = b"", []
        if not data:
            self._opening = None
            sock.close()
            raise OSError(errno.EIO, "the process that opens files has exited")
        return data, descriptors

    def close(self) -> bool:
        """Stop opening files; return whether all opener processes will exit now."""
        for sock in (*self._clients, *self._stuck.values(), self._opening):
            if sock is not None:
                sock.close()
        return not self._stuck


def _pair() -> tuple[socket.socket, socket.socket]:
    return socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)


def _received(client: socket.socket) -> bytes:
    try:
        return client.recv(REQUEST_BYTES_MAX)
    except OSError:
        return b""  # the process has exited


def _start_opening() -> socket.socket:
    ours, theirs = _pair()
    with theirs:
        if os.fork() == 0:
            try:
                close_other_descriptors(theirs.fileno())
                setproctitle("ood edge (opener)")
                process.serve(theirs)
            finally:
                os._exit(0)
    ours.settimeout(OPEN_SECONDS)
    return ours
