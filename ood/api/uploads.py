"""Files that the web interface uploads: archives of sources, dumps of databases, and certificates.

A file is sent in chunks, one per request. That way the usual checks and size limit apply to each
chunk, and the browser can show progress.
"""

from __future__ import annotations

import os
import re
import secrets
import shutil
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from twisted.internet.interfaces import IReactorTime

from ood.api.sessions import LimitedCaller
from ood.api.types import UPLOAD_BYTES_MAX
from ood.common.atomic import unreserved_bytes, write_error_remedy
from ood.errors import ConflictError, Fault, InvalidError, NotFoundError, UnavailableError

UPLOADS_MAX = 8
"""Maximum number of files; a new one replaces the oldest."""
GRANTEE_UPLOADS_MAX = 2
"""The same for each user or token that is limited to some apps, who can't replace others' files."""
KEPT_SECONDS = 3600
"""Lifetime of a file after its last chunk."""
SMALL_BYTES = 1 << 20
"""Size up to which a file, such as a certificate, is accepted even if the disk is nearly full."""
ID_BYTES = 12
"""Random bytes of a name."""
NAME = re.compile(r"[^/\x00-\x1f\x7f]{1,200}")
"""Valid original file names; the suffix may indicate the file's type."""


@dataclass
class _Upload:
    path: Path
    size: int
    used: float
    owner: LimitedCaller | None


class Uploads:
    """Temporary storage for files that API clients upload in chunks.

    :param directory: a directory that nothing else uses.
    :param kept: the directory of files that stay until they are discarded.
    """

    def __init__(
        self, directory: Path | None, clock: IReactorTime, kept: Path | None = None
    ) -> None:
        self._directory = directory
        self._kept = kept
        self._clock = clock
        self._files: dict[str, _Upload] = {}
        self.clear()

    def clear(self) -> None:
        """Remove all files, including those of an earlier run of the service."""
        self._files.clear()
        if self._directory is not None:
            shutil.rmtree(self._directory, ignore_errors=True)

    def keep(self, path: str) -> str:
        """Move an upload to permanent storage and return its new path; return other paths
        unchanged.

        :raises UnavailableError: the upload can't be moved.
        """
        key = next((key for key, file in self._files.items() if str(file.path) == path), None)
        if key is None or self._kept is None:
            return path
        directory = self._kept / key
        try:
            self._kept.mkdir(parents=True, exist_ok=True, mode=0o700)
            shutil.move(self._files.pop(key).path.parent, directory)
        except OSError as error:
            raise _not_written(error) from None
        return str(directory / Path(path).name)

    def discard(self, paths: Iterable[str]) -> None:
        """Remove files stored by :meth:`keep`; ignore other paths."""
        for directory in {Path(path).parent for path in paths}:
            if self._kept is not None and directory.parent == self._kept:
                shutil.rmtree(directory, ignore_errors=True)

    def begin(self, name: str, size: int, owner: LimitedCaller | None = None) -> tuple[str, Path]:
        """Create a file; return its id and path.

        :raises InvalidError: with all errors.
        :raises ConflictError: it would take the disk space that apps need.
        """
        faults = []
        if not NAME.fullmatch(name) or name in {".", ".."}:
            faults.append(Fault("name", "is not valid", "a file's name"))
        if not 0 < size <= UPLOAD_BYTES_MAX:
            faults.append(Fault("size", "is not valid", f"1 to {UPLOAD_BYTES_MAX} bytes"))
        if faults:
            raise InvalidError(faults)
        if self._directory is None:
            raise UnavailableError("this service doesn't accept uploads")
        self._make_room(owner)
        key = secrets.token_hex(ID_BYTES)
        path = self._directory / key / name
        try:
            path.parent.mkdir(parents=True, mode=0o700)
            path.touch(mode=0o600)
            room = unreserved_bytes(os.statvfs(path))
        except OSError as error:
            raise _not_written(error) from None
        self._files[key] = _Upload(path, size, self._clock.seconds(), owner)
        if size > max(room, SMALL_BYTES):
            self.remove(key, owner)
            raise ConflictError(f"there isn't enough disk space for {name}", "free some disk space")
        return key, path

    def _make_room(self, owner: LimitedCaller | None) -> None:
        oldest = self._clock.seconds() - KEPT_SECONDS
        for key in [key for key, file in self._files.items() if file.used < oldest]:
            self.remove(key, self._files[key].owner)
        most = UPLOADS_MAX if owner is None else GRANTEE_UPLOADS_MAX
        while len(own := [key for key, file in self._files.items() if file.owner == owner]) >= most:
            self.remove(min(own, key=lambda key: self._files[key].used), owner)

    def is_owner(self, owner: LimitedCaller, path: object) -> bool:
        return any((file.owner, str(file.path)) == (owner, path) for file in self._files.values())

    def remove(self, key: str, owner: LimitedCaller | None = None) -> None:
        """Remove a file, if it still exists."""
        if key in self._files and self._files[key].owner == owner:
            shutil.rmtree(self._files.pop(key).path.parent, ignore_errors=True)

    def add(self, key: str, offset: int, chunk: bytes, owner: LimitedCaller | None = None) -> int:
        """Write a chunk of a file; return the file's new size.

        :raises OodError: there is no such file, or the chunk doesn't fit.
        """
        file = self._files.get(key)
        if file is None or file.owner != owner:
            raise NotFoundError("the upload no longer exists", "upload the file again")
        try:
            size = file.path.stat().st_size
            if offset != size or offset + len(chunk) > file.size:
                raise InvalidError([Fault("offset", "is not valid", f"{size}, of {file.size}")])
            with file.path.open("ab") as target:
                target.write(chunk)
        except OSError as error:
            raise _not_written(error) from None
        file.used = self._clock.seconds()
        return offset + len(chunk)


def _not_written(error: OSError) -> UnavailableError:
    return UnavailableError(
        f"the file can't be saved: {error.strerror}", write_error_remedy(error, "see ood's log")
    )
