"""Writes an archive's content, confined to one directory.

Symbolic links are made last, so that nothing is ever written through one; then each is resolved,
and must stay inside the directory.
"""

from __future__ import annotations

import os
import re
import shutil
import unicodedata
from typing import IO

from ood.common.file_times import REAL_TIMES_BEGIN
from ood.deploy.archives.entry import ArchiveEntry, ArchiveError

ENTRIES_MAX = 1_000_000
"""Maximum number of files: the largest node_modules have several hundred thousand."""
BYTES_MAX = 16 << 30
"""Maximum size of an unpacked release."""
FREE_BYTES_MIN = 256 << 20
"""Disk space to leave free."""
PIECE_BYTES = 1 << 20
"""Size of the chunks to copy."""

_LEFT_BY_MACS = re.compile(r"\.DS_Store|\._.*|__MACOSX")
_DRIVE = re.compile(r"[A-Za-z]:")
_PROGRAM = (b"#!", b"\x7fELF")
_ASIDE = ".ood-unpacked"


class Extractor:
    """Writes the entries of an archive into a directory, and never outside it.

    :param root: the directory, which exists and is empty.
    """

    def __init__(self, root: str) -> None:
        self._root = root
        self._links: dict[str, str] = {}
        self._made = {""}
        self._entries = 0
        self._bytes = 0

    def add(self, entry: ArchiveEntry) -> None:
        """Write an entry.

        :raises ArchiveError: it would be outside the directory, or a limit is exceeded.
        """
        self._entries += 1
        if self._entries > ENTRIES_MAX:
            raise ArchiveError(f"it contains more than {ENTRIES_MAX} files")
        parts = _parts(entry.name)
        if not parts or any(map(_LEFT_BY_MACS.fullmatch, parts)):
            return
        if entry.name.endswith("/"):
            self._directory(parts)
            return
        self._directory(parts[:-1])
        path = "/".join(parts)
        original = "/".join(_parts(entry.same_as))
        if original == path:
            return  # tar was given the file twice
        if link := entry.link or self._links.get(original):
            self._links[path] = unicodedata.normalize("NFC", link)
            return
        whole = f"{self._root}/{path}"
        if os.path.isdir(whole):
            raise ArchiveError(f"{path} is both a file and a directory")
        if os.path.lexists(whole):
            os.unlink(whole)  # as in tar, a later entry with the same name wins
        if entry.same_as:
            self._link(path, original)
        elif entry.content is not None:
            self._write(path, entry, entry.content)

    def _directory(self, parts: list[str]) -> None:
        for count in range(1, len(parts) + 1):
            path = "/".join(parts[:count])
            if path in self._made:
                continue
            try:
                os.mkdir(f"{self._root}/{path}", 0o755)
            except FileExistsError:
                raise ArchiveError(f"{path} is both a file and a directory") from None
            self._made.add(path)

    def _link(self, path: str, other: str) -> None:
        try:
            os.link(f"{self._root}/{other}", f"{self._root}/{path}", follow_symlinks=False)
        except OSError:
            problem = f"{path} is a hard link to {other}, which is not in the archive"
            raise ArchiveError(problem) from None

    def _write(self, path: str, entry: ArchiveEntry, content: IO[bytes]) -> None:
        flags = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW | os.O_CLOEXEC
        with open(os.open(f"{self._root}/{path}", flags, 0o600), "wb") as file:
            piece = content.read(PIECE_BYTES)
            runs = entry.mode is None and piece.startswith(_PROGRAM)
            while piece:
                self._count(len(piece))
                file.write(piece)
                piece = content.read(PIECE_BYTES)
            mode = 0o644 if entry.mode is None else entry.mode & 0o755 | 0o600
            os.fchmod(file.fileno(), mode | (0o111 if runs else 0))
            file.flush()
            if entry.modified >= REAL_TIMES_BEGIN:
                os.utime(file.fileno(), (entry.modified, entry.modified))

    def _count(self, size: int) -> None:
        before, self._bytes = self._bytes, self._bytes + size
        if self._bytes > BYTES_MAX:
            raise ArchiveError(f"it is larger than {BYTES_MAX >> 30} GiB when unpacked")
        if before == 0 or before // PIECE_BYTES // 64 != self._bytes // PIECE_BYTES // 64:
            found = os.statvfs(self._root)
            if found.f_bavail * found.f_frsize < FREE_BYTES_MIN:
                raise ArchiveError(
                    "there is not enough disk space", "free some space, then deploy again"
                )

    def finish(self, keep: str = "") -> None:
        """Create the links, and unwrap the content from outer directories.

        :param keep: a path that must still exist; its parent directories are kept.
        :raises ArchiveError: the archive is empty, or a link points outside.
        """
        for path, target in self._links.items():
            if os.path.lexists(f"{self._root}/{path}"):
                raise ArchiveError(f"{path} is both a link and something else")
            os.symlink(target, f"{self._root}/{path}")
        wrapper = self._unwrap(keep)
        real = os.path.realpath(self._root)
        for path, target in self._links.items():
            link = f"{self._root}/{path.removeprefix(wrapper)}"
            if os.path.commonpath((real, os.path.realpath(link))) != real or target[0] == "/":
                hint = "pack its target instead, or leave it out"
                raise ArchiveError(f"the link {path} points outside the archive: {target}", hint)

    def _unwrap(self, keep: str) -> str:
        """Replace nested single directories by the content of the innermost.

        ``npm pack`` and forges wrap an archive in one directory, people in more.

        :return: the path that was removed, with its slash.
        """
        wrappers: list[str] = []
        inner = self._root
        while len(names := os.listdir(inner)) == 1 and _is_directory(f"{inner}/{names[0]}"):
            if keep and os.path.lexists(f"{inner}/{keep}"):
                break
            wrappers.append(names[0])
            inner = f"{inner}/{names[0]}"
        if not names:
            raise ArchiveError("it contains no files")
        if not wrappers:
            return ""
        aside = f"{self._root}/{_ASIDE}"  # the directory may contain an entry with its own name
        os.rename(f"{self._root}/{wrappers[0]}", aside)
        for name in names:
            os.rename("/".join((aside, *wrappers[1:], name)), f"{self._root}/{name}")
        shutil.rmtree(aside)
        return "/".join(wrappers) + "/"


def _is_directory(path: str) -> bool:
    return os.path.isdir(path) and not os.path.islink(path)


def _parts(name: str) -> list[str]:
    """Return the parts of a path in the Unicode form (NFC) of requests and programs.

    macOS separates letters from their accents.
    """
    if "\0" in name:
        raise ArchiveError("a file name in it contains a NUL character")
    parts = [
        part for part in unicodedata.normalize("NFC", name).split("/") if part not in ("", ".")
    ]
    if parts and _DRIVE.fullmatch(parts[0]):
        del parts[0]
    if ".." in parts:
        raise ArchiveError(f"{name} points outside the archive", "pack it from the app's directory")
    return parts
