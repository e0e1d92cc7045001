"""Saves and restores single files that settings name, such as error pages; blocks on the disk.

They belong to the administrator rather than to an app, so one that exists is never replaced.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from pathlib import Path
from shlex import quote

from ood.common import userfiles
from ood.common.atomic import write_file
from ood.model.data.snapshots import DataGap

DIRECTORY = "files"
"""Directory of a saved app that has each file below its original path."""
BYTES_MAX = 64 << 20
"""Largest file to save; pages, tables, keys and scripts are far smaller."""


def save(app: str, paths: Iterable[str], saved: Path) -> Iterator[DataGap]:
    """Copy files that settings refer to into ``saved``; yield a warning for each failure.

    A file larger than ``BYTES_MAX`` is skipped with a warning, too.
    """
    for path in dict.fromkeys(paths):
        try:
            with open(userfiles.open_file(path, keys=True), "rb") as file:
                status, content = os.fstat(file.fileno()), file.read(BYTES_MAX + 1)
        except OSError as error:
            text = f"its settings refer to {path}, which can't be read: {error.strerror}"
            yield DataGap(app=app, text=text, hint="put the file back, or change the setting")
            continue
        if len(content) > BYTES_MAX:
            text = f"its settings refer to {path}, which is larger than {BYTES_MAX >> 20} MiB"
            yield DataGap(app=app, text=text, hint="keep a copy of it yourself")
            continue
        target = saved / DIRECTORY / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
        write_file(target, content, mode=status.st_mode & 0o777 | stat.S_IRUSR, durable=False)
        if os.geteuid() == 0:
            os.chown(target, status.st_uid, status.st_gid)


def restore(
    saved: Path, aside: Path, owner: Callable[[int, int], tuple[int, int]]
) -> Iterator[str]:
    """Restore missing files that settings refer to; yield notes about those that can't be.

    An existing file is never overwritten.

    :param saved: the directory of the snapshot or backup.
    :param aside: the directory for saved files that can't be written to their original paths.
    :param owner: maps a saved file's uid and gid to this machine's.
    """
    top = saved / DIRECTORY
    for file in sorted(path for path in top.rglob("*") if path.is_file()):
        path, content, status = f"/{file.relative_to(top)}", file.read_bytes(), file.stat()
        with suppress(OSError), open(userfiles.open_file(path, keys=True), "rb") as present:
            if present.read(len(content) + 1) == content:
                continue
        try:
            _create(path, content, status.st_mode & 0o777, owner(status.st_uid, status.st_gid))
        except OSError as error:
            kept = aside / path.lstrip("/")
            aside.mkdir(exist_ok=True, mode=0o700)
            kept.parent.mkdir(parents=True, exist_ok=True)
            write_file(kept, content, mode=status.st_mode & 0o777)
            mode = f"{status.st_mode & 0o777:o}"
            command = f"sudo install -D -m {quote(mode)} {quote(str(kept))} {quote(path)}"
            if isinstance(error, FileExistsError):
                yield (
                    f"{path} differs from the saved file and was left unchanged; to replace it: "
                    f"{command}"
                )
            else:
                yield f"ood can't write {path} ({error.strerror}); to put it back: {command}"


def _create(path: str, content: bytes, mode: int, owner: tuple[int, int]) -> None:
    make_directories(os.path.dirname(path))
    descriptor = userfiles.open_file(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL)
    with open(descriptor, "wb") as file:
        file.write(content)
        file.flush()
        if os.geteuid() == 0 and os.fstat(descriptor).st_uid == 0:
            os.fchown(descriptor, *owner)
        os.fchmod(descriptor, mode)
        os.fsync(descriptor)


def missing_directories(path: str) -> list[str]:
    """Return ``path`` and its parents as far as they don't exist, outermost first."""
    if userfiles.exists(path):
        return []
    return [*missing_directories(os.path.dirname(path)), path]


def make_directories(path: str) -> None:
    """Create a directory and its parents, as the user who can change that path."""
    for missing in missing_directories(os.path.normpath(path)):
        with userfiles.open_parent(missing, follow=False) as (parent, name):
            os.mkdir(name, dir_fd=parent)
            created = os.open(name, userfiles.DIRECTORY_FLAGS, dir_fd=parent)
            try:
                os.fchmod(created, 0o755)
            finally:
                os.close(created)
