"""File operations of the store.

Tests replace them to simulate a power cut at each step.
"""

from __future__ import annotations

import os
from pathlib import Path

from ood.common.atomic import sync_directory, write_file

FILE_MODE = 0o600
"""Only ood's own user may read the document: environments of apps contain secrets."""
DIRECTORY_MODE = 0o700


class RealFiles:
    """Every failure is an OSError; reading or removing a missing file is not a failure."""

    def read(self, path: Path) -> bytes | None:
        try:
            return path.read_bytes()
        except FileNotFoundError:
            return None

    def names(self, directory: Path) -> list[str]:
        try:
            return os.listdir(directory)
        except FileNotFoundError:
            return []

    def make_directory(self, directory: Path) -> None:
        directory.mkdir(mode=DIRECTORY_MODE, exist_ok=True)

    def write(self, path: Path, content: bytes) -> None:
        """Write a new file and wait until its content is on disk."""
        write_file(path, content, mode=FILE_MODE)

    def link(self, source: Path, target: Path) -> None:
        os.link(source, target, follow_symlinks=False)

    def rename(self, source: Path, target: Path) -> None:
        os.replace(source, target)

    def remove(self, path: Path) -> None:
        path.unlink(missing_ok=True)

    def sync_directory(self, directory: Path) -> None:
        sync_directory(directory)
