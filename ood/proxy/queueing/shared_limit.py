"""Keeps a fixed limit across the proxy processes, through a table in a file that they all inherit.

Each process writes a row for each such app, and holds a lock on it. The kernel drops the locks of a
process that dies, which frees its places. No process ever blocks on another.
"""

from __future__ import annotations

import fcntl
import hashlib
import itertools
import os
import struct
from collections.abc import Iterator
from typing import NamedTuple

_KEY_BYTES = 16
_ROW = struct.Struct(f"={_KEY_BYTES}sIId")
_PERSON, _CRAWLER, _NOBODY = range(3)


class _Use(NamedTuple):
    """A process's places, who waits there for the next one, and since when."""

    places: int = 0
    waiter: int = _NOBODY
    since: float = 0.0

    def goes_before(self, other: _Use) -> bool:
        return (self.waiter, self.since) < (other.waiter, other.since)


class LimitTable:
    """One process's access to the table."""

    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor
        self._own: set[int] = set()

    def claim_row(self) -> int:
        """Return the offset of a row that was free."""
        offsets = itertools.count(0, _ROW.size)
        row = next(row for row in offsets if row not in self._own and self._try_lock(row))
        self._own.add(row)
        return row

    def free_row(self, row: int) -> None:
        self.write(row, b"", _Use())
        self._own.discard(row)
        fcntl.lockf(self._descriptor, fcntl.LOCK_UN, _ROW.size, row)

    def write(self, row: int, key: bytes, use: _Use) -> None:
        os.pwrite(self._descriptor, _ROW.pack(key, *use), row)

    def others(self, key: bytes) -> Iterator[tuple[int, _Use]]:
        """Yield the other processes' rows for an app."""
        table = os.pread(self._descriptor, os.fstat(self._descriptor).st_size, 0)
        row = -_ROW.size
        while (row := table.find(key, row + _ROW.size)) >= 0:
            if row not in self._own:
                yield row, _Use(*_ROW.unpack_from(table, row)[1:])

    def free_if_orphaned(self, row: int) -> None:
        if self._try_lock(row):
            self.free_row(row)

    def _try_lock(self, row: int) -> bool:
        try:
            fcntl.lockf(self._descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, _ROW.size, row)
        except BlockingIOError:
            return False
        return True


class SharedLimit:
    """One app's fixed limit, as one process sees it.

    :ivar reported: this process's part of the limit in statistics, which add up the parts.
    """

    def __init__(self, table: LimitTable, app: str) -> None:
        self._table = table
        self._key = hashlib.blake2b(app.encode(), digest_size=_KEY_BYTES).digest()
        self._row = table.claim_row()
        self._use = _Use()
        table.write(self._row, self._key, self._use)
        self._total = self._share = self.reported = 0

    def configure(self, total: int, processes: int, reported: int) -> None:
        self._total, self._share, self.reported = total, total // processes, reported

    def reserve(self, places: int, now: float, *, for_person: bool) -> bool:
        """Take one more than ``places``, or else get in line for it."""
        since = now if self._use.waiter == _NOBODY else self._use.since
        waiting = _Use(places, _PERSON if for_person else _CRAWLER, since)
        if self._has_room(waiting):
            self._publish(_Use(places + 1))
            if self._has_room(waiting):  # no other process has taken it meanwhile
                return True
        self._publish(waiting)
        return False

    def update(self, places: int, *, is_waiting: bool) -> None:
        self._publish(self._use._replace(places=places) if is_waiting else _Use(places))

    def reclaim(self) -> None:
        """Free the places of processes that have died."""
        for row, _ in self._table.others(self._key):
            self._table.free_if_orphaned(row)

    def close(self) -> None:
        self._table.free_row(self._row)

    def _has_room(self, own: _Use) -> bool:
        """Beyond its equal share, a process leaves a place to each that goes before it."""
        taken = own.places
        for _, other in self._table.others(self._key):
            taken += other.places + (own.places >= self._share and other.goes_before(own))
        return taken < self._total

    def _publish(self, use: _Use) -> None:
        if use != self._use:
            self._use = use
            self._table.write(self._row, self._key, use)
