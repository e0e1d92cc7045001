"""Recognizes ELF binaries, which only work on one platform."""

from __future__ import annotations

import os

from ood.common.userfiles import FILE_FLAGS

ELF = b"\x7fELF"
"""First bytes of Linux programs and libraries."""
LIBRARIES = (".node", ".so")
"""Suffixes of libraries, which needn't be executable."""


def is_program(name: str, directory: int, mode: int | None = None) -> bool:
    """Whether a file in an open directory is an ELF program or library.

    Only files with an execute bit or a library's suffix are examined.

    :param mode: the file's mode, if that is known already.
    """
    try:
        if mode is None:
            mode = os.stat(name, dir_fd=directory, follow_symlinks=False).st_mode
        if not (mode & 0o111 or name.endswith(LIBRARIES) or ".so." in name):
            return False
        descriptor = os.open(name, FILE_FLAGS, dir_fd=directory)
        try:
            return os.read(descriptor, len(ELF)) == ELF
        finally:
            os.close(descriptor)
    except OSError:
        return False  # a link, a socket, or deleted
