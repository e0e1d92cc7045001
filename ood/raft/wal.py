"""The write-ahead log: entries, term and vote, snapshots, in one directory.

::

    meta-a meta-b                    identity, term and vote, twice (ood.raft.storage.meta)
    log-<sequence>.wal               segments of records (ood.raft.storage.segments, .records)
    snapshot-<index>-<term>.snap     the newest snapshot (ood.raft.storage.snapshots)
    DAMAGED                          why the log was refused

:class:`Wal` blocks; :class:`ood.raft.log.WalPersistence` runs it in a thread.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Sequence

import msgspec

from ood.raft.core.types import Entry, HardState, Identity, Snapshot
from ood.raft.errors import DamagedLogError, StorageError, reason_of
from ood.raft.files import IFiles
from ood.raft.interfaces import PersistentState
from ood.raft.storage.meta import MetaFile
from ood.raft.storage.records import RecordKind
from ood.raft.storage.recovery import Replay, after_snapshot, replay
from ood.raft.storage.segments import SEGMENT_BYTES, UNFINISHED_SUFFIX, Segments, segment_name
from ood.raft.storage.snapshots import SnapshotFiles

DAMAGED_NAME = "DAMAGED"

_encode = msgspec.msgpack.Encoder().encode


def random_identity() -> bytes:
    """Return a segment's random identity."""
    return os.urandom(16)


def strip_commit(state: HardState) -> HardState:
    """Return term and vote alone."""
    return HardState(state.term, state.vote)


