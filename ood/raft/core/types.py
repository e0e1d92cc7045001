"""The values that drivers exchange with the core, and the order of the calls.

A driver owns one :class:`ood.raft.core.node.RawNode` and repeats::

    node.step(message, sender) / node.tick() / node.propose(...)   # what happened
    if node.has_ready():
        ready = node.ready()
        node.advance()           # confirms it, so that the next Ready may form
        send(ready.messages)     # these never depend on this node's disk
        save(ready.truncate, ready.entries, ready.hard_state, ready.snapshot)
        ... when durable (in the order of the Readies):
        node.persisted(ready.token)
        send(ready.messages_after)
        ... in order, at any time after ready() returned:
        restore(ready.snapshot), apply(ready.committed)
        node.applied(index)

Rules:

* Save before you send: send ``messages_after`` only when everything that this *and every earlier*
  Ready wanted saved is durable. Send ``messages`` at once.
* Save in the order of the Readies. Several saves may be in progress, and neighbours may share one
  write and one sync. Within a Ready the order is: snapshot, truncation, entries, hard state. If
  ``must_sync`` is false, the write may wait for the next one that syncs (``token`` is None).
* A save that fails stops the node for good; it is never retried.
* Apply in order, each entry once. ``committed`` holds durable entries only, so a state machine is
  never ahead of its own log. Restore a snapshot before applying the entries that come with it.
* Answer a client only after its entry was applied at the index and in the term that ``propose``
  returned; another term there means that the command is lost.
"""

from __future__ import annotations

import enum
from typing import Union

import msgspec


class EntryKind(enum.IntEnum):
    COMMAND = 0
    CONFIGURATION = 1
    NOOP = 2


class Entry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A log entry, uniquely identified by (index, term).

    :ivar data: the command, or an encoded :class:`Configuration`.
    :ivar session: the client's session, for commands that are applied once.
    :ivar sequence: the command's number in its session; 0 opens the session.
    """

    index: int
    term: int
    kind: EntryKind = EntryKind.COMMAND
    data: bytes = b""
    session: str | None = None
    sequence: int = 0


class HardState(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The state besides the log that must survive a crash."""

    term: int = 0
    vote: str | None = None
    commit: int = 0


class Configuration(msgspec.Struct, frozen=True, array_like=True):
    """The members and their roles.

    :ivar voters: the members that vote (the incoming half while joint).
    :ivar voters_outgoing: the outgoing half; not empty means joint.
    :ivar learners: members that get the log, but don't vote.
    :ivar learners_next: voters of the outgoing half that become learners when the joint state ends.
    :ivar promote: learners that become voters once they have caught up.
    :ivar incarnations: identifies each member's disk; a member that lost its disk has a new
        incarnation and isn't accepted under its old id.
    """

    voters: frozenset[str] = frozenset()
    voters_outgoing: frozenset[str] = frozenset()
    learners: frozenset[str] = frozenset()
    learners_next: frozenset[str] = frozenset()
    promote: frozenset[str] = frozenset()
    incarnations: dict[str, str] = {}

    @property
    def joint(self) -> bool:
        """Whether decisions currently need two majorities."""
        return bool(self.voters_outgoing)

    @property
    def all_voters(self) -> frozenset[str]:
        """The voters of both halves."""
        return self.voters | self.voters_outgoing if self.voters_outgoing else self.voters

    @property
    def members(self) -> frozenset[str]:
        """All voters and learners."""
        return self.voters | self.voters_outgoing | self.learners | self.learners_next


class SnapshotMetadata(msgspec.Struct, frozen=True, array_like=True):
    """The last entry that a snapshot covers, and the configuration at that point."""

    index: int = 0
    term: int = 0
    configuration: Configuration = Configuration()


class Snapshot(msgspec.Struct, frozen=True, array_like=True):
    """A state machine's whole state (sessions included) up to an entry."""

    metadata: SnapshotMetadata
    data: bytes = b""


