"""A site process that misbehaves as the guard never would: ``python misdeeds.py MISDEED``.

It speaks the join protocol directly.
"""

from __future__ import annotations

import json
import os
import socket
import struct
import sys
from array import array
from contextlib import suppress
from threading import Thread
from typing import Any

LONG_SECONDS = 3600
"""Longer than any test."""
DESCRIPTORS = 50


class Joined:
    """A join protocol connection to ood."""

    def __init__(self, way: int | None = None) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.connect(os.environ["OOD_JOIN"])
        more = {} if way is None else {"way": way}
        self.say("hello", v=1, token=os.environ["OOD_TOKEN"], pid=os.getpid(), **more)

    def say(self, kind: str, **more: Any) -> None:
        self.sock.sendall(json.dumps({"ood": kind, **more}).encode() + b"\n")

    def give_back(self, descriptor: int) -> None:
        rights = array("i", [descriptor])
        self.sock.sendmsg([b'{"ood":"back"}\n'], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, rights)])

    def ended(self) -> None:
        """Wait until ood closes the connection."""
        with suppress(ConnectionError):
            while self.sock.recv(65_536):
                pass


def linger(sock: socket.socket) -> None:
    """Fill the send buffer and set SO_LINGER, so that the last close of the socket blocks."""
    sock.setblocking(False)
    try:
        while True:
            sock.send(bytes(65_536))
    except BlockingIOError:
        pass
    forever = struct.pack("ii", 1, LONG_SECONDS)
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, forever)


def own_sockets() -> None:
    """Hand back connections that ood never handed off."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        clients = [socket.create_connection(listener.getsockname()) for _ in range(2)]
        peers = [listener.accept() for _ in clients]
    joined = Joined()
    for client in clients:
        linger(client)
        joined.give_back(client.fileno())
        client.close()
    print("done", flush=True)
    joined.ended()
    del peers


def no_sockets() -> None:
    """Hand back descriptors that aren't sockets."""
    joined = Joined()
    with open(os.devnull) as file:
        for _ in range(DESCRIPTORS):
            joined.give_back(file.fileno())
    joined.ended()


def huge_memory() -> None:
    """Report an impossibly large memory use."""
    everyone = [Joined(), Joined()]
    for joined in everyone:
        joined.say("stats", rss=1.7e308)
    print("done", flush=True)
    for joined in everyone:
        joined.ended()


def visitors() -> None:
    """Send clients more than they read, leaving the edges to close the lingering sockets."""
    joined = Joined()
    joined.say("listening", id=0, port=int(os.environ["PORT"]))
    serve(joined)


def serve(joined: Joined) -> None:
    """Take connections on one socket channel, and open another channel when ood asks."""
    taken, text = 0, b""
    while True:
        data, descriptors, _, _ = socket.recv_fds(joined.sock, 65_536, 1)
        if not data:
            return
        if descriptors:  # the last two bytes carry the descriptor
            data = data[:-2]
            taken += 1
            with socket.socket(fileno=descriptors[0]) as client:
                answer(client)
            joined.say("ack", n=taken)
        *lines, text = (text + data).split(b"\n")
        for message in map(json.loads, lines):
            if message["ood"] == "way":
                Thread(target=serve, args=[Joined(message["n"])]).start()


def answer(client: socket.socket) -> None:
    if client.family == socket.AF_UNIX:  # ood's own health check
        client.setblocking(True)
        client.recv(65_536)
        client.sendall(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n")
    else:
        linger(client)


{
    "own sockets": own_sockets,
    "no sockets": no_sockets,
    "huge memory": huge_memory,
    "visitors": visitors,
}[sys.argv[1]]()
