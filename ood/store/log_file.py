"""An app's log file, rotated by size, with compressed old files."""

from __future__ import annotations

import errno
import gzip
import os
import re
import shutil
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import BinaryIO

from ood.common.clock import next_timestamped_name
from ood.model.status import LogLine

ROTATE_BYTES = 10 << 20
"""Size at which a file is rotated."""
KEPT_FILES = 10
"""Number of rotated files to keep; compressed they take some 10 MB."""
FILE_MODE = 0o640
"""Only ood's user and group may read logs: they may contain visitors' data."""
TAIL_BYTES_MAX = 32 << 20
"""Maximum bytes to search when tailing: a rarely used stream must not delay everything else."""
TAIL_LINES_MAX = 10_000
"""Maximum number of lines to return; for more, use a pager on the file itself."""
STEP_BYTES = 1 << 16
"""Read size."""
CURRENT = "current.log"
LINE_READ_MAX = 1 << 22
"""Longest line to read; longer ones are truncated before they are written."""

_LINE = re.compile(rb"(\S{20,30}) (-?\d{1,6}) (out|err|ood) (.*)", re.DOTALL)

Compress = Callable[[Path], None]
Follower = Callable[[LogLine], None]


def add_follower(followers: list[Follower], callback: Follower) -> Callable[[], None]:
    """Add ``callback`` to a log's followers; return a function that removes it."""
    followers.append(callback)

    def end() -> None:
        if callback in followers:
            followers.remove(callback)

    return end


def compress(path: Path) -> None:
    """Replace a rotated log file with a gzipped one; on failure, silently keep it. Blocks."""
    target = path.with_name(path.name + ".gz")
    temporary = path.with_name(path.name + ".gz.new")
    try:
        with open(path, "rb") as source, gzip.open(temporary, "wb", 6) as sink:
            shutil.copyfileobj(source, sink, 1 << 18)
        os.chmod(temporary, FILE_MODE)
        os.replace(temporary, target)
        path.unlink()
    except OSError:
        with suppress(OSError):
            temporary.unlink()


def encode(time: str, instance: int, stream: str, texts: Iterable[str]) -> bytes:
    """Format log lines for the file, each with its time, worker number and stream."""
    head = f"{time} {instance} {stream} "
    return "".join([f"{head}{text}\n" for text in texts]).encode("utf-8", "replace")


def decode(line: bytes) -> LogLine | None:
    """Parse a line of a log file; return None if it is incomplete."""
    match = _LINE.fullmatch(line)
    if match is None:
        return None
    time, instance, stream, text = (part.decode("utf-8", "replace") for part in match.groups())
    return LogLine(time=time, instance=int(instance), stream=stream, text=text)


def rotated_files(directory: Path) -> list[Path]:
    """Return the rotated files of the log in ``directory``, newest first."""
    try:
        entries = list(directory.iterdir())
    except OSError:
        return []
    found = {path for path in entries if path.name.endswith((".log", ".log.gz"))}
    found.discard(directory / CURRENT)
    # While a file is being compressed, both forms exist; the complete one is used.
    found = {path for path in found if not (path.suffix == ".gz" and path.with_suffix("") in found)}
    return sorted(found, key=lambda path: path.name, reverse=True)