class Stored(msgspec.Struct, frozen=True, array_like=True):
    """The state that a node reads from disk at startup.

    :ivar entries: in order, without gaps. They may overlap or contradict the snapshot (after a
        crash between saving it and dropping the log): the core handles that, and its first Ready
        truncates what is obsolete.
    """

    hard_state: HardState = HardState()
    snapshot: Snapshot | None = None
    entries: list[Entry] = []


class Identity(msgspec.Struct, frozen=True, array_like=True):
    """A node's own identity, or a peer's by its handshake.

    :ivar incarnation: identifies the node's disk; generated on its first start and kept with its
        log. An empty one isn't checked.
    :ivar origin: identifies the log, since two clusters may share a name by mistake: a digest of
        the founding members, then a digest of their incarnations. Either may be unknown.
    """

    cluster: str
    id: str
    incarnation: str = ""
    origin: str = ""


def same_log(one: str, other: str) -> bool:
    """Whether two origins could belong to the same log."""
    return one.startswith(other) or other.startswith(one)


# Messages.  Tagged arrays: ``msgspec.msgpack.Decoder(Message)`` reads any of them.


class VoteRequest(msgspec.Struct, frozen=True, array_like=True, tag=1, gc=False):
    """Asks for a vote, or with ``pre`` whether it would be granted.

    :ivar transfer: the leader itself asked the candidate to take over.
    """

    source: str
    target: str
    term: int
    last_index: int
    last_term: int
    pre: bool = False
    transfer: bool = False


class VoteReply(msgspec.Struct, frozen=True, array_like=True, tag=2, gc=False):
    """Answers a :class:`VoteRequest`."""

    source: str
    target: str
    term: int
    granted: bool
    pre: bool = False


class Append(msgspec.Struct, frozen=True, array_like=True, tag=3, gc=False):
    """Entries that follow (previous_index, previous_term)."""

    source: str
    target: str
    term: int
    previous_index: int
    previous_term: int
    commit: int
    entries: tuple[Entry, ...] = ()


class AppendReply(msgspec.Struct, frozen=True, array_like=True, tag=4, gc=False):
    """Accepts entries up to ``index``, or rejects them.

    :ivar index: the last verified entry; if rejected, the ``previous_index`` that didn't match.
    :ivar hint_index: if rejected: where the follower believes that the logs may match.
    :ivar hint_term: the follower's term at ``hint_index``.
    :ivar lost: the follower has lost entries that it accepted before.
    """

    source: str
    target: str
    term: int
    index: int
    rejected: bool = False
    hint_index: int = 0
    hint_term: int = 0
    lost: bool = False


class Heartbeat(msgspec.Struct, frozen=True, array_like=True, tag=5, gc=False):
    """A Raft leader's message that asserts its leadership and carries the commit index.

    :ivar commit: never beyond what this follower is known to have.
    :ivar round: the leader's round number; a reply confirms its leadership in that round.
    """

    source: str
    target: str
    term: int
    commit: int
    round: int = 0


class HeartbeatReply(msgspec.Struct, frozen=True, array_like=True, tag=6, gc=False):
    """Answers a :class:`Heartbeat` of that round."""

    source: str
    target: str
    term: int
    round: int = 0


class SnapshotChunk(msgspec.Struct, frozen=True, array_like=True, tag=7, gc=False):
    """A piece of a snapshot, for a follower whose entries are compacted away."""

    source: str
    target: str
    term: int
    metadata: SnapshotMetadata
    offset: int
    total: int
    data: bytes


class SnapshotReply(msgspec.Struct, frozen=True, array_like=True, tag=8, gc=False):
    """Reports how much of the snapshot ``index`` has arrived and asks for ``offset``."""

    source: str
    target: str
    term: int
    index: int
    offset: int


class TimeoutNow(msgspec.Struct, frozen=True, array_like=True, tag=9, gc=False):
    """The leader asks the target to campaign at once."""

    source: str
    target: str
    term: int


class ReadRequest(msgspec.Struct, frozen=True, array_like=True, tag=10, gc=False):
    """A follower asks the leader for a read index."""

    source: str
    target: str
    term: int
    context: bytes


class ReadReply(msgspec.Struct, frozen=True, array_like=True, tag=11, gc=False):
    """The read index for ``context``."""

    source: str
    target: str
    term: int
    context: bytes
    index: int


