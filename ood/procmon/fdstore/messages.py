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
    """Keep these descriptors, replacing those with the same name.

    The first one is a file that describes them.

    :ivar outputs: how many of the following descriptors are pipes to read while there is no
        service.
    """

    name: str
    outputs: int = 0


class Forget(msgspec.Struct, frozen=True, tag=True):
    """Close the descriptors with this name."""

    name: str


class Lead(msgspec.Struct, frozen=True, tag=True):
    """The accompanying descriptor listens for the next service."""


class Stopping(msgspec.Struct, frozen=True, tag=True):
    """The service is stopping: end any remaining workers once it has exited."""


class Over(msgspec.Struct, frozen=True, tag=True):
    """No descriptors are left: others have taken them, or their workers have ended."""


class Kept(msgspec.Struct, frozen=True, tag=True):
    """The descriptors with this name, for the next service.

    They are followed by one file for each output, with the data read from it.

    :ivar omitted: number of lines missing in each file.
    """

    name: str
    outputs: int = 0
    omitted: tuple[int, ...] = ()


class AllKept(msgspec.Struct, frozen=True, tag=True):
    pass


Message = Keep | Forget | Lead | Stopping | Over | Kept | AllKept

_encode = msgspec.msgpack.Encoder().encode
_decode = msgspec.msgpack.Decoder(Message).decode


def send(sock: socket.socket, message: Message, *descriptors: int) -> None:
    """Send a message; the sender keeps its descriptors.

    :raises OSError: there is no receiver.
    """
    socket.send_fds(sock, [_encode(message)], descriptors)


def receive(sock: socket.socket) -> tuple[Message | None, list[int]]:
    """Return a message and its descriptors; the message is None at end of file."""
    data, descriptors, _, _ = socket.recv_fds(
        sock, MESSAGE_BYTES_MAX, DESCRIPTORS_MAX, socket.MSG_CMSG_CLOEXEC
    )
    return _decode(data) if data else None, descriptors
