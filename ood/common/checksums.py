"""Computes checksums of ood's own directories."""

from __future__ import annotations

import hashlib
from pathlib import Path


def directory_checksum(directory: Path) -> str:
    """Return a checksum of the links and small files in a private directory, with their names."""
    checksum = hashlib.sha256()
    for path in sorted(directory.rglob("*")):
        if path.is_symlink() or path.is_file():
            content = bytes(path.readlink()) if path.is_symlink() else path.read_bytes()
            checksum.update(bytes(path.relative_to(directory)) + b"\0")
            checksum.update(hashlib.sha256(content).digest())
    return checksum.hexdigest()
