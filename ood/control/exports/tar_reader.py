"""Unpacks an untrusted archive of an app, in a child process.

Each member goes into the directory that precedes it, under a name that doesn't exist yet. So
nothing is written through a link, and memory doesn't grow with the number of files.
"""

from __future__ import annotations

import errno
import hashlib
import os
import re
import resource
import tarfile
from pathlib import Path
from threading import Event
from typing import IO, Any, cast

from ood.common import userfiles
from ood.common.atomic import unreserved_bytes
from ood.common.progress import ProgressMeter
from ood.control.exports.tar_writer import NANOSECONDS, PIECE_BYTES
from ood.deploy.archives.entry import ArchiveError
from ood.deploy.archives.formats import open_uncompressed, translate_archive_errors
from ood.deploy.archives.program import MEMORY_BYTES_MAX
from ood.errors import OodError
from ood.model.data.app_archive import CHECKSUM, DATA, FORMAT, MANIFEST, OWN_CODE
from ood.snapshots.copying.metadata import Owner
from ood.snapshots.copying.tree_copier import DEPTH_MAX

FREE_INODES_MIN = 10_000
"""Files that the server's apps can still create, however many an archive has."""
_TIME = re.compile(r"(\d{1,10})\.(\d{9})")
_FORMAT = re.compile(rb'\{\s*"format":\s*(\d{1,9})\b')
_APP_FILES = re.compile(rf"(?:{DATA}|{OWN_CODE}|releases/[^/]+)/")


class DamagedArchiveError(OodError):
    """An app's archive is incomplete, or isn't as ood writes them."""

    code = "damaged"
    http_status = 409


def damaged(problem: str) -> DamagedArchiveError:
    hint = "copy it again, or export the app again; an archive can't be edited"
    return DamagedArchiveError(f"the archive is damaged: {problem}", hint)


class _Hashing:
    """Reads a stream for :mod:`tarfile`, which only ever seeks forward, and hashes all of it."""

    def __init__(self, stream: IO[bytes], meter: ProgressMeter) -> None:
        self._stream, self._meter = stream, meter
        self.digest = hashlib.sha256()

    def read(self, size: int) -> bytes:
        piece = self._stream.read(size)
        self.digest.update(piece)
        self._meter.bytes += len(piece)
        return piece

    def tell(self) -> int:
        return self._meter.bytes

    def seek(self, position: int) -> None:
        if position < self.tell():
            raise tarfile.ReadError("it has an invalid size")
        while position > self.tell() and self.read(min(position - self.tell(), PIECE_BYTES)):
            pass


def unpack(file: str, top: Path, owner: Owner, _interrupt: Event, meter: ProgressMeter) -> None:
    """Fill a new directory with the content of an archive's one directory.

    :param owner: gets all files, so that root follows none of the links with its own permissions.
    :raises OodError: it is damaged, or too new.
    """
    resource.setrlimit(resource.RLIMIT_AS, (MEMORY_BYTES_MAX, MEMORY_BYTES_MAX))
    top.mkdir(mode=0o700)
    try:
        with open(userfiles.open_file(file), "rb") as source, translate_archive_errors():
            stream = _Hashing(open_uncompressed(source)[0], meter)
            with tarfile.TarFile(fileobj=cast("Any", stream)) as archive:
                _unpack(archive, stream, top, owner)
    except ArchiveError as error:
        raise DamagedArchiveError(str(error), error.hint) from None
    except (MemoryError, OverflowError, RecursionError, ValueError):
        raise damaged("it has an invalid header") from None


def _unpack(archive: tarfile.TarFile, stream: _Hashing, top: Path, owner: Owner) -> None:
    above: list[tuple[str, tarfile.TarInfo]] = []
    digest = ""
    while member := archive.next():
        cast("Any", archive).members.clear()
        path = member.name.partition("/")[2]
        if not digest and path != MANIFEST:
            raise damaged(f"it doesn't begin with {MANIFEST}")
        parent, _, name = path.rpartition("/")
        while above and above[-1][0] != parent:
            done, directory = above.pop()
            _set_metadata(top / done, directory, owner)
        if path == CHECKSUM:
            if stream.read(len(digest)) != digest.encode():
                raise damaged("its checksum is wrong")
            return
        is_placed = bool(above) or not (parent or path.startswith("/"))
        if not is_placed or name in {"", ".", ".."} or len(above) > DEPTH_MAX:
            raise damaged(f"{member.name!r} is out of place")
        _create(top, path, member, stream)
        if member.isdir():
            above.append((path, member))
        else:
            _set_metadata(top / path, member, owner)
        if not digest:
            _check_format(top / path)
        stream.seek(archive.offset)
        digest = stream.digest.hexdigest()
    raise damaged("its end is missing")


def _check_format(manifest: Path) -> None:
    with manifest.open("rb") as file:
        version = _FORMAT.match(file.read(tarfile.BLOCKSIZE))
    if version and int(version[1]) > FORMAT:
        raise OodError("the archive was written by a newer version of ood", "upgrade ood first")


def _create(top: Path, path: str, member: tarfile.TarInfo, stream: _Hashing) -> None:
    disk, target = os.statvfs(top), top / path
    if unreserved_bytes(disk) < member.size or disk.f_favail < min(FREE_INODES_MIN, disk.f_files):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
    if os.path.lexists(target):
        raise damaged(f"it has {member.name!r} twice")
    if member.isdir():
        target.mkdir(mode=0o700)
    elif member.issym() and _APP_FILES.match(path):
        os.symlink(member.linkname, target)
    elif member.isreg() and not member.issparse():
        with target.open("xb") as file:
            while (left := member.size - file.tell()) > 0:
                if not file.write(stream.read(min(left, PIECE_BYTES))):
                    raise damaged("its end is missing")
    else:
        raise damaged(f"{member.name!r} is not a regular file")


def _set_metadata(path: Path, member: tarfile.TarInfo, owner: Owner) -> None:
    if not member.issym():
        path.chmod(member.mode & 0o755 | (0o700 if member.isdir() else 0o600))
    os.lchown(path, *owner)
    if time := _TIME.fullmatch(member.pax_headers.get("mtime", "")):
        exact = int(time[1]) * NANOSECONDS + int(time[2])
        os.utime(path, ns=(exact, exact), follow_symlinks=False)
