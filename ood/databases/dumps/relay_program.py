"""A program that passes a dump from its input to its output, counts it, and may compress it.

It shares a small file with the service: the count at offset 0, then a flag for low priority.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Iterator
from contextlib import suppress

import msgspec

from ood.databases.dumps.zstd import compress
from ood.system.programs.protocol import HelperProgram, HelperProgramError

COUNT_BYTES = 8
PIECE_BYTES = 1 << 16
"""Capacity of a pipe."""
NICENESS = 10
"""A tenth of a busy CPU. With less, a dump would hold its locks for too long."""


class RelayRequest(msgspec.Struct, frozen=True):
    """The arguments of the helper program that copies a dump and counts its bytes.

    :ivar shared_fd: descriptor of a file in which the program reports the count, and the service
        can ask for a lower CPU priority.
    :ivar compressed: whether to compress the dump.
    """

    shared_fd: int
    compressed: bool


PROGRAM = HelperProgram("the process that writes it", __name__, RelayRequest, type(None))


def main(request: RelayRequest) -> None:
    """Copy a dump from standard input to standard output, compressing it if requested."""
    pieces = _pieces(request.shared_fd)
    try:
        with open(sys.stdout.fileno(), "wb", closefd=False) as output:
            output.writelines(compress(pieces) if request.compressed else pieces)
    except OSError as error:
        raise HelperProgramError(error.strerror or str(error)) from None


def _pieces(shared_fd: int) -> Iterator[bytes]:
    count, is_lowered = 0, False
    while piece := os.read(sys.stdin.fileno(), PIECE_BYTES):
        count += len(piece)
        os.pwrite(shared_fd, count.to_bytes(COUNT_BYTES, "little"), 0)
        yield piece
        if not is_lowered and os.pread(shared_fd, 1, COUNT_BYTES):
            _lower_priority()
            is_lowered = True


def _lower_priority() -> None:
    """Lower this process's CPU priority.

    The client and the server wait for this process, so they slow down with it.
    """
    os.nice(NICENESS)
    # Outside a CPU cgroup, Linux may share the CPU by session, and this process has its own.
    with suppress(OSError), open("/proc/self/autogroup", "w", encoding="ascii") as group:
        group.write(str(NICENESS))
