"""The replicated state: the user's machine and the members' addresses.

Addresses are replicated with the log, so every member can connect to every other one, even after
those that introduced them have left.
"""

from __future__ import annotations

from typing import Any

import msgspec

from ood.raft.core.machine import SessionMachine, StateMachine
from ood.raft.core.start import FIRST_INDEX

_COMMAND = b"\0"
_ADDRESSES = b"\1"


class _Image(msgspec.Struct, frozen=True, array_like=True):
    addresses: dict[str, Any]
    state: bytes


class AddressedMachine:
    """Stores addresses beside the user's machine.

    :ivar addresses: the transport's options for connecting to members, by id.
    """

    def __init__(self, machine: StateMachine) -> None:
        self.machine = machine
        self.addresses: dict[str, Any] = {}

    def apply(self, command: bytes) -> Any:
        """Apply a user's command, or record addresses."""
        if command[:1] == _COMMAND:
            return self.machine.apply(command[1:])
        self.addresses.update(msgspec.msgpack.decode(command[1:]))
        return None

    def snapshot(self) -> bytes:
        """Return addresses and the user's state."""
        return msgspec.msgpack.encode(_Image(self.addresses, self.machine.snapshot()))

    def restore(self, data: bytes) -> None:
        """Replace the addresses and the user's state."""
        image = msgspec.msgpack.decode(data, type=_Image)
        self.addresses = image.addresses
        self.machine.restore(image.state)


def first_image(state: bytes) -> bytes:
    """Return the first snapshot of a cluster that takes over a user's state."""
    addressed = msgspec.msgpack.encode(_Image({}, state))
    return SessionMachine.image(FIRST_INDEX, addressed)


def user_command(data: bytes) -> bytes:
    """Encode a user's command for the log."""
    return _COMMAND + data


def address_command(addresses: dict[str, Any]) -> bytes:
    """Encode the command that distributes addresses."""
    return _ADDRESSES + msgspec.msgpack.encode(addresses)


class NothingMachine:
    """A stateless machine, for a node that only takes part in leader election."""

    def apply(self, command: bytes) -> bytes:
        """Return the command."""
        return command

    def snapshot(self) -> bytes:
        return b""

    def restore(self, data: bytes) -> None: ...