Message = Union[  # noqa: UP007  msgspec reads this as a value, also on Python 3.10
    VoteRequest,
    VoteReply,
    Append,
    AppendReply,
    Heartbeat,
    HeartbeatReply,
    SnapshotChunk,
    SnapshotReply,
    TimeoutNow,
    ReadRequest,
    ReadReply,
]


class Role(enum.Enum):
    """A node's current role."""

    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"


class SoftState(msgspec.Struct, frozen=True):
    """The leader that this node knows; never saved."""

    role: Role
    leader: str | None
    term: int


class ReadState(msgspec.Struct, frozen=True, gc=False):
    """A read may be served once ``index`` is applied.

    :ivar index: None: the node lost its leader and the read must be retried.
    """

    context: bytes
    index: int | None


class WriteToken(msgspec.Struct, frozen=True, gc=False):
    """Identifies a save; its entries end at (index, term).

    :ivar sequence: needed because an overwritten log may have (index, term) again while an older
        save is in progress.
    """

    sequence: int
    term: int
    index: int


class Ready(msgspec.Struct, frozen=True):
    """Work for the driver; the module describes the order.

    :ivar hard_state: to save, if it changed.
    :ivar truncate: first index to remove before ``entries`` are appended.
    :ivar snapshot: received from the leader: save it, drop the whole log (``entries`` follow it),
        restore the state machine from it.
    :ivar messages: to send at once.
    :ivar messages_after: to send once the save is durable.
    :ivar token: for ``persisted`` when this save is durable; None if nothing waits for it.
    """

    hard_state: HardState | None = None
    truncate: int | None = None
    entries: tuple[Entry, ...] = ()
    snapshot: Snapshot | None = None
    messages: tuple[Message, ...] = ()
    messages_after: tuple[Message, ...] = ()
    committed: tuple[Entry, ...] = ()
    read_states: tuple[ReadState, ...] = ()
    soft_state: SoftState | None = None
    must_sync: bool = False
    token: WriteToken | None = None


class ProgressStatus(msgspec.Struct, frozen=True):
    """A member's progress, as its leader sees it."""

    match: int
    next: int
    state: str
    active: bool
    in_flight: int


class Status(msgspec.Struct, frozen=True):
    id: str
    term: int
    vote: str | None
    role: Role
    leader: str | None
    commit: int
    applied: int
    stable: int
    first_index: int
    last_index: int
    configuration: Configuration
    progress: dict[str, ProgressStatus] = {}
    transferring_to: str | None = None


class Options(msgspec.Struct, frozen=True):
    """Limits of a node; the driver chooses the length of a tick.

    :ivar election_ticks: a follower campaigns after this many silent ticks, plus a random jitter of
        less than the same amount.
    :ivar batch_bytes: entries in one message (a larger entry is sent alone).
    :ivar in_flight_messages: unanswered appends to one follower.
    :ivar in_flight_bytes: size of their entries.
    :ivar chunk_bytes: size of a snapshot's chunks.
    :ivar uncommitted_bytes: proposals beyond this are refused: the cluster can't keep up.
    :ivar promotion_lag: a learner this close to the leader's commit index has caught up.
    :ivar transfer_ticks: ticks after which a leadership transfer is abandoned.
    :ivar preferred_leader: another leader transfers leadership to this voter once it has caught up.
    :ivar lease_reads: serve reads from the leader's lease. This needs correct time from ``tick``
        (call ``tick(n)`` for all that passed before a read).
    :ivar lease_margin_ticks: how much earlier a lease ends, for clocks that drift.
    """

    election_ticks: int = 10
    heartbeat_ticks: int = 1
    batch_bytes: int = 1 << 20
    in_flight_messages: int = 128
    in_flight_bytes: int = 16 << 20
    chunk_bytes: int = 256 << 10
    uncommitted_bytes: int = 64 << 20
    promotion_lag: int = 16
    transfer_ticks: int = 10
    lease_reads: bool = False
    lease_margin_ticks: int = 2
    preferred_leader: str = ""
