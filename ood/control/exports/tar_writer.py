"""Writes an app's archive as a stream. Unlike :mod:`tarfile`, it keeps no list of the members."""

from __future__ import annotations

import hashlib
import os
import stat
import tarfile
from collections.abc import Iterator
from pathlib import Path
from typing import BinaryIO

from ood.common.progress import ProgressMeter
from ood.model.data.app_archive import CHECKSUM, MANIFEST
from ood.system.readonly import check_free_space

PIECE_BYTES = 1 << 20
NANOSECONDS = 10**9


def paths_below(directory: Path) -> Iterator[Path]:
    """Yield all paths below a directory, each directory just before its content."""
    for name in sorted(os.listdir(directory), key=lambda name: (name != MANIFEST, name)):
        yield (path := directory / name)
        if not path.is_symlink() and path.is_dir():
            yield from paths_below(path)


def write_tar(top: Path, name: str, output: BinaryIO, meter: ProgressMeter) -> None:
    """Write a directory that nobody changes as ``name``, and end with the checksum."""
    digest = hashlib.sha256()
    for path in paths_below(top):
        for piece in _member(path, f"{name}/{path.relative_to(top)}"):
            check_free_space(f"/proc/self/fd/{output.fileno()}", len(piece))
            digest.update(piece)
            output.write(piece)
            meter.bytes += len(piece)
    last, content = tarfile.TarInfo(f"{name}/{CHECKSUM}"), f"{digest.hexdigest()}\n".encode()
    last.size, last.mtime = len(content), int(top.stat().st_mtime)
    output.write(last.tobuf() + content + _padding(last.size) + bytes(2 * tarfile.BLOCKSIZE))


def _member(path: Path, name: str) -> Iterator[bytes]:
    status, member = path.lstat(), tarfile.TarInfo(name)
    member.mode = status.st_mode & 0o755 | 0o600
    # By the exact time, ood tells a release's files from those that the app has written.
    seconds, fraction = divmod(max(status.st_mtime_ns, 0), NANOSECONDS)
    member.mtime, member.pax_headers = seconds, {"mtime": f"{seconds}.{fraction:09}"}
    if stat.S_ISREG(status.st_mode):
        member.size = status.st_size
    elif stat.S_ISDIR(status.st_mode):
        member.type = tarfile.DIRTYPE
    elif stat.S_ISLNK(status.st_mode):
        member.type, member.linkname = tarfile.SYMTYPE, os.readlink(path)
    else:
        return  # a named pipe has no content
    yield member.tobuf(tarfile.PAX_FORMAT)
    if member.size:
        with path.open("rb") as file:
            yield from iter(lambda: file.read(PIECE_BYTES), b"")
        yield _padding(member.size)


def _padding(size: int) -> bytes:
    return bytes(-size % tarfile.BLOCKSIZE)