class Wal:
    """The log of one member. After any error, all further calls fail.

    :param files: the directory.
    :param identity: generates the 16 bytes that identify a segment.
    :param segment_bytes: size at which a segment is sealed.
    """

    def __init__(
        self,
        files: IFiles,
        identity: Callable[[], bytes] = random_identity,
        segment_bytes: int = SEGMENT_BYTES,
    ) -> None:
        self._files = files
        self._meta = MetaFile(files)
        self._segments = Segments(files, identity, segment_bytes)
        self._snapshots = SnapshotFiles(files)
        self._identity: Identity | None = None
        self._hard_state = HardState()
        self._floor = (0, 0)
        self._failed: Exception | None = None

    def load(self) -> PersistentState:
        """Return the stored state, after truncating a torn tail.

        :raises DamagedLogError: acknowledged data can't be read; the directory is marked, and
            refused until somebody removes the mark.
        """
        if DAMAGED_NAME in self._files.names():
            reason = self._files.read(DAMAGED_NAME).decode("utf-8", "replace")
            raise DamagedLogError(DAMAGED_NAME, f"marked as damaged: {reason.strip()}")
        try:
            return self._load()
        except DamagedLogError as error:
            self._mark(error)
            raise

    def _load(self) -> PersistentState:
        self._remove_unfinished()
        found = replay(self._files)
        meta = self._meta.load()
        snapshot = self._snapshots.load(found.floor)
        if meta is None:
            if found.header is not None or snapshot is not None:
                raise DamagedLogError("meta-a, meta-b", "term and vote are missing beside a log")
            return PersistentState()
        self._identity, self._hard_state = meta.identity, meta.hard_state
        if (found.header.sequence if found.header else 0, found.end) < meta.log_end:
            segment, offset = meta.log_end
            raise DamagedLogError(
                segment_name(segment), f"the log had reached byte {offset}, and is shorter now"
            )
        entries = self._join(found, snapshot)
        self._resume(found)
        self._finish_adoption(found, snapshot, entries)
        return PersistentState(meta.identity, meta.hard_state, snapshot, entries)

    def _join(self, found: Replay, snapshot: Snapshot | None) -> list[Entry]:
        """Return the entries that follow the snapshot, without a gap."""
        if snapshot is None:
            if found.entries and found.entries[0].index != 1:
                raise DamagedLogError("log", f"begins at entry {found.entries[0].index}")
            return found.entries
        point = (snapshot.metadata.index, snapshot.metadata.term)
        self._floor = point
        entries = after_snapshot(found.entries, *point)
        if not entries and found.entries and found.entries[0].index > point[0]:
            raise DamagedLogError(
                "log", f"begins at entry {found.entries[0].index}, the snapshot ends at {point[0]}"
            )
        return entries

    def _resume(self, found: Replay) -> None:
        if found.cut:
            file = self._files.open(found.sealed[-1].name)
            file.truncate(found.end)
            file.sync()
            file.close()
        self._segments.resume(found.header, found.end, found.sealed)
        if found.cut:
            self._save_meta()  # after truncation, the file's size no longer reveals losses

    def _finish_adoption(
        self, found: Replay, snapshot: Snapshot | None, entries: list[Entry]
    ) -> None:
        """Finish the adoption of a snapshot that a crash interrupted."""
        if snapshot is not None and self._floor > found.floor:
            self.adopt_snapshot(snapshot, reset=bool(found.entries and not entries))

    def _remove_unfinished(self) -> None:
        for name in self._files.names():
            if name.endswith(UNFINISHED_SUFFIX):
                self._files.remove(name)

    def _mark(self, error: DamagedLogError) -> None:
        text = error.message.encode()
        file = self._files.create(DAMAGED_NAME, 0)
        file.write_at(0, text)
        file.sync()
        file.close()
        self._files.sync_names()

    def write(
        self,
        identity: Identity | None = None,
        hard_state: HardState | None = None,
        truncate: int | None = None,
        entries: Sequence[Entry] = (),
    ) -> None:
        """Write a batch and block until it is durable, with at most one sync of the log itself.

        Term and vote go first: an entry of a term is never stored without the term.
        """
        self._check()
        try:
            self._write_meta(identity, hard_state)
            self._write_log(truncate, entries)
        except Exception as error:
            self._fail(error)

    def _write_meta(self, identity: Identity | None, hard_state: HardState | None) -> None:
        # Without the commit index, which would be durable before its entries.
        new_state = self._hard_state if hard_state is None else strip_commit(hard_state)
        changed = new_state != self._hard_state
        self._hard_state = new_state
        if identity is not None and identity != self._identity:
            self._identity, changed = identity, True
        if changed:
            if self._identity is None:
                raise StorageError("the log has no owner yet", "save an identity first")
            self._save_meta()

    def _save_meta(self) -> None:
        assert self._identity is not None
        self._meta.save(self._identity, self._hard_state, self._segments.position)

    def _write_log(self, truncate: int | None, entries: Sequence[Entry]) -> None:
        records: list[tuple[int, int, int, bytes]] = []
        if truncate is not None:
            records.append((RecordKind.TRUNCATE, truncate, 0, b""))
        kind = int(RecordKind.ENTRY)
        records += [(kind, entry.index, entry.term, _encode(entry)) for entry in entries]
        if records:
            last = entries[-1].index if entries else 0
            self._append(records, last)

    def _append(self, records: list[tuple[int, int, int, bytes]], last_index: int) -> None:
        segment, _ = self._segments.position
        self._segments.append(records, last_index, self._floor)
        if segment != self._segments.position[0]:
            self._save_meta()  # or the loss of the new segment would go unnoticed

    def write_snapshot_file(self, snapshot: Snapshot) -> None:
        """Make a snapshot's file durable; may run in parallel to :meth:`write`.

        A failure loses nothing: the log still holds everything.
        """
        self._check()
        try:
            self._snapshots.write(snapshot)
        except Exception as error:
            raise StorageError(
                f"no snapshot was written to {self._files}: {reason_of(error)}"
            ) from error

    def adopt_snapshot(self, snapshot: Snapshot, *, reset: bool = False) -> None:
        """Start the log at a snapshot whose file is durable, and free the entries it covers.

        :param reset: drop the whole log, because it conflicts with the snapshot.
        """
        self._check()
        point = (snapshot.metadata.index, snapshot.metadata.term)
        if point < self._floor:
            return  # a newer one was installed while this file was written
        records: list[tuple[int, int, int, bytes]] = [(RecordKind.SNAPSHOT, *point, b"")]
        if reset:
            records.insert(0, (RecordKind.TRUNCATE, 0, 0, b""))
        try:
            self._append(records, 0)
            self._floor = point
            self._segments.drop_through(point[0])
            self._snapshots.drop_before(point)
        except Exception as error:
            self._fail(error)

    def _check(self) -> None:
        if self._failed is not None:
            raise StorageError(f"the log failed before: {self._failed}", "restart the node")

    def _fail(self, error: Exception) -> None:
        """Refuse all further calls: a failed sync is never retried."""
        self._failed = error
        self._segments.abandon()
        raise StorageError(
            f"writing to {self._files} failed: {reason_of(error)}",
            "free space or replace the disk, restart",
        ) from error

    def close(self) -> None:
        """Seal the log and release the directory."""
        try:
            if self._failed is None:
                position = self._segments.position
                self._segments.close()
                if position != self._segments.position:
                    self._save_meta()
        finally:
            self._segments.abandon()
            self._meta.close()
            self._files.close()
