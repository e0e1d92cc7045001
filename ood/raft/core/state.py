"""The state of a node, which all parts of the core share."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field

from msgspec import structs

from ood.raft.core.configuration import History
from ood.raft.core.log import Log
from ood.raft.core.progress import Progress
from ood.raft.core.types import (
    AppendReply,
    Configuration,
    Entry,
    HardState,
    Identity,
    Message,
    Options,
    ReadState,
    Role,
    Snapshot,
    SnapshotMetadata,
)


@dataclass
class Incoming:
    """A snapshot that is being received."""

    metadata: SnapshotMetadata
    data: bytearray = field(default_factory=bytearray)


@dataclass
class Reads:
    """Linearizable reads in progress.

    :ivar waiting: (context, requesting member; None: this node) not yet in a round.
    :ivar pending: (round, read index, requests of that round).
    :ivar forwarded: contexts that this node sent to its leader.
    :ivar sent: (round, tick at which it was sent), for the lease.
    """

    waiting: list[tuple[bytes, str | None]] = field(default_factory=list)
    pending: deque[tuple[int, int, list[tuple[bytes, str | None]]]] = field(default_factory=deque)
    forwarded: dict[bytes, None] = field(default_factory=dict)
    sent: deque[tuple[int, int]] = field(default_factory=deque)
    lease_start: int | None = None


@dataclass
class Core:
    """The mutable protocol state of one Raft node.

    :ivar now: ticks since the start.
    :ivar quiet_until: no vote is granted before this tick, because this node may have promised a
        lease before it was restarted.
    :ivar dirty: whether something happened that may let a leader commit or send.
    :ivar durable_term: the term that is on disk, with its vote.
    :ivar founding: whether this node was started as a founding member.
    :ivar acknowledged: an index that this node once held; a shorter log has lost entries.
    :ivar saved_origin: the log's origin as it was handed out for saving.
    :ivar sender_origin: the log origin of the last message's sender.
    """

    identity: Identity
    options: Options
    jitter: Callable[[int], int]
    log: Log
    history: History
    hard: HardState = field(default_factory=HardState)
    term: int = 0
    vote: str | None = None
    role: Role = Role.FOLLOWER
    leader: str | None = None
    now: int = 0
    quiet_until: int = 0
    election_elapsed: int = 0
    heartbeat_elapsed: int = 0
    timeout: int = 0
    votes: dict[str, bool] = field(default_factory=dict)
    progress: dict[str, Progress] = field(default_factory=dict)
    round: int = 0
    reads: Reads = field(default_factory=Reads)
    transferee: str | None = None
    transfer_elapsed: int = 0
    handed_over: bool = False
    snapshot: Snapshot | None = None
    incoming: Incoming | None = None
    restored: Snapshot | None = None
    incarnations: dict[str, str] = field(default_factory=dict)
    dirty: bool = False
    durable_term: int = 0
    founding: bool = False
    acknowledged: int = 0
    saved_origin: str = ""
    sender_origin: str = ""
    term_writes: deque[tuple[int, int]] = field(default_factory=deque)
    messages: list[Message] = field(default_factory=list)
    messages_after: list[Message] = field(default_factory=list)
    read_states: list[ReadState] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.id = self.identity.id

    @property
    def configuration(self) -> Configuration:
        return self.history.current

    @property
    def leading(self) -> bool:
        return self.role is Role.LEADER

    @property
    def promotable(self) -> bool:
        """Whether this node may campaign.

        While the configuration that removes it is uncommitted, the others may need its longer log
        to continue (thesis, 4.2.2); its own vote doesn't count then.
        """
        known, incarnation = self.configuration.incarnations.get(self.id), self.identity.incarnation
        if known and incarnation and known != incarnation:
            return False  # this disk is not the one the cluster relies on
        if self.lacks_acknowledged:
            return False
        if self.id in self.configuration.all_voters:
            return True
        committed = self.log.committed
        return self.history.index > committed and self.id in self.history.at(committed).all_voters

    @property
    def lacks_acknowledged(self) -> bool:
        """Whether this node lacks entries that it has acknowledged: its vote could lose them."""
        return self.log.last_index < self.acknowledged

    @property
    def changed(self) -> bool:
        """Whether term, vote or origin have to be saved."""
        return (self.term, self.vote, self.identity.origin) != (
            self.hard.term,
            self.hard.vote,
            self.saved_origin,
        )

    @property
    def committed_in_term(self) -> bool:
        """Whether an entry of the current term is committed.

        Until then a leader doesn't know what is committed: it must neither serve reads nor change
        the configuration.
        """
        return self.log.term(self.log.committed) == self.term

    def send(self, message: Message) -> None:
        """Send a message that doesn't depend on this node's disk."""
        self.messages.append(message)

    def send_after(self, message: Message) -> None:
        """Send a message once the current state is durable."""
        self.messages_after.append(message)

    def acknowledge(self, target: str, index: int) -> None:
        """Acknowledge the verified part of this log; one answer for many messages."""
        if len(self.sender_origin) > len(self.identity.origin):
            self.identity = structs.replace(self.identity, origin=self.sender_origin)
        box = self.messages_after
        last = box[-1] if box else None
        known = (target, self.term, False)
        if isinstance(last, AppendReply) and (last.target, last.term, last.rejected) == known:
            index = max(index, last.index)
            box.pop()
        box.append(AppendReply(self.id, target, self.term, index))

    def append_as_leader(self, entry: Entry) -> None:
        """Append an entry of this leader's term."""
        self.log.append((entry,))
        self.dirty = True
