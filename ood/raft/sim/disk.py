"""Disks that lose or tear unsynced data."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from random import Random

from ood.raft.core.types import (
    Entry,
    HardState,
    Identity,
    Message,
    Ready,
    Snapshot,
    Stored,
    WriteToken,
)
from ood.raft.errors import StorageError
from ood.raft.sim.files import MemoryFiles, PowerCutError
from ood.raft.wal import Wal

SEGMENT_BYTES = 2048
"""Segment size for simulated logs; small, so that there are several segments."""

CUT_STEPS = 12
"""The power fails within this many steps of a save; most saves take fewer."""


@dataclass(frozen=True)
class Write:
    """A save, and its effects once it is durable.

    :ivar drop_log: the snapshot came from the leader and replaces the log.
    :ivar compact: the snapshot is the node's own: the log loses entries up to here.
    """

    hard_state: HardState | None = None
    truncate: int | None = None
    entries: tuple[Entry, ...] = ()
    snapshot: Snapshot | None = None
    drop_log: bool = False
    compact: int | None = None
    messages: tuple[Message, ...] = ()
    token: WriteToken | None = None

    @classmethod
    def of(cls, ready: Ready) -> Write:
        """Return the save that a Ready asks for."""
        return cls(
            ready.hard_state,
            ready.truncate,
            ready.entries,
            ready.snapshot,
            ready.snapshot is not None,
            None,
            ready.messages_after,
            ready.token,
        )


class Disk:
    """Durable state, and the saves in progress in their order.

    :ivar identity: the identity of the node that owns the disk.
    """

    identity = Identity("", "")

    def __init__(self) -> None:
        self.hard_state = HardState()
        self.snapshot: Snapshot | None = None
        self.entries: list[Entry] = []
        self.pending: deque[Write] = deque()

    def enqueue(self, write: Write) -> None:
        self.pending.append(write)

    def sync(self) -> Write:
        """Finish the oldest save and return it."""
        write = self.pending.popleft()
        for step in self._steps(write):
            step()
        return write

    def crash(self, keep: int, steps: int) -> None:
        """Lose the saves in progress, except the first ``keep`` and some steps of the next."""
        for _ in range(min(keep, len(self.pending))):
            self.sync()
        if self.pending:
            for step in self._steps(self.pending[0])[:steps]:
                step()
        self.pending.clear()

    def load(self) -> Stored:
        """Return the state that a restarted node would read."""
        return Stored(self.hard_state, self.snapshot, list(self.entries))

    @property
    def last_index(self) -> int:
        """The last durable entry, or the snapshot's."""
        covered = self.snapshot.metadata.index if self.snapshot else 0
        return max(covered, self.entries[-1].index if self.entries else 0)

    @property
    def last_term(self) -> int:
        """The newest durable term."""
        covered = self.snapshot.metadata.term if self.snapshot else 0
        written = self.entries[-1].term if self.entries else 0
        return max(self.hard_state.term, covered, written)

    def _steps(self, write: Write) -> list[Callable[[], None]]:
        """Return the steps of a save between which a crash can happen."""
        steps: list[Callable[[], None]] = []
        if write.snapshot is not None:
            steps.append(lambda: self._save_snapshot(write.snapshot))
        if write.drop_log:
            steps.append(self.entries.clear)
        if write.compact is not None:
            steps.append(lambda: self._cut(0, write.compact))
        if write.truncate is not None:
            steps.append(lambda: self._truncate(write.truncate))
        half = (len(write.entries) + 1) // 2
        steps.append(lambda: self.entries.extend(write.entries[:half]))
        steps.append(lambda: self.entries.extend(write.entries[half:]))
        if write.hard_state is not None:
            steps.append(lambda: self._save_hard(write.hard_state))
        return steps

    def _save_snapshot(self, snapshot: Snapshot | None) -> None:
        self.snapshot = snapshot

    def _save_hard(self, hard_state: HardState | None) -> None:
        self.hard_state = hard_state or self.hard_state

    def _truncate(self, index: int | None) -> None:
        self.entries[:] = [e for e in self.entries if index is None or e.index < index]

    def _cut(self, low: int, high: int | None) -> None:
        self.entries[:] = [e for e in self.entries if not low <= e.index <= (high or 0)]


class LogDisk(Disk):
    """A write-ahead log on files in memory, whose power fails at any step."""

    def __init__(self, random: Random) -> None:
        super().__init__()
        self._random = random
        self._open(MemoryFiles())

    def _open(self, files: MemoryFiles) -> None:
        self._files = files
        self._wal = Wal(files, lambda: self._random.randbytes(16), SEGMENT_BYTES)
        state = self._wal.load()
        self.hard_state, self.snapshot, self.entries = (
            state.hard_state,
            state.snapshot,
            state.entries,
        )

    def sync(self) -> Write:
        self._save(self.pending[0])
        return super().sync()

    def _save(self, write: Write) -> None:
        wal = self._wal
        wal.write(self.identity, write.hard_state)
        if write.snapshot is not None:
            wal.write_snapshot_file(write.snapshot)
            wal.adopt_snapshot(write.snapshot, reset=write.drop_log)
        wal.write(truncate=write.truncate, entries=write.entries)

    def crash(self, keep: int, steps: int) -> None:
        for _ in range(min(keep, len(self.pending))):
            self.sync()
        if self.pending and steps:
            self._files.cut_at = len(self._files.steps) + self._random.randrange(CUT_STEPS)
            with suppress(PowerCutError, StorageError):
                self._save(self.pending[0])
        self.pending.clear()
        self._open(self._files.after_crash(self._random))

    def shorten(self) -> None:
        """Lose the last segment or its end, as if the directory had been copied in part.

        :raises DamagedLogError: the log detected the loss.
        """
        content = {name: self._files.read(name) for name in self._files.names()}
        segments = [name for name in content if name.endswith(".wal")]
        if segments:
            last = content.pop(segments[-1])
            written = len(last.rstrip(b"\0"))
            if self._random.random() < 0.5:
                content[segments[-1]] = last[: written - self._random.randint(1, written // 2)]
        self._open(MemoryFiles(content))
