"""Zstandard streams, through the system's library, which dpkg and systemd need, too."""

from __future__ import annotations

import ctypes
from collections.abc import Iterable, Iterator
from ctypes import POINTER, c_char_p, c_int, c_size_t, c_void_p
from functools import cache

LIBRARY = "libzstd.so.1"
MAGIC = b"\x28\xb5\x2f\xfd"
BLOCK_BYTES = 1 << 17
"""Size of the format's blocks."""
LEVEL = 1
"""The fastest regular level, which keeps up with a dump."""
LEVEL_PARAMETER, CHECKSUM_PARAMETER = 100, 201
CONTINUE, END = 0, 2
"""Values of ZSTD_cParameter and ZSTD_EndDirective."""


class ZstdError(Exception):
    pass


class _Buffer(ctypes.Structure):
    """ZSTD_inBuffer or ZSTD_outBuffer."""

    _fields_ = (("data", c_char_p), ("size", c_size_t), ("position", c_size_t))


@cache
def _library() -> ctypes.CDLL:
    zstd, buffer = ctypes.CDLL(LIBRARY), POINTER(_Buffer)
    for function, result, arguments in (
        (zstd.ZSTD_createCCtx, c_void_p, ()),
        (zstd.ZSTD_createDCtx, c_void_p, ()),
        (zstd.ZSTD_freeCCtx, c_size_t, (c_void_p,)),
        (zstd.ZSTD_freeDCtx, c_size_t, (c_void_p,)),
        (zstd.ZSTD_CCtx_setParameter, c_size_t, (c_void_p, c_int, c_int)),
        (zstd.ZSTD_compressStream2, c_size_t, (c_void_p, buffer, buffer, c_int)),
        (zstd.ZSTD_decompressStream, c_size_t, (c_void_p, buffer, buffer)),
        (zstd.ZSTD_isError, c_int, (c_size_t,)),
        (zstd.ZSTD_getErrorName, c_char_p, (c_size_t,)),
    ):
        function.restype, function.argtypes = result, arguments
    return zstd


def _checked(result: int) -> int:
    if _library().ZSTD_isError(result):
        raise ZstdError(_library().ZSTD_getErrorName(result).decode())
    return result


class _Output:
    def __init__(self) -> None:
        self._memory = ctypes.create_string_buffer(BLOCK_BYTES)
        self.buffer = _Buffer(ctypes.cast(self._memory, c_char_p), BLOCK_BYTES)

    def take(self) -> bytes:
        size, self.buffer.position = self.buffer.position, 0
        return ctypes.string_at(self._memory, size)


def compress(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Compress data into one Zstandard frame with a checksum; pieces may be empty."""
    zstd, output = _library(), _Output()
    context = zstd.ZSTD_createCCtx()
    try:
        _checked(zstd.ZSTD_CCtx_setParameter(context, LEVEL_PARAMETER, LEVEL))
        _checked(zstd.ZSTD_CCtx_setParameter(context, CHECKSUM_PARAMETER, 1))
        for piece in pieces:
            source = _Buffer(piece, len(piece))
            while source.position < source.size:
                _checked(zstd.ZSTD_compressStream2(context, output.buffer, source, CONTINUE))
                yield output.take()
        while _checked(zstd.ZSTD_compressStream2(context, output.buffer, _Buffer(), END)):
            yield output.take()
        yield output.take()
    finally:
        zstd.ZSTD_freeCCtx(context)


def decompress(pieces: Iterable[bytes]) -> Iterator[bytes]:
    """Decompress a Zstandard stream; the yielded pieces may be empty.

    :raises ZstdError: it is damaged or cut off.
    """
    zstd, output = _library(), _Output()
    context, missing = zstd.ZSTD_createDCtx(), 1
    try:
        for piece in pieces:
            source = _Buffer(piece, len(piece))
            while source.position < source.size:  # a frame's last byte stays until all is out
                missing = _checked(zstd.ZSTD_decompressStream(context, output.buffer, source))
                yield output.take()
    finally:
        zstd.ZSTD_freeDCtx(context)
    if missing:
        raise ZstdError("it is truncated")
