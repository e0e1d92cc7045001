"""Runs a core: batches the events of a reactor turn, saves, sends and applies in order.

The events of one turn make one :class:`~ood.raft.core.types.Ready`. Messages that don't depend on
the disk leave at once; the others wait for their save. Heartbeats and further turns go on while
saves are in progress.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any

from twisted.internet.defer import Deferred, fail
from twisted.internet.interfaces import IDelayedCall, IReactorTime
from twisted.logger import Logger
from twisted.python.failure import Failure

from ood.raft.core.errors import RaftError
from ood.raft.core.machine import SessionMachine
from ood.raft.core.node import RawNode
from ood.raft.core.types import (
    Entry,
    EntryKind,
    HardState,
    Identity,
    Message,
    Ready,
    Snapshot,
    SoftState,
    WriteToken,
)
from ood.raft.errors import ReadTimeoutError, StoppedError, StorageError, reason_of
from ood.raft.events import (
    Committed,
    Events,
    LeaderChanged,
    MembershipChanged,
    RoleChanged,
    SnapshotSaved,
)
from ood.raft.interfaces import ILogPersistence
from ood.raft.options import Policy
from ood.raft.outbox import Outbox
from ood.raft.pending import PendingCommands, PendingReads


@dataclass
class DriverCounters:
    """Counts since the start, for metrics."""

    saves: int = 0
    save_seconds: float = 0.0
    entries_saved: int = 0
    entries_applied: int = 0
    messages_received: int = 0
    snapshots: int = 0
    elections: int = 0


@dataclass
class _Save:
    """A save in progress, and the messages that wait for it."""

    token: WriteToken | None
    messages: list[Message] = field(default_factory=list)
    began: float = 0.0


class Driver:
    """Does the I/O for a Raft core: saves its log, sends messages and applies entries.

    :param send: sends messages to members.
    :param members_changed: called when members' links have to be updated.
    :param failed: called once when the disk or the machine failed.
    """

    log = Logger()

    def __init__(
        self,
        raw: RawNode,
        *,
        persistence: ILogPersistence,
        machine: SessionMachine,
        clock: IReactorTime,
        events: Events,
        send: Callable[[Sequence[Message]], object],
        members_changed: Callable[[], object],
        failed: Callable[[Exception], object],
        policy: Policy,
    ) -> None:
        self.raw = raw
        self.commands = PendingCommands(raw.identity.id)
        self.reads = PendingReads()
        self.counters = DriverCounters()
        self.leader: str | None = None
        self.leading = False
        self._persistence = persistence
        self._machine = machine
        self._clock = clock
        self._events = events
        self.outbox = Outbox(clock, send)
        self._members_changed = members_changed
        self._failed = failed
        self._policy = policy
        self._saving: deque[_Save] = deque()
        self._turn: IDelayedCall | None = None
        self._timer: IDelayedCall | None = None
        self._ticked = clock.seconds()
        self._identity = raw.identity
        self._hard_state = HardState()
        self._saved_vote: tuple[int, str | None] | None = None  # the term and vote saved last
        self._in_force = raw.configuration
        self.committed_configuration = raw.configuration
        self._snapshot_index = machine.index
        self._bytes_applied = 0
        self._snapshotting = False
        self._retry_reads = False
        self._running = False

    # Starting and stopping

    def start(self) -> None:
        """Start ticking."""
        self._running = True
        self._ticked = self._clock.seconds()
        self._schedule_tick()
        self.wake()

    def stop(self) -> None:
        """Stop; pending calls fail with an unknown outcome."""
        self._running = False
        for call in (self._turn, self._timer):
            if call is not None and call.active():
                call.cancel()
        self._turn = self._timer = None
        self.outbox.stop()
        self.commands.fail_all(StoppedError("the command's outcome is unknown"))
        self.reads.expire(float("inf"), StoppedError())

    def wake(self) -> None:
        """Process the core's state at the end of this reactor turn."""
        if self._turn is None and self._running:
            self._turn = self._clock.callLater(0, self._pump)

    def _schedule_tick(self) -> None:
        self._timer = self._clock.callLater(self._policy.tick_seconds, self._tick)

    def _tick(self) -> None:
        now = self._clock.seconds()
        self._schedule_tick()
        self._catch_up(now)
        self.commands.expire(now)
        self.reads.expire(now, ReadTimeoutError())
        self._retry_reads = False
        self.wake()

    def _catch_up(self, now: float) -> None:
        """Pass the elapsed time to the core, including a pause (SIGSTOP, a busy machine)."""
        count = int((now - self._ticked) / self._policy.tick_seconds + 1e-6)
        self._ticked += count * self._policy.tick_seconds
        if count:
            self.raw.tick(count)

    # Requests

    def propose(
        self, data: bytes, session: str | None, sequence: int, deadline: float
    ) -> Deferred[Any]:
        """Propose a command; fire with its result.

        :raises NotLeaderError: at once; nothing was done.
        """
        index, term = self.raw.propose(data, session=session, sequence=sequence)
        self.wake()
        return self.commands.add(index, term, deadline)

    def read(self, deadline: float) -> Deferred[int]:
        """Fire once the state machine includes everything committed before the call."""
        self.wake()
        return self.reads.add(deadline)

    def step(self, messages: Sequence[Message], sender: Identity) -> None:
        """Handle messages from a member."""
        if not self._running:
            return
        self.counters.messages_received += len(messages)
        for message in messages:
            self.raw.step(message, sender)
        self.wake()

    def lost(self, member: str) -> None:
        """Report that messages to a member were lost."""
        if self._running and self.leading:
            self.raw.report_unreachable(member)

    # Processing

    def _pump(self) -> None:
        self._turn = None
        try:
            if not self._retry_reads and (context := self.reads.take()) is not None:
                self._catch_up(self._clock.seconds())  # so that a lease can't outlive a pause
                self.raw.read_index(context)
            while self._running and self.raw.has_ready():
                ready = self.raw.ready()
                self.raw.advance()
                self._handle(ready)
        except Exception as error:
            self._fail(error)

    def _fail(self, error: Exception) -> None:
        if self._running:
            self._failed(error)

    def _handle(self, ready: Ready) -> None:
        self._update_links()
        if ready.token is None:
            # The messages only carry a commit index: callers on this node go first.
            self._update_machine(ready)
            self.outbox.send(ready.messages)
            self._save(ready)
        else:
            self.outbox.send(ready.messages)
            self._save(ready)
            self._update_machine(ready)

    def _update_machine(self, ready: Ready) -> None:
        if ready.soft_state is not None:
            self._soft_state_changed(ready.soft_state)
        if ready.snapshot is not None:
            self._restore(ready.snapshot)
        if ready.committed:
            self._apply(ready.committed)
        for state in ready.read_states:
            if self.reads.answered(state.context, state.index):
                self._retry_reads = True
        self.reads.applied(self._machine.index)

    def _save(self, ready: Ready) -> None:
        after = list(ready.messages_after)
        saves = self._saves(ready)
        if saves:
            save = _Save(ready.token, after, self._clock.seconds())
            self._saving.append(save)
            for early in saves[:-1]:
                _ = early.addErrback(self._save_failed)
            _ = saves[-1].addCallbacks(self._saved, self._save_failed)
            _ = saves[-1].addErrback(self._save_failed)
        elif self._saving:
            # These may depend on earlier saves that are still in progress.
            self._saving[-1].messages += after
        else:
            self.outbox.send(after)

    def _saves(self, ready: Ready) -> list[Deferred[None]]:
        if ready.token is None:
            return []  # a commit index alone; it goes with the next save
        store = self._persistence
        saves: list[Deferred[None]] = []
        state = self._hard_state = ready.hard_state or self._hard_state
        if self._identity != self.raw.identity:
            # Entries without their log's origin would be taken for another log.
            self._identity = self.raw.identity
            saves.append(store.save_meta(self._identity, HardState(state.term, state.vote)))
            self._saved_vote = (state.term, state.vote)
        if ready.snapshot is not None:
            saves.append(store.snapshot(ready.snapshot, True))
        if ready.truncate is not None:
            saves.append(store.truncate(ready.truncate))
        if ready.entries:
            self.counters.entries_saved += len(ready.entries)
            saves.append(store.append(ready.entries))
        # A commit index alone isn't worth a save: the next leader resends it.
        if state.term and (state.term, state.vote) != self._saved_vote:
            self._saved_vote = (state.term, state.vote)
            saves.append(store.save_meta(self._identity, state))
        return saves or [store.append(())]

    def _saved(self, _: object) -> None:
        if not self._running:
            return
        save = self._saving.popleft()
        self.counters.saves += 1
        self.counters.save_seconds += self._clock.seconds() - save.began
        if save.token is not None:
            self.raw.persisted(save.token)
        self.outbox.send(save.messages)
        self.wake()

    def _save_failed(self, failure: Failure) -> None:
        """Stop permanently: after a write error, the kernel's cache may differ from the disk."""
        error = failure.value
        self._fail(error if isinstance(error, RaftError) else StorageError(reason_of(error)))

    # The machine

    def _apply(self, entries: Sequence[Entry]) -> None:
        for entry in entries:
            result = self._machine.apply(entry)
            self._bytes_applied += len(entry.data)
            self.commands.applied(entry, result)
            if entry.kind is EntryKind.CONFIGURATION:
                self._members_committed(entry.index)
        last = entries[-1].index
        self.counters.entries_applied += len(entries)
        self.raw.applied(last)
        self._events.emit(Committed(last))
        self._consider_snapshot()

    def _restore(self, snapshot: Snapshot) -> None:
        index = snapshot.metadata.index
        self._machine.restore(snapshot.data)
        self._snapshot_index, self._bytes_applied = index, 0
        self.raw.applied(index)
        self.commands.restored(index)
        self._events.emit(SnapshotSaved(index, received=True))
        self._members_committed(index)

    def _members_committed(self, index: int) -> None:
        self.committed_configuration = self.raw.snapshot_metadata(index).configuration
        self._members_changed()
        self._events.emit(MembershipChanged(self.committed_configuration))

    def _update_links(self) -> None:
        """Update the links: a configuration is in force before it is committed."""
        if self.raw.configuration is not self._in_force:
            self._in_force = self.raw.configuration
            self._members_changed()

    def _consider_snapshot(self) -> None:
        policy = self._policy
        due = (
            self._machine.index - self._snapshot_index >= policy.snapshot_entries
            or self._bytes_applied >= policy.snapshot_bytes
        )
        if due and not self._snapshotting:
            _ = self.take_snapshot().addErrback(self._snapshot_failed)

    def take_snapshot(self) -> Deferred[int]:
        """Save the machine's state and compact the log; fire with the index."""
        index = self._machine.index
        self._snapshot_index, self._bytes_applied = index, 0
        try:
            data = self._machine.snapshot()
        except Exception as error:  # or every member would keep stopping at this entry
            return fail(error)
        self._snapshotting = True
        snapshot = Snapshot(self.raw.snapshot_metadata(index), data)
        saved = self._persistence.snapshot(snapshot)
        return saved.addBoth(self._snapshot_ended).addCallback(self._snapshot_saved, snapshot)

    def _snapshot_ended(self, result: Any) -> Any:
        self._snapshotting = False
        return result

    def _snapshot_saved(self, _: object, snapshot: Snapshot) -> int:
        if not self._running:
            return snapshot.metadata.index
        self.counters.snapshots += 1
        self.raw.snapshot_taken(snapshot, self._policy.keep_entries)
        self._events.emit(SnapshotSaved(snapshot.metadata.index, received=False))
        return snapshot.metadata.index

    def _snapshot_failed(self, failure: Failure) -> None:
        """Log the error: the log just stays longer, and the snapshot is due again later."""
        self.log.error("no snapshot could be saved: {error}", error=reason_of(failure.value))

    def _soft_state_changed(self, soft: SoftState) -> None:
        leading = soft.role.value == "leader"
        if soft.role.value == "candidate":
            self.counters.elections += 1
        leader, self.leader = self.leader, soft.leader
        self.leading = leading
        if leader != soft.leader:
            self._members_changed()
        self._events.emit(RoleChanged(soft.role, soft.term))
        if leader != soft.leader:
            self._events.emit(LeaderChanged(soft.leader, soft.term))