class LogFile:
    """An app's log file, rotated by size; only the newest rotated files are kept.

    :param compress: called with a rotated file.
    """

    def __init__(self, directory: Path, now: Callable[[], datetime], compress: Compress) -> None:
        self.directory = directory
        self._now = now
        self._compress = compress
        self._descriptor = -1
        self._size = 0
        self._torn = False

    @property
    def path(self) -> Path:
        return self.directory / CURRENT

    def write(self, data: bytes) -> None:
        """Append whole lines.

        :raises OSError: not all of it could be written.
        """
        if self._descriptor >= 0 and not self._is_linked():
            self.close()
        if self._descriptor < 0:
            self._open()
        if self._size and self._size + len(data) > ROTATE_BYTES:
            self._rotate()
        if self._torn:
            data = b"\n" + data
        written = os.write(self._descriptor, data)
        self._size += written
        self._torn = written < len(data)
        if self._torn:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    def _open(self) -> None:
        self.directory.mkdir(parents=True, exist_ok=True, mode=0o750)
        flags = os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_CLOEXEC
        self._descriptor = os.open(self.path, flags, FILE_MODE)
        self._size = os.fstat(self._descriptor).st_size
        self._torn = self._size > 0 and not self._ends_in_newline()

    def _is_linked(self) -> bool:
        """Whether the open file still has its name: users may delete or move logs."""
        own = os.fstat(self._descriptor)
        try:
            named = os.stat(self.path)
        except OSError:
            return False
        self._size = own.st_size  # it may have been truncated
        return (named.st_dev, named.st_ino) == (own.st_dev, own.st_ino)

    def _ends_in_newline(self) -> bool:
        with open(self.path, "rb") as file:
            file.seek(-1, os.SEEK_END)
            return file.read(1) == b"\n"

    def _rotate(self) -> None:
        """Rotate the file; if that fails the current one just grows."""
        names = (path.name.partition(".log")[0] for path in self.rotated())
        aside = (
            self.directory / f"{next_timestamped_name(names, self._now(), '%Y%m%dT%H%M%S.%fZ')}.log"
        )
        try:
            os.rename(self.path, aside)
        except OSError:
            return
        self.close()
        self._open()
        for old in self.rotated()[KEPT_FILES:]:
            with suppress(OSError):
                old.unlink()
        self._compress(aside)

    def rotated(self) -> list[Path]:
        """Return the rotated files, newest first."""
        return rotated_files(self.directory)

    def backwards(self, mark: bytes = b"") -> Iterator[bytes]:
        """Return the current lines in reverse order, up to a size limit.

        The files are opened at once; the lines can be read later, and in a thread.

        :param mark: lines without it may be omitted.
        """
        try:
            current = open(self.path, "rb")  # noqa: SIM115 - closed by the iterator
        except OSError:
            current = None
        size = 0 if current is None else os.fstat(current.fileno()).st_size
        return _all_backwards(current, size, self.rotated(), mark)

    def close(self) -> None:
        """Close the file; the next line opens it again."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
            self._descriptor = -1


def _all_backwards(
    current: BinaryIO | None, size: int, rotated: Iterable[Path], mark: bytes
) -> Iterator[bytes]:
    left = TAIL_BYTES_MAX
    if current is not None:
        with current:
            yield from _backwards(current.fileno(), size, max(size - left, 0), mark)
        left -= size
    for path in rotated:
        if left <= 0:
            return
        with suppress(OSError, EOFError):
            left -= ROTATE_BYTES
            yield from lines_backwards(path, mark)


def lines_backwards(path: Path, mark: bytes = b"") -> Iterator[bytes]:
    """Yield the lines of a log file, which may be gzipped, in reverse order.

    :param mark: bytes that the caller is looking for; blocks without them are skipped for speed.
    """
    if path.suffix == ".gz":
        with gzip.open(path, "rb") as file:
            content = file.read(2 * ROTATE_BYTES)
        yield from reversed(content.split(b"\n")) if mark in content else ()
        return
    with open(path, "rb") as file:
        yield from _backwards(file.fileno(), os.fstat(file.fileno()).st_size, 0, mark)


def _backwards(descriptor: int, size: int, end: int, mark: bytes) -> Iterator[bytes]:
    """Return the lines between ``end`` and ``size``; searching for ``mark`` is faster than
    splitting.
    """
    rest = b""
    while size > end:
        step = min(size - end, STEP_BYTES)
        size -= step
        piece = os.pread(descriptor, step, size) + rest
        if mark in piece:
            rest, *lines = piece.split(b"\n")
            yield from reversed(lines)
        else:
            rest = piece.partition(b"\n")[0]
    yield rest
