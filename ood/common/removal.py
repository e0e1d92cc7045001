"""Removes directories with so many files that it takes minutes."""

from __future__ import annotations

import os
from pathlib import Path
from threading import Event


def remove_tree(directory: str | Path, ending: Event) -> None:
    """Remove a directory, as :func:`shutil.rmtree` does; blocks on the disk.

    :param ending: set this to interrupt the removal, leaving part of the directory.
    """
    for _, directories, files, handle in os.fwalk(directory, topdown=False):
        for name in files:
            if ending.is_set():
                return
            os.unlink(name, dir_fd=handle)
        for name in directories:
            if ending.is_set():
                return
            try:
                os.rmdir(name, dir_fd=handle)
            except NotADirectoryError:  # a link to one
                os.unlink(name, dir_fd=handle)
    if not ending.is_set():
        os.rmdir(directory)
