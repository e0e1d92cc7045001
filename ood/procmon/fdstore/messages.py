"""Messages between the service and its descriptor store, one per packet.

The next service, perhaps of another version, talks to the same store: only fields with a default
may be added to messages to the store.
"""

from __future__ import annotations

import socket

import msgspec

DESCRIPTORS_MAX = 253
"""Most descriptors that the kernel takes with one message (SCM_MAX_FD)."""
MESSAGE_BYTES_MAX = 65_536
"""Longer than any message: long data is in a file of its own."""


class Keep(msgspec.Struct, frozen=True, tag=True):
    """Tells the descriptor store to keep the attached descriptors, replacing any under ``name``.

    The first one is a file that describes them.

    :ivar outputs: how many of the following descriptors are pipes to read while there is no
        service.
    """

    name: str
    outputs: int = 0


class Forget(msgspec.Struct, frozen=True, tag=True):
    """Tells the descriptor store to close the descriptors kept under ``name``."""

    name: str


class Lead(msgspec.Struct, frozen=True, tag=True):
    """Carries the socket on which a restarted service reclaims the workers' descriptors."""


class Stopping(msgspec.Struct, frozen=True, tag=True):
    """Tells the descriptor store to end any remaining workers once the service has exited."""


class Over(msgspec.Struct, frozen=True, tag=True):
    """Tells the descriptor store to finish: its descriptors were taken over, or are not needed."""


class Kept(msgspec.Struct, frozen=True, tag=True):
    """The descriptor store's message that returns one entry's descriptors to a new service.

    They are followed by one file for each output, with the data read from it.

    :ivar omitted: number of lines missing in each file.
    """

    name: str
    outputs: int = 0
    omitted: tuple[int, ...] = ()


class AllKept(msgspec.Struct, frozen=True, tag=True):
    """The descriptor store's message that it has sent all its entries to the new service."""


Message = Keep | Forget | Lead | Stopping | Over | Kept | AllKept

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Message).decode


def send(sock: socket.socket, message: Message, *descriptors: int) -> None:
    """Send a descriptor store message with file descriptors, which stay open in the sender.

    :raises OSError: there is no receiver.
    """
    socket.send_fds(sock, [_encode(message)], descriptors)


def receive(sock: socket.socket) -> tuple[Message | None, list[int]]:
    """Receive a descriptor store message and its descriptors; it is None at end of file."""
    data, descriptors, _, _ = socket.recv_fds(
        sock, MESSAGE_BYTES_MAX, DESCRIPTORS_MAX, socket.MSG_CMSG_CLOEXEC
    )
    return _decode(data) if data else None, descriptors
