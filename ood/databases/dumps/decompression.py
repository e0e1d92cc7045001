"""Reads a dump that a snapshot has compressed, without a temporary file."""

from __future__ import annotations

import io
import os
import stat
import sys
from collections.abc import Callable, Iterator
from typing import IO, Any

from ood.databases.dumps.zstd import BLOCK_BYTES, MAGIC, ZstdError, decompress

ErrorType = Callable[[str, str], Exception]
"""Creates an error from a message and a hint."""


def decompressed_stdin(error: ErrorType) -> IO[bytes]:
    """Return standard input as a binary stream, decompressing it if it is Zstandard.

    Compression is detected only in a regular file, not in a pipe.

    :param error: raised by a read if a compressed dump is damaged or cut off.
    """
    file = sys.stdin.fileno()
    if stat.S_ISREG(os.fstat(file).st_mode) and os.pread(file, len(MAGIC), 0) == MAGIC:
        return io.BufferedReader(_Decompressed(file, error), BLOCK_BYTES)
    return sys.stdin.buffer


class _Decompressed(io.RawIOBase):
    def __init__(self, file: int, error: ErrorType) -> None:
        self._file, self._error = file, error
        self._rewind()

    def _rewind(self) -> None:
        self._content = filter(None, decompress(self._pieces()))
        self._position = 0
        self._pending = memoryview(b"")

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def tell(self) -> int:
        return self._position

    def seek(self, position: int, whence: int = os.SEEK_SET) -> int:
        if whence != os.SEEK_SET:
            raise io.UnsupportedOperation("only absolute positions")
        self._rewind()
        while self.read(min(position - self._position, BLOCK_BYTES)):
            pass
        return self._position

    def readinto(self, buffer: Any) -> int:
        try:
            self._pending = self._pending or memoryview(next(self._content, b""))
        except ZstdError as error:
            hint = "use another snapshot, or a backup"
            raise self._error(f"the compressed dump is damaged: {error}", hint) from None
        size = min(len(buffer), len(self._pending))
        buffer[:size], self._pending = self._pending[:size], self._pending[size:]
        self._position += size
        return size

    def _pieces(self) -> Iterator[bytes]:
        os.lseek(self._file, 0, os.SEEK_SET)
        while piece := os.read(self._file, BLOCK_BYTES):
            yield piece
