"""Format of the write-ahead log: records, segment headers, batches.

All integers are little-endian. A record is::

    crc u32 | crc of the fields u32 | length u32 | index u64 | term u64 | kind u8 |
    3 zero bytes | payload

The checksums are CRC-32C. That of the fields is seeded with the segment's identity, so that a
record left by another segment on the same blocks is never accepted; the other one continues
through the payload. A batch is what one sync makes durable. It begins with a BATCH record whose
index is the offset up to which the segment was durable *before* the batch. That mark
distinguishes a torn tail (nothing later claims that it was durable) from damage (something does).
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from enum import IntEnum
from struct import Struct

from google_crc32c import extend

MAGIC = b"oodraft1"
HEADER_BYTES = 128
SECTOR_BYTES = 512  # what a disk writes atomically

_CHECKSUM = Struct("<I")
_CHECKSUMS = Struct("<II")
_FIELDS = Struct("<IQQB3x")
RECORD_BYTES = _CHECKSUMS.size + _FIELDS.size
_KIND_OFFSET = RECORD_BYTES - 4
_HEADER = Struct("<8s16sQ16sQQQQ")


class RecordKind(IntEnum):
    ENTRY = 1
    TRUNCATE = 2  # entries from index on are void
    SNAPSHOT = 3  # the snapshot of (index, term) is durable
    BATCH = 4  # a batch begins; index: the offset durable before it
    SEAL = 5  # the segment ends here


@dataclass(frozen=True)
class Record:
    """A record and the offset of its end."""

    kind: int
    index: int
    term: int
    payload: bytes
    end: int


@dataclass(frozen=True)
class SegmentHeader:
    """Identifies a segment and its predecessor.

    :ivar identity: random; seeds the checksums of its records.
    :ivar sequence: its position in the log, counted from 1.
    :ivar previous: identity of the previous segment, zeros for the first.
    :ivar previous_end: the offset at which the previous segment ends.
    :ivar snapshot_index: the snapshot that was durable when the segment was created.
    :ivar snapshot_term: that snapshot's term.
    :ivar reserved: size of the file until it is sealed or cut by a recovery; 0: unknown.
    """

    identity: bytes
    sequence: int
    previous: bytes
    previous_end: int
    snapshot_index: int
    snapshot_term: int
    reserved: int = 0

    @property
    def seed(self) -> int:
        """Seed of the checksums of the segment's records."""
        return int(extend(0, self.identity))


def encode_header(header: SegmentHeader) -> bytes:
    """Return the first HEADER_BYTES of a segment."""
    body = _HEADER.pack(
        MAGIC,
        header.identity,
        header.sequence,
        header.previous,
        header.previous_end,
        header.snapshot_index,
        header.snapshot_term,
        header.reserved,
    )
    body = body.ljust(HEADER_BYTES - _CHECKSUM.size, b"\0")
    return body + _CHECKSUM.pack(extend(0, body))


def decode_header(data: bytes) -> SegmentHeader | None:
    """Return the header, or ``None`` if it is damaged."""
    body = data[: HEADER_BYTES - _CHECKSUM.size]
    checksum = data[HEADER_BYTES - _CHECKSUM.size : HEADER_BYTES]
    if _CHECKSUM.pack(extend(0, body)) != checksum:
        return None
    magic, *fields = _HEADER.unpack_from(body)
    return SegmentHeader(*fields) if magic == MAGIC else None


def encode_record(seed: int, kind: int, index: int, term: int, payload: bytes = b"") -> bytes:
    fields = _FIELDS.pack(len(payload), index, term, kind)
    check = extend(seed, fields)
    return _CHECKSUMS.pack(extend(check, payload), check) + fields + payload


def _fields_at(seed: int, data: bytes, offset: int) -> tuple[int, int, int, int] | None:
    """Return length, index, term and kind, if their checksum matches."""
    fields = data[offset + _CHECKSUMS.size : offset + RECORD_BYTES]
    if len(fields) < _FIELDS.size:
        return None
    if _CHECKSUMS.unpack_from(data, offset)[1] != extend(seed, fields):
        return None
    length, index, term, kind = _FIELDS.unpack(fields)
    return length, index, term, kind


def decode_record(seed: int, data: bytes, offset: int) -> Record | None:
    """Return the record at ``offset``, or ``None`` if it isn't complete."""
    fields = _fields_at(seed, data, offset)
    if fields is None:
        return None
    length, index, term, kind = fields
    checksum, start = _CHECKSUMS.unpack_from(data, offset)
    end = offset + RECORD_BYTES + length
    payload = data[offset + RECORD_BYTES : end]
    if len(payload) != length or extend(start, payload) != checksum:
        return None
    return Record(kind, index, term, payload, end)


def records(seed: int, data: bytes) -> Iterator[Record]:
    """Yield the records after the header, up to the first incomplete one."""
    offset = HEADER_BYTES
    while (record := decode_record(seed, data, offset)) is not None:
        yield record
        offset = record.end


def claims_durable(seed: int, data: bytes, offset: int) -> bool:
    """Whether something after ``offset`` proves that it was durable.

    The lengths in between can't be trusted, so every position is tried where the kind of a BATCH or
    SEAL, with its three zeros, might be.
    """
    position = offset + 1
    while True:
        kinds = [bytes((kind, 0, 0, 0)) for kind in (RecordKind.BATCH, RecordKind.SEAL)]
        found = [data.find(kind, position + _KIND_OFFSET) for kind in kinds]
        hits = [hit for hit in found if hit >= 0]
        if not hits:
            return False
        position = min(hits) - _KIND_OFFSET
        record = decode_record(seed, data, position)
        if record is not None and record.index > offset:
            return True
        position += 1


def looks_torn(seed: int, data: bytes, offset: int) -> bool:
    """Whether a crash may have interrupted the write at ``offset``.

    Either the file ends inside the record, or one of its sectors was never written and reads as
    zeros. A record that reached the disk whole and doesn't match its checksum was damaged later.
    """
    fields = _fields_at(seed, data, offset)
    end = offset + RECORD_BYTES + (fields[0] if fields is not None else 0)
    return end > len(data) or _has_zero_sector(data, offset, end)


def _has_zero_sector(data: bytes, start: int, end: int) -> bool:
    while start < end:
        stop = min(end, (start // SECTOR_BYTES + 1) * SECTOR_BYTES)
        if not any(data[start:stop]):
            return True
        start = stop
    return False
