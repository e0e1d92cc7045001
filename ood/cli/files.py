"""Writes commands' output files, safely even as root in a directory that an app can change."""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from pathlib import Path

from ood.common import userfiles
from ood.common.atomic import write_error_remedy
from ood.errors import OodError


def save_file(file: str, text: str) -> None:
    """Write a file that only the user can read; under sudo, the user who ran sudo.

    :raises OodError: it can't be written.
    """
    try:
        if is_stream(file):
            Path(file).write_text(text, encoding="utf-8")
            return
        with userfiles.replacing(file) as output, open(output, "wb", closefd=False) as stream:
            stream.write(text.encode())
            with suppress(KeyError, ValueError, PermissionError):
                os.fchown(output, int(os.environ["SUDO_UID"]), int(os.environ["SUDO_GID"]))
    except OSError as error:
        hint = write_error_remedy(error, "choose another file with -o")
        raise OodError(f"can't write {file}: {error.strerror}", hint) from None


def is_stream(file: str) -> bool:
    """Whether a path names a pipe, a device or one of this process's descriptors.

    Links elsewhere aren't followed, because an app may have created them.
    """
    if file in {"/dev/stdin", "/dev/stdout"} or file.startswith(("/dev/fd/", "/proc/self/fd/")):
        return True
    with suppress(OSError):
        status = os.lstat(file)
        is_special = stat.S_ISFIFO(status.st_mode) or stat.S_ISCHR(status.st_mode)
        return is_special and userfiles.owner_of(file) in {0, os.geteuid()}
    return False
