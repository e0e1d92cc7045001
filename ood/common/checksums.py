"""Computes checksums of ood's own directories."""

from __future__ import annotations

import hashlib
from pathlib import Path


def directory_checksum(directory: Path) -> str:
    """Return a checksum of the names and content of the small files in a private directory."""
    checksum = hashlib.sha256()
    for path in sorted(filter(Path.is_file, directory.rglob("*"))):
        checksum.update(bytes(path.relative_to(directory)) + b"\0")
        checksum.update(hashlib.sha256(path.read_bytes()).digest())
    return checksum.hexdigest()
