"""Overwrites passwords and variables in text files. All of this blocks on the disk.

Files keep their size and time, by which ood tells a release's files from those that an app wrote.
"""

from __future__ import annotations

import os
import re
import stat
from collections.abc import Callable, Collection, Iterator
from functools import partial
from pathlib import Path
from tempfile import NamedTemporaryFile

from ood.model.data.persistent_files import UNWATCHED
from ood.text.dotenv import assignments

UNIQUE_LENGTH_MIN = 12
"""A shorter password may be an ordinary word, and counts only where a password is expected."""
TEXT_BYTES_MAX = 32 << 20
"""Size of the largest bundles; a larger file is neither code nor configuration."""
SNIFFED_BYTES = 4096
"""A NUL among these first bytes marks a file as binary, as for git and grep."""

_ASSIGNED = rb"""(?i:pass|pwd)[^\n,;]{0,40}?["'`=: ]|://[^\s:/@]{0,64}:"""
_ENV_FILE = re.compile(
    r"[\w.-]*\.env(?!.*\.(?:[cm]?[jt]s|json|map|example|sample|template)$)(?:\.[\w.-]+)?"
)


def is_env_file(path: str) -> bool:
    """Whether a file is named like ``.env`` or ``.env.local``, and isn't an example or code."""
    return _ENV_FILE.fullmatch(os.path.basename(path)) is not None


def without_variables(names: Collection[str] | None, content: bytes) -> bytes:
    """Return an env file's content with variables' lines overwritten by ``#``.

    :param names: the variables to overwrite; None for all lines, including comments.
    """
    blank = partial(re.compile(rb"[^\r\n]").sub, b"#")
    if names is None:
        return blank(content)
    lines = content.splitlines(keepends=True)
    for found in assignments(content.decode(errors="replace")):
        if found.name in names:
            for index in range(found.line - 1, found.last_line):
                lines[index] = blank(lines[index])
    return b"".join(lines)


def blank_env_file(top: Path, path: Path) -> None:
    """Erase an env file's content by overwriting its lines with ``#``.

    A link that leads outside the directory ``top`` is replaced by an empty file instead.
    """
    target = Path(os.path.realpath(path))
    if not target.is_relative_to(top.resolve()):
        path.unlink()
        path.touch()
    elif target.is_file():
        edit_text(target, partial(without_variables, None))


def redact_passwords(content: bytes, passwords: Collection[str]) -> bytes:
    """Return ``content`` with each password overwritten by ``x``, keeping its length.

    A password of fewer than 12 bytes may be an ordinary word, so it is overwritten only in a URL,
    or after a word such as "password".
    """
    for password in (text.encode() for text in passwords if text):
        filler = b"x" * len(password)
        if len(password) >= UNIQUE_LENGTH_MIN:
            content = content.replace(password, filler)
        elif password in content:
            pattern = rb"(%b)%b(?!\w)" % (_ASSIGNED, re.escape(password))
            content = re.sub(pattern, rb"\1" + filler, content)
    return content


def source_paths(top: Path) -> Iterator[Path]:
    """Yield every path below a directory, except for installed packages and git's files."""
    for parent, directories, files in os.walk(top):
        directories[:] = (name for name in directories if name not in UNWATCHED)
        yield from (Path(parent, name) for name in (*directories, *files))


def edit_text(path: Path, edit: Callable[[bytes], bytes]) -> bool:
    """Replace a text file's content with ``edit(content)``; return whether it has changed.

    Binary files, files over 32 MiB and anything but regular files are silently skipped. The result
    is a new file with the same mode, times and, for root, owner; other hard links keep the old
    content.
    """
    status = path.lstat()
    if not stat.S_ISREG(status.st_mode) or status.st_size > TEXT_BYTES_MAX:
        return False
    with open(os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
        if b"\0" in (start := file.read(SNIFFED_BYTES)):
            return False
        content = start + file.read(TEXT_BYTES_MAX)
    if (edited := edit(content)) == content:
        return False
    with NamedTemporaryFile(dir=path.parent, delete=False) as new:
        new.write(edited)
        new.flush()
        os.fchmod(new.fileno(), status.st_mode & 0o777)
        os.utime(new.fileno(), ns=(status.st_atime_ns, status.st_mtime_ns))
        if os.fstat(new.fileno()).st_uid == 0:
            os.fchown(new.fileno(), status.st_uid, status.st_gid)
    os.replace(new.name, path)
    return True
