"""The core's interface for a driver."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable

from ood.raft.core import (
    dispatch,
    election,
    membership,
    reads,
    replication,
    roles,
    snapshots,
    start,
    transfer,
)
from ood.raft.core.errors import BusyError, ChangeError, NotLeaderError
from ood.raft.core.types import (
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Identity,
    Message,
    Options,
    Ready,
    Snapshot,
    SnapshotMetadata,
    SoftState,
    Status,
    Stored,
    WriteToken,
)


class RawNode:
    """One member of a cluster, without I/O; :mod:`ood.raft.core.types` explains the order of calls.

    :param identity: cluster, id and incarnation of this node.
    :param bootstrap: the first configuration, the same on every first member; used only if
        ``stored`` is empty. None: this node waits to be added by a leader.
    :param stored: what was read from disk.
    :param applied: the last entry that the state machine includes already (its own snapshot's index
        if it was restored from one).
    :param jitter: ``jitter(n)`` returns a number from 0 to n - 1 (``random.randrange``).
    """

    def __init__(
        self,
        identity: Identity,
        *,
        bootstrap: Configuration | None,
        stored: Stored,
        jitter: Callable[[int], int],
        options: Options | None = None,
        applied: int = 0,
    ) -> None:
        self._core = start.load(
            identity,
            bootstrap=bootstrap,
            stored=stored,
            jitter=jitter,
            options=options or Options(),
            applied=applied,
        )
        self._ready: Ready | None = None
        self._soft: SoftState | None = None

    # Events

    def step(self, message: Message, sender: Identity | None = None) -> None:
        """Handle a message; ``sender`` is the identity from its connection's handshake."""
        dispatch.step(self._core, message, sender)

    def tick(self, count: int = 1) -> None:
        """Advance the time. After a pause, pass all the ticks that were missed."""
        core = self._core
        core.now += count
        core.election_elapsed += count
        if core.leading:
            self._lead(count)
        else:
            election.on_timeout(core)

    def _lead(self, count: int) -> None:
        core = self._core
        transfer.tick(core, count)
        if core.election_elapsed >= core.options.election_ticks:
            core.election_elapsed = 0
            if core.options.preferred_leader:
                transfer.prefer(core)  # before the check resets the active flags
            election.check_quorum(core)
        core.heartbeat_elapsed += count
        if core.leading and core.heartbeat_elapsed >= core.options.heartbeat_ticks:
            core.heartbeat_elapsed = 0
            membership.maintain(core)
            reads.begin_round(core)
            core.dirty = True

    def campaign(self) -> None:
        """Try to become the leader now (pre-vote first)."""
        election.campaign(self._core)

    def propose(
        self, data: bytes, *, session: str | None = None, sequence: int = 0
    ) -> tuple[int, int]:
        """Append a command; return its (index, term), which are valid if it commits.

        :raises NotLeaderError: with the leader's id, if known.
        :raises BusyError: too much is uncommitted, or leadership is being transferred.
        """
        self._may_propose()
        core = self._core
        log = core.log
        if log.bytes_after(log.committed) > core.options.uncommitted_bytes:
            raise BusyError("too many commands wait for a majority", "slow down and retry")
        index = log.last_index + 1
        core.append_as_leader(Entry(index, core.term, EntryKind.COMMAND, data, session, sequence))
        return index, core.term

    def _may_propose(self) -> None:
        core = self._core
        if not core.leading:
            raise NotLeaderError(core.id, core.leader)
        if core.transferee is not None:
            raise BusyError("leadership is being handed over", "retry in a moment")

    def propose_configuration(
        self,
        *,
        voters: Iterable[str] | None = None,
        learners: Iterable[str] | None = None,
        promote: Iterable[str] | None = None,
        incarnations: dict[str, str] | None = None,
    ) -> tuple[int, int]:
        """Change the voters and learners, through a joint configuration if necessary.

        ``promote`` names learners that become voters once they have caught up. The change is
        complete when an entry with an empty ``voters_outgoing`` was applied.

        :raises ChangeError: a change is in progress, or the result is invalid.
        """
        self._may_propose()
        return membership.propose(
            self._core,
            voters=voters,
            learners=learners,
            promote=promote,
            incarnations=incarnations,
        )

    def add_member(
        self, member: str, incarnation: str = "", *, voter: bool = True
    ) -> tuple[int, int]:
        """Add a learner; a ``voter`` is promoted once it has caught up."""
        current = self.configuration
        if member in current.members:
            raise ChangeError(f"{member} is a member already", "remove it first to replace it")
        return self.propose_configuration(
            learners=current.learners | {member},
            promote=current.promote | {member} if voter else None,
            incarnations={member: incarnation} if incarnation else None,
        )

    def promote_member(self, member: str) -> tuple[int, int]:
        """Make a learner a voter once it has caught up."""
        return self.propose_configuration(promote=self.configuration.promote | {member})

    def remove_member(self, member: str) -> tuple[int, int]:
        current = self.configuration
        if member not in current.members:
            raise ChangeError(f"{member} is not a member")
        return self.propose_configuration(
            voters=current.voters - {member}, learners=current.learners - {member}
        )

    def read_index(self, context: bytes) -> None:
        """Request a linearizable read: ``Ready.read_states`` answers with ``context``.

        Works on the leader and, through it, on followers. The answer has index None if the leader
        changes first (or is unknown): retry. Concurrent reads need different contexts.
        """
        reads.request(self._core, context)

    def transfer_leadership(self, member: str) -> None:
        """Transfer leadership to a voter; proposals are refused meanwhile."""
        self._may_propose()
        transfer.begin(self._core, member)

    def report_unreachable(self, member: str) -> None:
        """Report that messages to a member were lost, so that it is probed again."""
        replication.unreachable(self._core, member)

    # Snapshots

    def snapshot_metadata(self, index: int) -> SnapshotMetadata:
        """Return the metadata for a snapshot of the state machine at an applied index."""
        core = self._core
        return SnapshotMetadata(index, core.log.term(index) or 0, core.history.at(index))

    def snapshot_taken(self, snapshot: Snapshot, keep: int = 0) -> int:
        """Record a durable snapshot of the state machine and compact the log.

        :param keep: entries before the snapshot to keep for followers that are a little behind.
        :return: the new first index of the log.
        """
        return snapshots.record(self._core, snapshot, keep)

    # Work for the driver

    def has_ready(self) -> bool:
        """Whether ``ready`` may return work."""
        core = self._core
        return bool(
            core.dirty
            or core.messages
            or core.messages_after
            or core.log.unsaved
            or core.log.unapplied
            or core.restored
            or core.read_states
            or core.changed
            or self._soft_state() != self._soft
        )

    def ready(self) -> Ready:
        """Return the work to do now; call it once per turn of the reactor, to form one batch."""
        if self._ready is None:
            self._settle()
            self._ready = self._collect()
        return self._ready

    def advance(self) -> None:
        """Confirm that the last Ready was received."""
        self._ready = None

    def _settle(self) -> None:
        core = self._core
        if core.dirty and core.leading:
            core.dirty = False
            replication.settle(core)
            if core.leading:
                reads.settle(core)
        else:
            core.dirty = False

    def _collect(self) -> Ready:
        core = self._core
        hard, truncate, entries, token = self._take_writes()
        restored, core.restored = core.restored, None
        early, late = self._take_messages(token)
        states, core.read_states = tuple(core.read_states), []
        soft = self._soft_state()
        changed, self._soft = (soft if soft != self._soft else None), soft
        return Ready(
            hard_state=hard,
            truncate=truncate,
            entries=entries,
            snapshot=restored,
            messages=early,
            messages_after=late,
            committed=core.log.take_committed(),
            read_states=states,
            soft_state=changed,
            must_sync=token is not None,
            token=token,
        )

    def _take_writes(
        self,
    ) -> tuple[HardState | None, int | None, tuple[Entry, ...], WriteToken | None]:
        core = self._core
        log = core.log
        changed = core.changed
        if not (changed or log.unsaved or core.restored):
            return None, None, (), None
        truncate, entries = log.take_unsaved()
        token = log.write_token()
        hard = HardState(core.term, core.vote, log.committed)
        to_save = hard if changed or hard != core.hard else None
        core.hard, core.saved_origin = hard, core.identity.origin
        core.term_writes.append((token.sequence, core.term))
        return to_save, truncate, entries, token

    def _take_messages(
        self, token: WriteToken | None
    ) -> tuple[tuple[Message, ...], tuple[Message, ...]]:
        """Split the messages; those that depend on a new term or vote wait until it is durable."""
        core = self._core
        early, late = core.messages, core.messages_after
        core.messages, core.messages_after = [], []
        if token is None and not core.log.saving:
            return (*early, *late), ()
        if core.durable_term != core.term:
            return (), (*early, *late)
        return tuple(early), tuple(late)

    def persisted(self, token: WriteToken) -> None:
        """Report that a save (and all before it) is durable."""
        core = self._core
        core.log.persisted(token)
        while core.term_writes and core.term_writes[0][0] <= token.sequence:
            core.durable_term = core.term_writes.popleft()[1]
        core.dirty = core.dirty or core.leading

    def applied(self, index: int) -> None:
        """Report that the state machine includes everything up to ``index``."""
        core = self._core
        core.log.applied = max(core.log.applied, index)
        if len(core.identity.origin) == start.ORIGIN_CHARACTERS:
            start.identify(core)

    # Queries

    def _soft_state(self) -> SoftState:
        core = self._core
        return SoftState(core.role, core.leader, core.term)

    def status(self) -> Status:
        core = self._core
        log = core.log
        return Status(
            id=core.id,
            term=core.term,
            vote=core.vote,
            role=core.role,
            leader=core.leader,
            commit=log.committed,
            applied=log.applied,
            stable=log.stable,
            first_index=log.first_index,
            last_index=log.last_index,
            configuration=core.configuration,
            progress={name: p.status() for name, p in core.progress.items()},
            transferring_to=core.transferee,
        )

    def is_removed(self, member: str) -> bool:
        """Whether this node leads and knows for certain that ``member`` isn't a member."""
        core = self._core
        settled = core.history.index <= core.log.committed and core.committed_in_term
        return core.leading and settled and member not in core.configuration.members

    def is_replaced(self, member: str, incarnation: str) -> bool:
        """Whether ``member`` is recorded with a different incarnation, perhaps an older one."""
        return self.configuration.incarnations.get(member, incarnation) != incarnation

    def stop_voting(self) -> bool:
        """Stop voting if this node was just bootstrapped although the cluster already knows it.

        Return whether it stopped. If its log is longer, the others may be the outdated ones.
        """
        core = self._core
        if not core.founding or core.log.last_index > start.FIRST_INDEX:
            return False
        core.acknowledged = sys.maxsize
        roles.become_follower(core, core.term, None)
        return True

    @property
    def identity(self) -> Identity:
        """This node's identity; one that joins learns the log's origin from its leader."""
        return self._core.identity

    @property
    def configuration(self) -> Configuration:
        return self._core.configuration
