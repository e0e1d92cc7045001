"""Interfaces of plugins for a node: transports, stores, state machines.

Transports carry bytes (a type and its arguments), so they need no knowledge of Raft. Every call
that takes long returns a Deferred; if the caller passes ``callback``, it is called as
``callback(err, result)`` as well.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import msgspec
from twisted.internet.defer import Deferred
from zope.interface import Attribute, Interface

from ood.raft.core.types import Entry, HardState, Identity, Snapshot, Stored

Callback = Callable[..., object]
"""Called as ``callback(err, result)``; ``err`` is ``None`` or the exception."""

Reply = Callable[[Exception | None, bytes], object]
"""A listener calls ``reply(err, result)`` once to answer."""

OnInvoke = Callable[[str, bytes, Reply], object]
"""Called for each incoming call with (type, arguments, reply)."""


class IConnection(Interface):
    """A connection to a peer, for calls in both directions."""

    names = Attribute(
        "The names that the peer's certificate vouches for (a frozenset), or "
        "None where the transport does not know who is at the other end."
    )

    def invoke(type: str, arguments: bytes, callback: Callback | None = None) -> Deferred[bytes]:
        """Call the peer; fire with its answer.

        Fails with RemoteError if the peer refused, with ConnectionClosedError if the outcome is
        unknown.
        """

    def listen(callback: OnInvoke) -> None:
        """Call ``callback(type, arguments, reply)`` for each call of the peer."""

    def close(callback: Callback | None = None) -> Deferred[None]:
        """Close; fire when it is closed."""

    def on_close(callback: Callable[[], object]) -> None:
        """Call ``callback()`` once, when the connection is closed or lost."""


class IMessageConnection(IConnection):
    """A connection that also sends messages without an answer (found by providedBy)."""

    def send(type: str, arguments: bytes) -> bool:
        """Send, or drop the message and return False when too much is queued."""


class ITransport(Interface):
    """Makes connections."""

    def connect(options: Any) -> IConnection | Deferred[IConnection]:
        """Connect to the peer that ``options`` describe."""

    def stop() -> Deferred[None]:
        """Close all connections; fire when they are closed."""


class IListener(ITransport):
    """A transport that peers can connect to."""

    def listen(options: Any, on_connection: Callable[[IConnection], object]) -> Deferred[Any]:
        """Listen; fire with the options by which peers connect to it."""


class PersistentState(msgspec.Struct, frozen=True):
    """A node's whole stored state.

    ``msgspec.to_builtins`` makes JSON of it, ``msgspec.convert`` reads that back.

    :ivar identity: the node's identity; ``None`` if nothing was saved yet.
    :ivar entries: the log after the snapshot.
    """

    identity: Identity | None = None
    hard_state: HardState = HardState()
    snapshot: Snapshot | None = None
    entries: list[Entry] = []

    @property
    def stored(self) -> Stored:
        """The part from which the core starts."""
        return Stored(self.hard_state, self.snapshot, list(self.entries))


class IPersistence(Interface):
    """Stores a node's state as a single value (the simple way).

    ``state`` consists of dicts, lists, strings and numbers (JSON).
    """

    def save(state: Any, callback: Callback | None = None) -> Deferred[None] | None:
        """Fire only when ``state`` would survive a power cut."""

    def load(callback: Callback | None = None) -> Deferred[Any] | Any:
        """Fire with the last saved state, or ``None``."""


class ILogPersistence(Interface):
    """Stores changes of the log (found by providedBy).

    Each call takes effect after all calls before it, and its Deferred fires when it and all of them
    are durable: a store may combine calls into one write. After a failure everything fails.
    """

    def load_state() -> Deferred[PersistentState]:
        """Fire with the stored state."""

    def save_meta(identity: Identity, hard_state: HardState) -> Deferred[None]:
        """Save identity, term and vote."""

    def truncate(index: int) -> Deferred[None]:
        """Drop the entries from ``index`` on."""

    def append(entries: Sequence[Entry]) -> Deferred[None]:
        """Add entries after the last one."""

    def snapshot(snapshot: Snapshot, reset: bool = False) -> Deferred[None]:
        """Save a snapshot, and keep at least the log after it.

        With ``reset`` (it came from the leader) the whole log is dropped.
        """

    def close() -> Deferred[None]:
        """Release all resources; fire when they are released."""


class IStateMachine(Interface):
    """The replicated state; gets committed entries only, in order."""

    def apply(command: bytes) -> bytes:
        """Apply a command; the same commands must give the same results on every member."""

    def snapshot() -> bytes:
        """Return the whole state."""

    def restore(snapshot: bytes) -> None:
        """Replace the whole state."""
