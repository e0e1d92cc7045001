"""Copies the guard's files to where every app's user can read them."""

from __future__ import annotations

import hashlib
import shutil
import stat
from importlib import resources
from pathlib import Path

from ood.common.atomic import remedy, replace_file
from ood.errors import StartupError

ENTRY = "guard.cjs"
"""The file that is preloaded; it requires the others."""


def install(run: Path, *, in_use: bool = False) -> str:
    """Copy the guard below ``run``; return the path of its entry.

    ood may be installed in a directory that other users can't read. Existing files are kept, so
    that the service can start on a full disk.

    :param in_use: whether workers of an earlier ood run: then files of other versions are kept,
        because these workers and their children may still load them.
    :raises StartupError: it can't be copied.
    """
    source = resources.files("ood.procmon.guard")
    files = {one.name: one.read_bytes() for one in source.iterdir() if one.name.endswith(".cjs")}
    digest = hashlib.sha256(b"".join(name.encode() + files[name] for name in sorted(files)))
    target = run / f"guard-{digest.hexdigest()[:12]}"
    try:
        for old in run.glob("guard-*"):
            if old != target and not in_use:
                shutil.rmtree(old, ignore_errors=True)
        target.mkdir(exist_ok=True)
        target.chmod(0o755)
        for name, content in files.items():
            if not _is_there(target / name, content):
                replace_file(target / name, content, mode=0o644, durable=False)
    except OSError as error:
        reason = f"can't write {target}: {error.strerror}"
        hint = remedy(error, "make the home directory writable")
        raise StartupError(reason, hint) from None
    return str(target / ENTRY)


def _is_there(path: Path, content: bytes) -> bool:
    """Whether ``path`` is a world-readable file with this content."""
    try:
        mode = path.lstat().st_mode
        return mode == stat.S_IFREG | 0o644 and path.read_bytes() == content
    except OSError:
        return False  # missing, or unreadable; writing it reports the error
