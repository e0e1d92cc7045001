"""The segments of the write-ahead log.

A segment is created under a temporary name and renamed when its header is durable, so an
unreadable header is damage, never the effect of a crash.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from ood.raft.files import IFile, IFiles
from ood.raft.storage.records import (
    HEADER_BYTES,
    RECORD_BYTES,
    RecordKind,
    SegmentHeader,
    encode_header,
    encode_record,
)

# Large enough for rare rotation, small enough for compaction to free space soon.
SEGMENT_BYTES = 16 * 1024 * 1024
SUFFIX = ".wal"
UNFINISHED_SUFFIX = ".new"
NO_IDENTITY = bytes(16)


def segment_name(sequence: int) -> str:
    """Return the name of the segment with this position in the log."""
    return f"log-{sequence:016x}{SUFFIX}"


@dataclass
class Sealed:
    """A complete segment.

    :ivar last_index: the highest entry in it, 0 if none.
    """

    name: str
    last_index: int


class Segments:
    """Appends batches of records to the log's segments.

    :param identity: generates 16 random bytes for each segment.
    """

    def __init__(
        self, files: IFiles, identity: Callable[[], bytes], segment_bytes: int = SEGMENT_BYTES
    ) -> None:
        self._files = files
        self._identity = identity
        self._segment_bytes = segment_bytes
        self._header: SegmentHeader | None = None
        self._file: IFile | None = None
        self._seed = 0
        self._end = 0
        self._last_index = 0
        self.sealed: list[Sealed] = []

    def __len__(self) -> int:
        return len(self.sealed) + (self._file is not None)

    @property
    def position(self) -> tuple[int, int]:
        """Sequence of the last segment, and the offset up to which it is durable."""
        return (self._header.sequence, self._end) if self._header is not None else (0, 0)

    def resume(self, header: SegmentHeader | None, end: int, sealed: list[Sealed]) -> None:
        """Continue after recovery; the next batch opens a new segment."""
        self._header, self._end, self.sealed = header, end, sealed

    def append(
        self, records: list[tuple[int, int, int, bytes]], last_index: int, floor: tuple[int, int]
    ) -> None:
        """Make a batch durable with one sync.

        :param records: (kind, index, term, payload) of each.
        :param last_index: the highest entry among them, 0 if there is none.
        :param floor: index and term of the durable snapshot.
        """
        room = sum(len(record[3]) + RECORD_BYTES for record in records) + 2 * RECORD_BYTES
        if self._file is None or self._end + room > self._segment_bytes:
            self._rotate(floor, HEADER_BYTES + room)
        assert self._file is not None
        seed = self._seed
        parts = [encode_record(seed, RecordKind.BATCH, self._end, 0)]
        parts += [encode_record(seed, *record) for record in records]
        data = b"".join(parts)
        self._file.write_at(self._end, data)
        self._file.sync()
        self._end += len(data)
        self._last_index = max(self._last_index, last_index)

    def _rotate(self, floor: tuple[int, int], least_bytes: int) -> None:
        self.seal()
        previous = self._header
        header = SegmentHeader(
            identity=self._identity(),
            sequence=previous.sequence + 1 if previous else 1,
            previous=previous.identity if previous else NO_IDENTITY,
            previous_end=self._end if previous else 0,
            snapshot_index=floor[0],
            snapshot_term=floor[1],
            reserved=max(self._segment_bytes, least_bytes),
        )
        name = segment_name(header.sequence)
        unfinished = name + UNFINISHED_SUFFIX
        file = self._files.create(unfinished, header.reserved)
        file.write_at(0, encode_header(header))
        file.sync()
        self._files.rename(unfinished, name)
        self._files.sync_names()
        self._file, self._header = file, header
        self._seed, self._end, self._last_index = header.seed, HEADER_BYTES, 0

    def seal(self) -> None:
        """Complete the active segment; nothing is appended to it again."""
        if self._file is None:
            return
        assert self._header is not None
        record = encode_record(self._seed, RecordKind.SEAL, self._end, 0)
        self._file.write_at(self._end, record)
        self._file.sync()  # before truncating: a short file without a SEAL is damaged
        self._end += len(record)
        self._file.truncate(self._end)
        self._file.sync()
        self._file.close()
        self._file = None
        self.sealed.append(Sealed(segment_name(self._header.sequence), self._last_index))

    def drop_through(self, index: int) -> None:
        """Remove the oldest segments without entries after ``index``."""
        while len(self.sealed) > (self._file is None) and self.sealed[0].last_index <= index:
            self._files.remove(self.sealed.pop(0).name)

    def close(self) -> None:
        """Seal the active segment; the next start opens a new one."""
        self.seal()

    def abandon(self) -> None:
        """Close without writing, as is necessary after an error."""
        if self._file is not None:
            self._file.close()
            self._file = None
