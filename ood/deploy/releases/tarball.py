"""Computes the digests of releases, and packs them into archives for other servers.

A release is packed before it first runs, so that it contains nothing that the app writes. Copies
are never repacked, so that the SHA-256 detects incomplete ones.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

import msgspec

from ood.common import userfiles
from ood.common.background import InThread
from ood.common.system import SYSTEM_ENVIRONMENT
from ood.deploy.releases.files import PARTIAL
from ood.errors import ReleaseError
from ood.model.data.persistent_files import PACKAGES, UNWATCHED
from ood.system.accounts import SystemUser
from ood.system.command import ResolvedCommand
from ood.system.elf import is_program
from ood.system.runner import Runner

SECONDS_MAX = 1800.0
"""Timeout of packing and unpacking: a GB in 100,000 files on a slow disk."""
PIECE_BYTES = 1 << 20
"""Size of the chunks to read."""

_PACK = (
    "tar",
    "--create",
    "--use-compress-program=gzip -1",
    "--format=posix",  # times to the nanosecond, which ETags depend on
    "--pax-option=delete=atime,delete=ctime",
    "--force-local",  # a colon in a name doesn't mean a remote host
)
_UNPACK = ("tar", "--extract", "--gzip", "--no-same-owner", "--same-permissions", "--file=-")
_CHANGED = 1
"""tar's exit status if files have changed meanwhile, as those of a running app do."""
FILE_FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC


class ArchiveInfo(msgspec.Struct, frozen=True, kw_only=True, rename="camel"):
    """The checksum, size and platform of a release's archive.

    :ivar sha256: of the whole file.
    :ivar size: its length in bytes.
    :ivar platform: platform of its programs, as returned by :func:`platform`; empty means any.
    """

    sha256: str
    size: int
    platform: str = ""


def platform() -> str:
    """Return the platform of native programs: CPU and C library."""
    try:
        libc = "glibc" if os.confstr("CS_GNU_LIBC_VERSION") else "musl"
    except (ValueError, OSError):
        libc = "musl"
    return f"{os.uname().machine}, {libc}"


def sha256_of(path: Path) -> str:
    """Return the SHA-256 of a file; blocks on the disk."""
    with path.open("rb") as file:
        return _sha256(file)


def archive_hash(source: str) -> str:
    """Return the SHA-256 of a source; empty unless it is a readable file. Blocks on the disk."""
    if os.path.isabs(source):
        with suppress(OSError), open(userfiles.open_file(source), "rb") as file:
            return _sha256(file)
    return ""


def _sha256(file: BinaryIO) -> str:
    found = hashlib.sha256()
    while piece := file.read(PIECE_BYTES):
        found.update(piece)
    return found.hexdigest()


def digest_of(directory: Path, with_packages: bool = False) -> str:
    """Return the digest of all names, contents and modes below ``directory``, to detect changes.

    Git's own files are ignored, and by default installed packages. Blocks on the disk.
    """
    ignored = UNWATCHED - {PACKAGES} if with_packages else UNWATCHED
    whole = hashlib.sha256()
    for parent, inner, names, handle in os.fwalk(directory):
        inner[:] = sorted(name for name in inner if name not in ignored)
        for name in sorted((*names, *inner)):
            path = os.path.relpath(os.path.join(parent, name), directory)
            whole.update(os.fsencode(path) + b"\0" + _digest_entry(name, handle))
    return whole.hexdigest()


def _digest_entry(name: str, handle: int) -> bytes:
    """Return the digest's input for one entry of an open directory."""
    mode = os.stat(name, dir_fd=handle, follow_symlinks=False).st_mode
    if stat.S_ISLNK(mode):
        return b"link\0" + os.fsencode(os.readlink(name, dir_fd=handle)) + b"\0"
    if not stat.S_ISREG(mode):
        return b"other\0"
    content = hashlib.sha256()
    with open(os.open(name, FILE_FLAGS, dir_fd=handle), "rb") as file:
        while piece := file.read(PIECE_BYTES):
            content.update(piece)
    return (b"program" if mode & 0o100 else b"file") + content.digest()


def has_native_code(directory: Path) -> bool:
    """Whether a release has programs or libraries for a specific platform.

    Blocks on the disk.
    """
    for _, _, names, handle in os.fwalk(directory):
        if any(is_program(name, handle) for name in names):
            return True
    return False


async def pack(
    runner: Runner,
    directory: Path,
    path: Path,
    account: SystemUser,
    in_thread: InThread,
    *,
    without: Sequence[str] = (),
) -> ArchiveInfo:
    """Make the archive ``path`` of the release in ``directory``.

    :param account: user who reads the files.
    :param without: paths to leave out; a directory that ends with a slash is included empty.
    :raises ReleaseError: that failed; no archive is left.
    """
    unfinished = path.with_name(path.name + PARTIAL)
    try:
        unfinished.touch(0o600)  # whoever opened it before a chmod could go on reading
        with unfinished.open("w+b") as file:
            _lend(file.fileno(), account)
            empty = ("--no-recursion", *(f"./{each}" for each in without if each.endswith("/")))
            excluded = (f"--exclude=./{each.rstrip('/')}" for each in without)
            left = (*empty, "--recursion", "--anchored", "--no-wildcards", *excluded)
            arguments = (f"--file={unfinished}", f"--directory={directory}", *left, ".")
            command = ResolvedCommand((*_PACK, *arguments), "/", account)
            await _run(runner, command, None, f"packing {directory.name}", allowed=_CHANGED)
            os.fchown(file.fileno(), os.geteuid(), os.getegid())
            os.fsync(file.fileno())
        programs = await in_thread(has_native_code, directory)
        sha256 = await in_thread(sha256_of, unfinished)
        size = unfinished.stat().st_size
        unfinished.rename(path)
    except OSError as error:
        reason = f"can't write {error.filename or path}: {error.strerror}"
        raise ReleaseError(reason, "is the disk full?") from None
    finally:
        unfinished.unlink(missing_ok=True)
    return ArchiveInfo(sha256=sha256, size=size, platform=platform() if programs else "")


def _lend(descriptor: int, account: SystemUser) -> None:
    """Let only ``account`` write to a file."""
    os.fchmod(descriptor, 0o600)
    if account.other:
        os.fchown(descriptor, account.uid, account.gid)


async def unpack(runner: Runner, path: Path, directory: Path, account: SystemUser) -> None:
    """Unpack a release's archive into the empty ``directory``, which ``account`` owns.

    :raises ReleaseError: the archive is incomplete.
    """
    with path.open("rb") as file:
        command = ResolvedCommand((*_UNPACK, f"--directory={directory}"), "/", account)
        await _run(runner, command, file.fileno(), f"unpacking {directory.name}")
        settle = ResolvedCommand(("sync", "-f", str(directory)), "/", account)
        await _run(runner, settle, None, "syncing to disk")


async def _run(
    runner: Runner, command: ResolvedCommand, stdin: int | None, doing: str, *, allowed: int = 0
) -> None:
    """Run a command.

    :param allowed: another exit status that isn't a failure.
    :raises ReleaseError: it failed.
    """
    done = await runner.run(command, SYSTEM_ENVIRONMENT, seconds=SECONDS_MAX, stdin=stdin)
    if done.status not in {0, allowed}:
        raise ReleaseError(f"{doing} failed: {command.argv[0]} {done.fault}", "", done.lines)
